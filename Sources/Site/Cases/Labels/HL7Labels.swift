import Base
import Dicom
import Messages
import RPC
import SiteMessages

/// What a row of an import has from an HL7 message (docs/reference/hl7.md).
package struct MessagePart: Equatable, Sendable {
  package enum Content: Equatable, Sendable {
    case result(SentResult)
    case announcement(PatientAnnouncement)
    /// A message of a type that changes nothing, such as "ADT^A01".
    case unused(type: String)
    /// The defect of a message or a result. It quotes no value.
    case malformed(String)
  }

  package var content: Content
  /// The Patient IDs and studies of the message. Parts that share one must stay in order.
  package let orderingKeys: Set<String>
}

/// A result, with what its message says about it.
package struct SentResult: Equatable, Sendable {
  package var result: HL7Result
  fileprivate let sentAt: HL7Time?
  /// What tells a resend of the message from a further message with the same times.
  fileprivate let mark: [UInt8]

  /// The most codes whose meanings become labels. The report has the meanings in any case.
  private static let maximumMeanings = 16

  /// The labels that state the result's diagnosis and reports.
  package var labels: [Label] {
    let codes = result.codes
    let source = result.isPathology ? "pathology" : "report"
    let systems = Set(codes.map(\.system))
    let meanings = codes.count <= Self.maximumMeanings ? codes.map(\.meaning) : []
    var labels = codes.map { Label(key: Label.diagnosis, value: $0.value) }
    labels += meanings.map { Label(key: Label.words, value: $0.shortened(toBytes: 200)) }
    labels += [
      Label(key: Label.system, value: systems.count == 1 ? codes[0].system : ""),
      Label(key: Label.source, value: source), Label(key: Label.date, value: result.date),
      Label(key: Label.withdrawn, value: result.withdraws ? "yes" : ""),
    ]
    return labels.filter { !$0.value.isEmpty } + result.reports.map { label(of: $0, from: source) }
  }

  private func label(of report: HL7Result.Report, from source: String) -> Label {
    var id = "\(source) \(result.order)"
    if !result.parent.isEmpty {
      id = ReportEdition.addendumID(of: "\(source) \(result.parent)", ownID: id)
    } else if report.isAddendum {
      id = ReportEdition.addendumID(of: id)
    } else if result.order.hasPrefix(HL7Result.documentPrefix), !result.orderNumber.isEmpty {
      id = ReportEdition.documentID(id, answering: result.orderNumber)
    }
    var label = Label(report: report.record, id: id)
    label.edition?.date = result.date
    // A day without a time is no instant.
    if let time = result.time, time.hasZone, time.text.utf8.count > 8 {
      label.edition?.timeSeconds = UInt64(clamping: time.microseconds / 1_000_000)
    }
    label.edition?.sentAtMilliseconds = UInt64(clamping: (sentAt?.microseconds ?? 0) / 1000)
    label.edition?.mark = mark
    return label
  }

  /// The result's study. Its patient must have one of the ids, and fit the other values.
  package var target: SubjectTarget {
    let patient = result.patient
    return SubjectTarget(
      name: result.accession.isEmpty ? .uid(result.studyUID) : .accession(result.accession),
      patientIDs: patient.ids,
      described: PatientDescription(
        name: patient.allNames, birthDate: patient.birthDate, sex: patient.sex,
        issuers: patient.issuers))
  }
}

extension HL7Message {
  /// Returns a row for each result or change of a patient, or else one for the whole message.
  ///
  /// - Parameter origin: returns the origin of a line.
  package func rows(origin: (Int) -> String) -> [LabelAssignment] {
    let keys = orderingKeys
    func row(_ content: MessagePart.Content, of target: CaseName, line: Int) -> LabelAssignment {
      var row = LabelAssignment(target: target, labels: [])
      row.origin = origin(line)
      row.message = MessagePart(content: content, orderingKeys: keys)
      return row
    }
    switch content {
    case .results(let results):
      return results.enumerated().map { index, result in
        let mark = sha256(digest + Array("\(index) \(header.controlID)".utf8))
        let sent = SentResult(
          result: result, sentAt: header.sentAt, mark: Array(mark.prefix(ReportEdition.markBytes)))
        let hasOnlyUID = result.accession.isEmpty && !result.studyUID.isEmpty
        let target: CaseName = hasOnlyUID ? .uid(result.studyUID) : .accession(result.accession)
        var made = row(.result(sent), of: target, line: result.line)
        made.labels = sent.labels
        made.unread = result.unread
        made.skipped = result.skipped
        return made
      }
    case .changes(let changes):
      return changes.map { change in
        let announcement = PatientAnnouncement(change, digest: digest)
        let target = CaseName.patient(change.patient.ids.first ?? "")
        return row(.announcement(announcement), of: target, line: change.line)
      }
    case .unused(let reason):
      var made = row(.unused(type: header.name), of: .accession(""), line: line)
      made.skipped = reason
      return [made]
    case .malformed(let error):
      return [row(.malformed(error.rule), of: .accession(""), line: error.line)]
    }
  }
}

extension PatientAnnouncement {
  /// What the announcement asks for, in a few words for a preview.
  var preview: String {
    let former = formerNumbers.first?.id ?? ""
    if kind == .merge { return "takes the studies of \(former)" }
    if kind == .renumber { return "is the new id of \(former)" }
    return "is " + [name, birthDate, sex].filter { !$0.isEmpty }.joined(separator: ", ")
  }
}
