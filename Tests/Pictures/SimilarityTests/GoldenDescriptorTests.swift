import DeepHash
import Foundation
import TestScheduling
import Testing

@testable import Similarity

/// References that a Python program computed with numpy and scipy, in 16 dimensions.
struct GoldenDescriptors {
  let file: Safetensors
  let map: ThumbnailMap

  init() throws {
    let url = Bundle.module.bundleURL.appending(path: "Resources/descriptor.safetensors")
    file = try Safetensors(bytes: Array(try Data(contentsOf: url)))
    map = ThumbnailMap(
      mean: try file.tensor(named: "mean").elements,
      matrix: try file.tensor(named: "map").elements,
      step: try #require(file.metadata["step"].flatMap { Float($0) }), dimensions: 16)
  }

  /// 128 x 128 pixels each.
  func canvases(_ name: String) throws -> [[Float]] {
    Self.rows(Array(try file.bytes(named: name)).map { Float($0) / 255 }, 128 * 128)
  }

  func bytes(_ name: String) throws -> [[Int8]] {
    Self.rows(try file.bytes(named: name).map { Int8(bitPattern: $0) }, 16)
  }

  func distances() throws -> [[Int]] {
    let bytes = Array(try file.bytes(named: "distances"))
    let numbers = stride(from: 0, to: bytes.count, by: 4).map { at in
      (0..<4).reduce(0) { $0 | Int(bytes[at + $1]) << (8 * $1) }
    }
    return Self.rows(numbers, 8)
  }

  static func rows<Value>(_ values: [Value], _ count: Int) -> [[Value]] {
    stride(from: 0, to: values.count, by: count).map { Array(values[$0..<$0 + count]) }
  }
}

@Suite(.computes) struct GoldenDescriptorTests {
  let golden: GoldenDescriptors

  init() throws { golden = try GoldenDescriptors() }

  /// The largest difference relative to the largest value.
  private static func deviation(_ values: [Float], _ expected: [Float]) -> Float {
    guard values.count == expected.count else { return .infinity }
    let difference = zip(values, expected).map { abs($0 - $1) }.max() ?? 0
    return difference / (expected.map { abs($0) }.max() ?? 1)
  }

  @Test func thumbnailsAndProjectionsMatchTheReference() throws {
    let thumbnails = try golden.canvases("pictures").map { Thumbnail.values(of: $0) }
    let expected = try golden.file.tensor(named: "thumbnails").elements
    #expect(Self.deviation(thumbnails.flatMap { $0 }, expected) < 1e-6)
    let projected = thumbnails.flatMap { golden.map.projected($0) }
    let projections = try golden.file.tensor(named: "projected").elements
    #expect(Self.deviation(projected, projections) < 1e-5)
  }

  @Test(arguments: [("pictures", "descriptors"), ("changed", "query.descriptors")])
  func descriptorsMatchTheReference(pictures: String, descriptors: String) throws {
    let values = try golden.canvases(pictures).map {
      golden.map.quantized(golden.map.projected(Thumbnail.values(of: $0)))
    }
    #expect(try values == golden.bytes(descriptors))
  }

  @Test func distancesMatchTheReference() throws {
    func descriptors(_ name: String) throws -> [Descriptor] {
      try golden.bytes(name).map {
        try #require(Descriptor($0 + [Int8](repeating: 0, count: Descriptor.byteCount - 16)))
      }
    }
    let stored = try descriptors("descriptors")
    let distances = try descriptors("query.descriptors").map { query in
      stored.map { query.distance(to: $0) }
    }
    #expect(try distances == golden.distances())
  }

  /// The file does not contain the pictures of the fit. The test creates others with the same
  /// scatter matrices: the mean plus and minus the columns of their Cholesky factors.
  @Test func fitMatchesTheReference() throws {
    let count = Thumbnail.count
    let pictures = 2 * Thumbnail.count
    let within = try golden.file.tensor(named: "scatter.within").elements
    let between = try golden.file.tensor(named: "scatter.between").elements
    // The scatter includes a ridge of a tenth of its mean variance.
    let trace = (0..<count).reduce(0.0) { $0 + Double(within[$1 * count + $1]) }
    var unridged = within.map { Double($0) }
    for at in 0..<count { unridged[at * count + at] -= 0.1 * trace / 1.1 / Double(count) }
    let inside = Self.choleskyColumns(unridged)
    let outside = Self.choleskyColumns(between.map { Double($0) })
    let spread = (Double(pictures - 1) / 2).squareRoot()
    let deviation = (Double(pictures) / 2).squareRoot()
    let copies = [1.0, -1].map { side in
      (0..<pictures).map { picture in
        let column = picture % count
        let sign = picture < count ? spread : -spread
        return (0..<count).map { at in
          Float(
            Double(golden.map.mean[at]) + sign * outside[column][at]
              + side * deviation * inside[column][at])
        }
      }
    }
    let fit = try ThumbnailMap.fit(copies: copies, originals: copies[0], dimensions: 16)
    #expect(Self.deviation(fit.map.mean, golden.map.mean) < 1e-5)
    #expect(Self.deviation(fit.within.map { Float($0) }, within) < 1e-5)
    #expect(Self.deviation(fit.between.map { Float($0) }, between) < 1e-5)
    let eigenvalues = try golden.file.tensor(named: "eigenvalues").elements
    for (value, expected) in zip(fit.eigenvalues, eigenvalues) {
      #expect(abs(value / expected - 1) < 1e-4)
    }
    #expect(Self.deviation(fit.map.matrix, golden.map.matrix) < 1e-3)
  }

  /// The matrix is the sum of the outer products of the columns. Columns close to zero are set to
  /// 0.
  private static func choleskyColumns(_ matrix: [Double]) -> [[Double]] {
    let count = Thumbnail.count
    var rest = matrix
    let floor = 1e-7 * ((0..<count).map { matrix[$0 * count + $0] }.max() ?? 0)
    return (0..<count).map { column in
      let pivot = rest[column * count + column]
      guard pivot > floor else { return [Double](repeating: 0, count: count) }
      let values = (0..<count).map {
        $0 < column ? 0 : rest[$0 * count + column] / pivot.squareRoot()
      }
      for row in column..<count {
        for at in column..<count { rest[row * count + at] -= values[row] * values[at] }
      }
      return values
    }
  }

  @Test func fourStandardDeviationsAre127Steps() throws {
    #expect(ThumbnailMap.step(for: [-1, 1, -1, 1]) == Float(4) / 127)
    #expect(throws: ThumbnailMap.FitError.tooFewPictures(256)) {
      let thumbnail = [Float](repeating: 0, count: Thumbnail.count)
      let pictures = [[Float]](repeating: thumbnail, count: 256)
      _ = try ThumbnailMap.fit(copies: [pictures], originals: pictures, dimensions: 16)
    }
  }
}
