import Foundation
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes, .enabled(if: DataFolder.url != nil, "set SFMEDIR_DATA to the data sets"))
struct DataSetTests {
  /// The minimum and maximum in the index refer to the stored values of all frames, before rescale.
  @Test func dicomFilesDecodeAsTheIndexSays() throws {
    let data = try #require(DataFolder.url)
    let folder = data.appendingPathComponent("dicom")
    let index = table(
      try String(contentsOf: folder.appendingPathComponent("index.csv"), encoding: .utf8))
    var counts: [String: Int] = [:]
    for row in index {
      let name = try #require(row["file"])
      let kind = String(name.prefix { $0 != "/" })
      let expected = try #require(row["decode"]).split(separator: " ")
      let content = try bytes(of: folder.appendingPathComponent(name))
      counts[kind, default: 0] += 1
      if name.hasSuffix("_JPLY.dcm") {
        // The index has no values, because pydicom refuses the scan headers of these files.
        #expect(throws: Never.self, "\(name)") { try DicomFile(content).storedValues(frame: 0) }
      } else if expected.first != "ok" {
        #expect(throws: ImageError.self, "\(name)") { try ImageDecoder.decode(content) }
      } else {
        try check(
          content, row, minimum: Float(expected[2]), maximum: Float(expected[4]), name: name)
      }
    }
    #expect(counts == ["native": 11, "mr_t1_series": 41, "compressed": 47, "odd": 17])
  }

  @Test func losslessCopiesHaveTheSameDigest() throws {
    let data = try #require(DataFolder.url)
    func digest(_ name: String) throws -> [UInt8] {
      try DicomFile(bytes(of: data.appendingPathComponent("dicom/\(name).dcm"))).pixelDigest()
    }
    for picture in ["CT1", "MR1", "MR4"] {
      let copies = try ["RLE", "JPLL", "JLSL", "J2KR"].map {
        try digest("compressed/\(picture)_\($0)")
      }
      #expect(Set(copies).count == 1, "\(picture)")
      #expect(try digest("compressed/\(picture)_JLSN") != copies[0], "\(picture)")
    }
    for syntax in ["RLE", "jpeg_ls_lossless", "jpeg_2k_lossless"] {
      #expect(try digest("compressed/emri_small_\(syntax)") == digest("native/emri_small"))
    }
  }

  /// A plain loop, because `min()` and `max()` are slow without optimization.
  private func extremes(_ values: UnsafePointer<Float>, count: Int) -> [Float] {
    var least = values[0]
    var greatest = values[0]
    var at = 0
    while at < count {
      if values[at] < least { least = values[at] }
      if values[at] > greatest { greatest = values[at] }
      at += 1
    }
    return [least, greatest]
  }

  private func check(
    _ content: [UInt8], _ row: [String: String], minimum: Float?, maximum: Float?, name: String
  ) throws {
    let file = try DicomFile(content)
    let stored = file.samples.stored
    #expect("\(stored.rows)" == row["rows"] && "\(stored.columns)" == row["cols"], "\(name)")
    #expect("\(stored.frames)" == row["frames"], "\(name)")
    #expect("\(file.samples.bitsStored)/\(stored.bitsAllocated)" == row["bits"], "\(name)")
    let frames = try (0..<stored.frames).map { try file.storedValues(frame: $0) }
    let extremes = frames.flatMap { self.extremes($0, count: $0.count) }
    #expect(extremes.min() == minimum, "\(name)")
    #expect(extremes.max() == maximum, "\(name)")
    let image = try ImageDecoder.decode(content).image
    #expect(image.samples.contains { $0 != image.samples[0] }, "\(name)")
  }

  @Test func originalsDecode() throws {
    let data = try #require(DataFolder.url)
    for set in ["tmri", "amri", "kct"] {
      let folder = data.appendingPathComponent("originals/\(set)")
      let rows = table(
        try String(contentsOf: folder.appendingPathComponent("originals.csv"), encoding: .utf8))
      #expect(rows.count == 40)
      for row in rows {
        let name = try #require(row["file"])
        let decoded = try ImageDecoder.decode(bytes(of: folder.appendingPathComponent(name)))
        #expect("\(decoded.image.width)" == row["width"], "\(set)/\(name)")
        #expect("\(decoded.image.height)" == row["height"], "\(set)/\(name)")
        let pixels = ModelInput.pixels(decoded.image)
        #expect(pixels.count == 64 * 64 && pixels.allSatisfy { (0...1).contains($0) })
      }
    }
  }

  /// The training pictures were created from these originals. Our canvases must be identical to
  /// them.
  @Test(arguments: ["amri", "kct"]) func canvasesEqualTheTrainingPictures(set: String) throws {
    let data = try #require(DataFolder.url)
    let archive = try TarArchive(data.appendingPathComponent("\(set).tar"))
    let manifest = table(
      String(decoding: try #require(archive.file("\(set)/manifest.csv")), as: UTF8.self))
    let paths = Dictionary(
      manifest.compactMap { row in row["source"].flatMap { key in row["path"].map { (key, $0) } } },
      uniquingKeysWith: { first, _ in first })
    let folder = data.appendingPathComponent("originals/\(set)")
    let originals = table(
      try String(contentsOf: folder.appendingPathComponent("originals.csv"), encoding: .utf8))
    var compared = 0
    for row in originals {
      guard let source = row["source"], let path = paths[source], let name = row["file"],
        let trained = archive.file("\(set)/\(path)")
      else { continue }
      let original = try ImageDecoder.decode(bytes(of: folder.appendingPathComponent(name))).image
      let training = try ImageDecoder.decode(trained).image
      #expect(ModelInput.canvas(training) == training, "\(name)")
      #expect(ModelInput.canvas(original) == training, "\(name)")
      compared += 1
    }
    #expect(compared == 40)
  }
}
