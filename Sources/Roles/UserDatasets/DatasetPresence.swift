import Base
import Cases
import Messages
import SiteMessages
import SiteRules
import UserCore

extension SeriesRelease {
  /// Returns the frozen cases that may still be given out, each with its present patient.
  func admitted(among cases: [DatasetCase]) async throws -> [(
    value: DatasetCase, patient: PatientID?
  )] {
    let states = try await presence(of: cases.map { (try $0.centralID, $0.fileIDs) })
    let mayLeave = try await admits(diagnoses: cases.map(\.allDiagnoses))
    return cases.indices.filter {
      mayLeave[$0] && states[$0].permits.map(DatasetCase.digestOfPainting) == cases[$0].painting
    }.map { (cases[$0], states[$0].patient) }
  }
}

extension DatasetCase {
  var centralID: FileID {
    get throws { try FileID(received: Array(files.dropFirst(16 * Int(central)).prefix(16))) }
  }

  /// The diagnoses of the case and of its single files.
  var allDiagnoses: [String] { (labels + fileLabels.flatMap(\.labels)).values(of: Label.diagnosis) }

  /// Returns the digest of the boxes that are painted in a case's files. If it changes, so do the
  /// bytes.
  static func digestOfPainting(by permits: [Permit]) -> [UInt8] {
    guard permits.contains(where: { !$0.boxes.isEmpty }) else { return [] }
    let digests = permits.flatMap { sha256($0.boxes.flatMap { sha256($0.encoded()) }) }
    return Array(sha256(digests).prefix(8))
  }
}
