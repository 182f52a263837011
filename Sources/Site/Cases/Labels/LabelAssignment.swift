import Base
import Dicom
import Messages
import SiteMessages
import Tables

/// The labels to set on one patient, study, series or file, and the line from which they were read.
package struct LabelAssignment: Equatable, Sendable {
  /// The file and line from which these labels were read, such as "labels.csv line 7". Empty for
  /// labels from the command line.
  package var origin = ""
  package var target: CaseName
  /// The other names that the row has for its case. They must not name another one.
  package var otherNames: [CaseName] = []
  /// The dates and the patient's name in the row. Its case must not contradict them.
  package var claims: [CaseClaim] = []
  /// Whether the labels are set on a patient, study, series or file. For example, if the row's
  /// `target` names a file and the level is `study`, the file's study gets the labels. With
  /// `unspecified`, the target itself gets them.
  package var level = SubjectLevel.unspecified
  /// Whether the labels come from an export, so that the owner stores their statement unranked.
  package var isVerbatim = false
  /// The labels to set. A label without a value removes its key.
  package var labels: [Label]
  /// The Patient IDs from an HL7 result, as a guard against labelling the wrong patient: the
  /// patient of `target` must have one of them. An empty list allows any patient.
  package var patientIDs: [String] = []
  /// What else an HL7 result says about its patient. The stored files must not contradict it.
  package var described: PatientDescription?
  /// The reason why this entry of a file of labels is ignored, or an empty string if its labels are
  /// to be set.
  package var skipped = ""
  /// A sentence for each part of an HL7 result that cannot be read, with its line.
  package var unread: [String] = []
  /// For a path: the files that the client has found there, or nil if there is no such path.
  package var found: FoundFiles?

  package init(target: CaseName, labels: [Label]) {
    self.target = target
    self.labels = labels
  }

  /// Whether the entry is an HL7 result. It stands alone, and waits for its study.
  package var isResult: Bool { described != nil }

  /// A text that identifies this entry in messages.
  package var place: String { (origin.isEmpty ? "" : "\(origin): ") + target.text }

  /// Says that nothing stored has the target's name.
  package var absence: String {
    switch target {
    case .path(let path) where found == nil: "there is no file \(path)"
    case .accession(let word) where origin.isEmpty && IDPrefix(word) != nil:
      "nothing stored has the id or the accession number \(word)"
    case .accession(let number) where !patientIDs.isEmpty:
      "no stored study of the patient in PID-3 has the accession number \(number)"
    default: target.absence
    }
  }
}

/// The files at a path of a client's machine.
package struct FoundFiles: Equatable, Sendable {
  package struct File: Equatable, Sendable {
    package let digest: [UInt8]
    /// The instance, of which the archive may have another copy, such as that of a PACS.
    package var instanceUID = ""
    package var patientID = ""

    package init(digest: [UInt8]) { self.digest = digest }
  }

  package var files: [File]
  /// Whether a series gets the labels instead of its files, if they are all among `files`.
  package var prefersSeries = false

  package init(_ files: [File]) { self.files = files }
}

/// A table of labels or a file of HL7 results (docs/formats/labels.md).
package struct LabelFile: Sendable {
  package var rows: [LabelAssignment]
  /// What a person should know about how the cells were read.
  package private(set) var remarks: [String] = []

  /// Parses a file. Throws if any row is invalid.
  ///
  /// - Parameter name: the file's name, with which each row's origin begins. It may be empty.
  package init(_ bytes: [UInt8], named name: String, _ options: InputTable.Options)
    throws(TableError)
  {
    func origin(_ line: Int) -> String { name.isEmpty ? "line \(line)" : "\(name) line \(line)" }
    guard HL7Result.areIn(bytes) else {
      let table = try LabelTable(bytes, options)
      remarks = table.remarks
      rows = table.rows.map { written in
        var row = LabelAssignment(target: written.target, labels: written.labels)
        row.origin = origin(written.line)
        row.otherNames = written.otherNames
        row.claims = written.claims
        row.level = written.level
        row.isVerbatim = table.isVerbatim
        return row
      }
      return
    }
    let results: [HL7Result]
    do { results = try HL7Result.read(bytes, encoding: options.encoding) } catch {
      throw TableError(line: error.line, error.rule)
    }
    rows = []
    for result in results { rows.append(try Self.row(of: result, origin: origin(result.line))) }
  }

  private static func row(of result: HL7Result, origin: String) throws(TableError)
    -> LabelAssignment
  {
    var row = LabelAssignment(target: .accession(result.accession), labels: result.labels)
    do { try row.labels.checkAsChange() } catch {
      throw TableError(line: result.line, error.description)
    }
    row.unread = result.unread
    row.origin = origin
    let patient = result.patient
    row.patientIDs = patient.ids
    row.described = PatientDescription(
      name: patient.name, birthDate: patient.birthDate, sex: patient.sex, issuers: patient.issuers)
    row.skipped = result.skipped
    return row
  }
}
