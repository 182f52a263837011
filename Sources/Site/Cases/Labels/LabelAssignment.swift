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
  /// What the entry has from an HL7 message. Such an entry fails alone.
  package var message: MessagePart?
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

  package var announcement: PatientAnnouncement? {
    if case .announcement(let announcement) = message?.content { return announcement }
    return nil
  }

  /// Whether the entry is to set labels, and not to change a patient or to name a defect.
  package var takesLabels: Bool {
    guard let message else { return true }
    if case .result = message.content { return true }
    return false
  }

  /// What the entry changes, for people.
  package var preview: String { announcement?.preview ?? labels.preview }

  /// A text that identifies this entry in messages.
  package var place: String {
    [origin, target.text].filter { !$0.isEmpty }.joined(separator: ": ")
  }

  /// Says that nothing stored has the target's name.
  package var absence: String {
    switch target {
    case .path(let path) where found == nil: "there is no file \(path)"
    case .accession(let word) where origin.isEmpty && IDPrefix(word) != nil:
      "nothing stored has the id or the accession number \(word)"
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

/// A table of labels or a file of HL7 messages (docs/formats/labels.md).
package struct LabelFile: Sendable {
  package var rows: [LabelAssignment]
  /// What a person should know about how the cells were read.
  package private(set) var remarks: [String] = []

  /// Parses a file. Throws if a row of a table is invalid, or every message is malformed.
  ///
  /// - Parameter name: the file's name, with which each row's origin begins. It may be empty.
  package init(_ bytes: [UInt8], named name: String, _ options: InputTable.Options)
    throws(TableError)
  {
    func origin(_ line: Int) -> String { name.isEmpty ? "line \(line)" : "\(name) line \(line)" }
    guard HL7Message.areIn(bytes) else {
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
    let messages: [HL7Message]
    do { messages = try HL7Message.all(in: bytes, encoding: options.encoding) } catch {
      throw TableError(line: error.line, error.rule)
    }
    var defects: [HL7Error] = []
    for case .malformed(let error) in messages.map(\.content) { defects.append(error) }
    if let first = defects.first, defects.count == messages.count {
      throw TableError(line: first.line, first.rule)
    }
    rows = messages.flatMap { $0.rows(origin: origin) }
    let unused = rows.unusedTypes.map { "\($0.count) \($0.type)" }
    if unused.isEmpty { return }
    remarks = ["messages of unused types are skipped: \(unused.prefix(20).joined(separator: ", "))"]
  }
}

extension [LabelAssignment] {
  /// The number of HL7 messages of each type that changes nothing, sorted by type.
  package var unusedTypes: [(type: String, count: Int)] {
    var counts: [String: Int] = [:]
    for case .unused(let type) in compactMap({ $0.message?.content }) {
      counts[type, default: 0] += 1
    }
    return counts.sorted { $0.key < $1.key }.map { (type: $0.key, count: $0.value) }
  }
}
