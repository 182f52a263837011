import Base
import ClusterClient
import Messages
import Terminal

/// What `label` says about its rows.
struct LabelReport {
  private enum Status: String, CaseIterable {
    case changed, unchanged, skipped, unmatched, failed
  }

  let rows: [LabelAssignment]
  let results: [LabelResult]

  /// Prints the outcome of each row and a summary, and returns the exit code. `noun` is the word
  /// for a row in the messages.
  func print(noun: String, as command: CommandID, to output: Output) -> ExitStatus {
    var counts: [Status: Int] = [:]
    for (row, result) in zip(rows, results) {
      let status = Self.status(of: row, result)
      counts[status, default: 0] += 1
      var line: JSONObject = [
        "type": "label", "origin": .string(row.origin), "target": .string(row.target.text),
        "status": .string(status.rawValue), "files": JSONValue(result.files),
        "ids": JSONValue(result.ids.map(\.bytes.hex)),
      ]
      if status == .skipped { line["error"] = .string(row.skipped) }
      if !row.unread.isEmpty { line["unread"] = JSONValue(row.unread) }
      if !result.remark.isEmpty {
        line["remark"] = .string(result.remark)
        output.remark("\(row.place): \(printable(result.remark))")
      }
      result.failure?.add(to: &line)
      output.emit(line)
    }
    let failures = results.compactMap(\.failure)
    output.fail(items: failures)
    var summary: JSONObject = ["type": "summary", "command_id": .string(command.description)]
    for status in Status.allCases { summary[status.rawValue] = JSONValue(counts[status] ?? 0) }
    output.emit(summary)
    let changed = Set(results.flatMap(\.changedIDs))
    if rows.count == 1, changed.isEmpty, let failure = failures.first { return failure.status }
    let unchanged = Set(results.flatMap(\.holderIDs)).subtracting(changed)
    let total = Units.count(rows.count, noun)
    var parts = [
      changed.isEmpty ? "nothing has changed" : "labels of \(Self.text(changed)) changed"
    ]
    if !changed.isEmpty, !unchanged.isEmpty { parts.append("\(Self.text(unchanged)) unchanged") }
    if let skipped = counts[.skipped] { parts.append("\(skipped) of \(total) skipped") }
    if !failures.isEmpty { parts.append("\(failures.count) of \(total) failed") }
    output.print(parts.joined(separator: "; "))
    if !changed.isEmpty { output.printUndo(of: command) }
    return failures.isEmpty ? .success : .someFailed
  }

  private static func status(of row: LabelAssignment, _ result: LabelResult) -> Status {
    if !row.skipped.isEmpty { return .skipped }
    if let failure = result.failure { return failure.status == .notFound ? .unmatched : .failed }
    return result.changedIDs.isEmpty ? .unchanged : .changed
  }

  /// Returns the number of ids at each level, such as "1 study, 2 series".
  private static func text(_ ids: Set<Subject>) -> String {
    let byLevel = Dictionary(grouping: ids, by: \.level)
    return SubjectLevel.all.compactMap { level in byLevel[level].map { level.text(count: $0.count) }
    }
    .joined(separator: ", ")
  }
}
