import Base
import Cases
import Dicom
import Messages
import Terminal

/// The labels to set on one patient, study, series or file, and the line from which they were read.
package struct LabelAssignment: Equatable, Sendable {
  /// The file and line from which these labels were read, such as "labels.csv line 7". Empty for
  /// labels from the command line.
  package var origin = ""
  package var target: LabelTarget
  /// Whether the labels are set on a patient, study, series or file. For example, if the row's
  /// `target` names a file and the level is `study`, the file's study gets the labels. With
  /// `unspecified`, the target itself gets them.
  package var level = SubjectLevel.unspecified
  /// Whether the labels come from an export, so that the owner stores their statement unranked.
  var isVerbatim = false
  /// The labels to set. A label without a value removes its key.
  package var labels: [Label]
  /// The Patient IDs from an HL7 result, as a guard against labelling the wrong patient: the
  /// patient of `target` must have one of them. An empty list allows any patient.
  package var patientIDs: [String] = []
  /// What else an HL7 result says about its patient. The stored files must not contradict it.
  var described: PatientDescription?
  /// The reason why this entry of a file of labels is ignored, or an empty string if its labels are
  /// to be set.
  package var skipped = ""
  /// A sentence for each part of an HL7 result that cannot be read, with its line.
  package var unread: [String] = []

  package init(target: LabelTarget, labels: [Label]) {
    self.target = target
    self.labels = labels
  }

  /// A text that identifies this entry in messages: the file and line from which it was read, if
  /// any, and the patient, study, series or file that it labels.
  package var place: String { (origin.isEmpty ? "" : "\(origin): ") + printable(target.text) }

  /// The failure if nothing stored has the target's name.
  var unmatched: CommandFailure {
    let name = printable(target.text)
    let study = patientIDs.isEmpty ? "study" : "study of the patient in PID-3"
    let text =
      switch target {
      case .id(let subject): "this site has no \(subject.level.name) \(name)"
      case .digest: "no stored file has the SHA-256 \(name)"
      case .path(let path):
        Runtime.disk.exists(path) ? "\(name) is not stored" : "there is no file \(name)"
      case .uid: "no stored study, series or instance has the UID \(name)"
      case .accession(let word) where origin.isEmpty && IDPrefix(word) != nil:
        "nothing stored has the id or the accession number \(name)"
      case .accession: "no stored \(study) has the accession number \(name)"
      }
    return CommandFailure(
      .notFound, origin.isEmpty ? text : "\(origin): \(text)",
      advice: "correct the name, or upload or restore the files; then run the command again")
  }
}

/// Reads labels from a CSV file or from HL7 v2 results (docs/formats/labels.md).
package struct LabelFile {
  private let path: String

  package static let maximumBytes = 256 << 20
  private static let maximumCells = 8_000_000

  /// Parses `bytes`, the content of the CSV or HL7 file of labels at `path`. Throws if any row is
  /// invalid, and names its line.
  ///
  /// A row may name its target by a relative path. That path refers to the folder of `path` if the
  /// target exists there, and otherwise to the current folder.
  package static func rows(of bytes: [UInt8], path: String) throws -> [LabelAssignment] {
    let file = LabelFile(path: path)
    let content = bytes.dropFirst(bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    let start = content.drop { $0 <= 0x20 }
    guard ["MSH", "FHS", "BHS"].contains(where: { start.starts(with: $0.utf8) }) else {
      do throws(TableError) {
        let table = try LabelTable(bytes, maximumCells: maximumCells)
        return table.rows.map { file.row(of: $0, isVerbatim: table.isVerbatim) }
      } catch { throw file.failure(line: error.line, printable(error.rule)) }
    }
    let results: [HL7Result]
    do { results = try HL7Result.read(start) } catch {
      throw file.failure(line: error.line, error.rule)
    }
    return try results.map(file.row)
  }

  private func row(of result: HL7Result) throws -> LabelAssignment {
    var row = LabelAssignment(target: .accession(result.accession), labels: result.labels)
    do { try row.labels.checkAsChange() } catch {
      throw failure(line: result.line, error.description)
    }
    row.unread = result.unread
    row.origin = origin(line: result.line)
    let patient = result.patient
    row.patientIDs = patient.ids
    row.described = PatientDescription(
      name: patient.name, birthDate: patient.birthDate, sex: patient.sex, issuers: patient.issuers)
    row.skipped = result.skipped
    return row
  }

  private func row(of written: LabelTable.Row, isVerbatim: Bool) -> LabelAssignment {
    var row = LabelAssignment(target: written.target, labels: written.labels)
    row.origin = origin(line: written.line)
    row.level = written.level
    row.isVerbatim = isVerbatim
    if case .path(let text) = row.target, !text.hasPrefix("/"),
      case let beside = "\(path.parentFolder)/\(text)", Runtime.disk.exists(beside)
    {
      row.target = .path(beside)
    }
    return row
  }

  private func origin(line: Int) -> String { "\(printable(path)) line \(line)" }

  private func failure(line: Int, _ rule: String) -> CommandFailure {
    CommandFailure(
      .badInput, "\(origin(line: line)): \(rule)", advice: "nothing was changed; correct the file")
  }
}
