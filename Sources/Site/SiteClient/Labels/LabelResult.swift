import Base
import Cases
import Messages
import RPC
import SiteMessages

/// What the labels of one ``LabelAssignment`` have changed, or would change.
package struct LabelResult: Sendable {
  package enum Status: String, CaseIterable, Sendable {
    case changed, unchanged, waiting, doubt, skipped, unmatched, failed
  }

  /// The ids of the patients, studies, series or files that the row has matched.
  package private(set) var ids: [Subject] = []
  /// The ids of the patients, studies, series or files on which the labels are stored. They can
  /// differ from ``ids``: for example, the labels for a PNG file are stored on its series.
  package private(set) var holderIDs: [Subject] = []
  /// The ids in ``holderIDs`` whose labels have changed.
  package private(set) var changedIDs: [Subject] = []
  /// The numbers of patients, studies, series and files to which the labels apply.
  package private(set) var counts = SubjectCounts()
  /// Says which labels now differ from the requested ones, and why. It is empty if none do.
  package private(set) var remark = ""
  /// In a preview: the labels that would go.
  package private(set) var replaced = ""
  /// Why the row has failed or is unmatched. The message does not name the row's origin.
  package internal(set) var failure: RPCError?
  private var hasChanged = false
  private var isWaiting = false
  private var isInDoubt = false
  /// Why the row is skipped, or an empty text.
  private var skipped = ""

  package var status: Status {
    if !skipped.isEmpty { return .skipped }
    if let failure { return failure.reason == .notStored ? .unmatched : .failed }
    if isInDoubt { return .doubt }
    return isWaiting ? .waiting : hasChanged ? .changed : .unchanged
  }

  /// Whether the row has not taken effect, and needs a person.
  package var needsAttention: Bool { [.doubt, .unmatched, .failed].contains(status) }

  init(skipped: String) { self.skipped = skipped }

  /// Creates the result of an HL7 result.
  init(_ outcome: TargetOutcome) {
    add(outcome)
    // A result whose study is not stored waits instead.
    if outcome.isUnmatched {
      failure = RPCError(.notStored, "the study of this result is stored under another Patient ID")
    }
  }

  /// Creates the result of a change of a patient.
  init(_ outcome: AnnouncementOutcome) {
    failure = outcome.failure?.error
    ids = outcome.patientIDs.compactMap { Subject($0) }
    counts.patients = UInt64(ids.count)
    hasChanged = outcome.result == .applied
    isWaiting = outcome.result == .waiting
    isInDoubt = outcome.result == .doubted
    guard outcome.result != .ignored else {
      skipped = "the archive has no pictures of this patient"
      return
    }
    remark = outcome.remark
    if isInDoubt, remark.isEmpty { remark = "staff must decide about this change of a patient" }
  }

  /// Returns the result of each row, from the outcomes of its steps.
  static func all(
    for rows: [LabelAssignment], _ steps: [Labeller.Step], _ outcomes: [TargetOutcome]
  )
    -> [LabelResult]
  {
    var results = rows.map { LabelResult(skipped: $0.skipped) }
    for (step, outcome) in zip(steps, outcomes) { results[step.row].add(outcome) }
    for index in rows.indices where results[index].status == .unchanged {
      guard results[index].ids.isEmpty else { continue }
      results[index].failure = RPCError(.notStored, rows[index].absence)
    }
    return results
  }

  private mutating func add(_ outcome: TargetOutcome) {
    if outcome.isUnmatched { return }
    if let error = outcome.failure?.error {
      failure = failure ?? error
      return
    }
    let holders = outcome.holderIDs.compactMap { Subject($0) }
    ids += outcome.ids.compactMap { Subject($0) }
    holderIDs += holders
    if outcome.changed { changedIDs += holders }
    for level in [\SubjectCounts.patients, \.studies, \.series, \.files] {
      counts[keyPath: level] = counts[keyPath: level].addingClamped(
        outcome.counts?[keyPath: level] ?? 0)
    }
    if remark.isEmpty { remark = outcome.remark }
    if replaced.isEmpty { replaced = outcome.replaced }
    hasChanged = hasChanged || outcome.changed
    isWaiting = isWaiting || outcome.isWaiting
  }

  /// The line of JSON with which each door reports the row. The door adds the failure.
  package func json(of row: LabelAssignment) -> JSONObject {
    var line: JSONObject = [
      "type": "label", "origin": .string(row.origin), "target": .string(row.target.text),
      "status": .string(status.rawValue), "files": JSONValue(counts.files),
      "ids": JSONValue(ids.map(\.bytes.hex)),
    ]
    if !skipped.isEmpty { line["error"] = .string(skipped) }
    if !row.unread.isEmpty { line["unread"] = JSONValue(row.unread) }
    if !remark.isEmpty { line["remark"] = .string(remark) }
    if !replaced.isEmpty { line["replaced"] = .string(replaced) }
    return line
  }
}

extension [LabelResult] {
  /// The line of JSON that ends a report: the number of rows with each status, and that of the
  /// messages of each unused type.
  package func summary(of rows: [LabelAssignment]) -> JSONObject {
    var summary: JSONObject = ["type": "summary"]
    for status in LabelResult.Status.allCases {
      summary[status.rawValue] = JSONValue(count { $0.status == status })
    }
    var unused = JSONObject()
    for (type, count) in rows.unusedTypes { unused.append(new: type, JSONValue(count)) }
    summary["unused"] = .object(unused)
    return summary
  }
}
