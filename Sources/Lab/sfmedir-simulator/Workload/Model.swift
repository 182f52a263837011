import Base
import Dicom

/// The expected content of the archive: what the cluster has acknowledged, and therefore must serve
/// or must refuse.
struct Model {
  struct File {
    enum State { case stored, removed, erased }

    let bytes: [UInt8]
    let digest: String
    /// The pixel values, which are the end of the file with two bytes for each.
    let pixels: [Int]
    var id = ""
    var state = State.stored
  }

  /// A series with a patient of its own.
  struct Case {
    let number: Int
    let site: String
    var seriesID = ""
    var files: [File] = []
    var diagnosis: String?
    /// Whether the series is in the collection `research`.
    var isShared = false
    var isWithheld = false
    var version = Version()

    var patient: String { "P\(number)" }
    var stored: [File] { files.filter { $0.state == .stored } }
  }

  /// A counter of the starts and the ends of changes. During a change, a read may see the old or
  /// the new state.
  struct Version: Equatable {
    private var count = 0

    var isIdle: Bool { count % 2 == 0 }

    mutating func advance() { count += 1 }

    /// Whether no change has been running at any time since `earlier`.
    func isSteady(since earlier: Version) -> Bool { self == earlier && isIdle }
  }

  var cases: [Case] = []
  /// Whether the site `north` may open the collection `research` of the site `main`.
  var isGranted = false
  var grantVersion = Version()

  /// Returns the cases that a read at a site can be checked against: those that no change has
  /// touched since the read began at the state `earlier`.
  func steadyCases(since earlier: Model, for site: String) -> [Case] {
    zip(cases, earlier.cases).filter { now, before in
      now.version.isSteady(since: before.version)
        && (now.site == site || !now.isShared || grantVersion.isSteady(since: earlier.grantVersion))
    }.map(\.0)
  }

  /// The files of a case that a site may open.
  func files(of one: Case, openTo site: String) -> [File] {
    one.site == site || one.isShared && isGranted ? one.stored : []
  }
}

extension Model.Case {
  /// Adds the next slice of a small CT with noise.
  mutating func addSlice() {
    let side = 16
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.2", .modality: "CT", .bodyPart: "ABDOMEN",
      .patientID: patient, .studyUID: "1.2.\(number)", .seriesUID: "1.3.\(number)",
      .instanceUID: "1.4.\(number).\(files.count)",
      DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(2 * files.count)",
      DicomTag(0x0020, 0x0037, .ds): "1\\0\\0\\0\\1\\0",
    ])
    let pixels = (0..<side * side).map { _ in Random.number(0...255) }
    set.setPicture(side: side, bytes: pixels.flatMap { [UInt8($0), 0] })
    let bytes = set.file()
    files.append(Model.File(bytes: bytes, digest: sha256(bytes).hex, pixels: pixels))
  }
}

extension DataSet {
  /// Adds a square grey picture with two bytes for each pixel.
  mutating func setPicture(side: Int, bytes: [UInt8]) {
    let numbers: [DicomTag: Int] = [
      .samplesPerPixel: 1, .rows: side, .columns: side, .bitsAllocated: 16, .bitsStored: 16,
      .highBit: 15, .pixelRepresentation: 0,
    ]
    for (tag, value) in numbers { set(tag, value) }
    set(.photometricInterpretation, "MONOCHROME2")
    set(.pixelData, bytes: bytes)
  }
}
