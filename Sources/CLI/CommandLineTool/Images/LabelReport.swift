import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import Terminal

/// What `label` says about its rows.
struct LabelReport {
  let rows: [LabelAssignment]
  let results: [LabelResult]
  /// The word for a row in the messages.
  let noun: String

  /// The number of changing rows that a preview shows to a person.
  private static let shownChanges = 20

  private var failures: [CommandFailure] { zip(rows, results).compactMap { $1.failure(of: $0) } }

  /// Prints the outcome of each row and a summary, and returns the exit code.
  func print(as command: CommandID, to output: Output) -> ExitStatus {
    var summary = printRows(to: output)
    summary["command_id"] = .string(command.description)
    output.emit(summary)
    let changed = Set(results.flatMap(\.changedIDs))
    if rows.count == 1, changed.isEmpty, let failure = failures.first { return failure.status }
    let concernsWaiting = results.contains { [.changed, .waiting].contains($0.status) }
    let nothing = concernsWaiting ? "no stored label" : "nothing"
    let start = changes.isEmpty ? "\(nothing) has changed" : "\(changes) changed"
    output.print(sentence(beginning: start))
    if !changes.isEmpty || results.contains(where: { [.waiting, .doubt].contains($0.status) }) {
      output.printUndo(of: command)
    }
    return status
  }

  private var status: ExitStatus {
    failures.isEmpty && !results.contains(where: \.needsAttention) ? .success : .someFailed
  }

  /// What changes, such as "1 patient and labels of 2 studies", or an empty text.
  private var changes: String {
    let labelled = Set(results.flatMap(\.changedIDs))
    let announced = zip(rows, results).filter { $0.announcement != nil && $1.status == .changed }
    let patients = Set(announced.map(\.0.target)).count
    let parts =
      (patients == 0 ? [] : [Units.count(patients, "patient")])
      + (labelled.isEmpty ? [] : ["labels of \(Self.text(labelled))"])
    return parts.joined(separator: " and ")
  }

  /// Prints what an import would change, and returns the exit code that it would have.
  func printPreview(to output: Output) -> ExitStatus {
    var summary = printRows(to: output)
    summary["dry_run"] = true
    output.emit(summary)
    let changing = zip(rows, results).filter { $1.status == .changed }
    for (row, result) in changing.prefix(Self.shownChanges) {
      let former = result.replaced.isEmpty ? "" : " (replaces \(result.replaced))"
      output.print(printable("\(row.place): \(row.preview)\(former)"))
    }
    if changing.count > Self.shownChanges {
      output.print("and \(Units.count(changing.count - Self.shownChanges, "more row"))")
    }
    output.print(sentence(beginning: "\(changes.isEmpty ? "nothing" : changes) would change"))
    return status
  }

  /// Prints the rows that keep the whole import from being made, and returns its failure.
  func refusal(_ output: Output) -> CommandFailure {
    let wrong = zip(rows, results).filter { $1.status == .failed }
    for (row, result) in wrong { output.emit(Self.line(of: row, result)) }
    output.fail(items: wrong.compactMap { $1.failure(of: $0) })
    return CommandFailure(
      .badInput, "\(wrong.count) of \(Units.count(rows.count, noun)) cannot be imported",
      advice: "nothing was changed; correct the file")
  }

  /// Prints each row's line, remark and failure. Returns the summary.
  private func printRows(to output: Output) -> JSONObject {
    for (row, result) in zip(rows, results) {
      if !result.remark.isEmpty { output.remark(printable("\(row.place): \(result.remark)")) }
      output.emit(Self.line(of: row, result))
    }
    output.fail(items: failures)
    return results.summary(of: rows)
  }

  private static func line(of row: LabelAssignment, _ result: LabelResult) -> JSONObject {
    var line = result.json(of: row)
    result.failure(of: row)?.add(to: &line)
    return line
  }

  private func sentence(beginning start: String) -> String {
    let changed = Set(results.flatMap(\.changedIDs))
    let unchanged = Set(results.flatMap(\.holderIDs)).subtracting(changed)
    var parts = [start]
    if !changed.isEmpty, !unchanged.isEmpty { parts.append("\(Self.text(unchanged)) unchanged") }
    let counts = [
      ("waiting for pictures", results.count { $0.status == .waiting }),
      ("in doubt (see 'sfmedir patient show')", results.count { $0.status == .doubt }),
      ("skipped", results.count { $0.status == .skipped }),
      ("failed", results.count { $0.failure != nil }),
    ]
    let total = Units.count(rows.count, noun)
    parts += counts.filter { $0.1 > 0 }.map { "\($0.1) of \(total) \($0.0)" }
    return parts.joined(separator: "; ")
  }

  /// Returns the number of ids at each level, such as "1 study, 2 series".
  private static func text(_ ids: Set<Subject>) -> String {
    let byLevel = Dictionary(grouping: ids, by: \.level)
    return SubjectLevel.all.compactMap { level in byLevel[level].map { level.text(count: $0.count) }
    }
    .joined(separator: ", ")
  }
}

extension LabelResult {
  func failure(of row: LabelAssignment) -> CommandFailure? {
    guard let failure else { return nil }
    guard status == .unmatched else {
      var failed = CommandFailure(failure, during: row.place)
      failed.message = printable(failed.message)
      return failed
    }
    return CommandFailure(
      .notFound, printable((row.origin.isEmpty ? "" : "\(row.origin): ") + failure.message),
      advice: "correct the name, or upload or restore the files; then run the command again")
  }
}
