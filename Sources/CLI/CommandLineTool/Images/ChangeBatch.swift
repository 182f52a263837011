import Base
import ClusterClient
import Enrollment
import Messages
import RPC
import SiteMessages
import Terminal

/// Applies one kind of change (remove, restore or move) to several targets, and reports each.
struct ChangeBatch {
  private let doing: String
  private let done: String
  private var failures: [CommandFailure] = []
  private var sums = SubjectCounts()
  private var changed = 0
  private var unchanged = 0
  private var partial = 0

  static let remove = ChangeBatch(doing: "removing", done: "removed")
  static let restore = ChangeBatch(doing: "restoring", done: "restored")
  static let move = ChangeBatch(doing: "moving", done: "moved")

  /// Makes the calls, prints the outcomes, and returns the exit code. Stops after a call that has
  /// failed as a whole, because the next one would fail too.
  func run(
    _ targets: [Targets.Named], as command: CommandID, _ output: Output,
    _ call: ([SubjectTarget]) async throws -> [TargetOutcome]
  ) async throws -> ExitStatus {
    var batch = self
    var tried = 0
    for part in targets.calls() {
      do {
        for (named, outcome) in zip(part, try await call(part.map(\.target))) {
          batch.add(outcome, of: named, output)
        }
        tried += part.count
      } catch {
        let failure = CommandFailure(error, during: "\(doing) \(printable(part[0].text))")
        if tried == 0 { throw failure }
        batch.failures.append(failure)
        break
      }
    }
    for named in targets[tried...] {
      output.emit(Self.line(of: named, ids: [], status: "not_tried"))
    }
    batch.report(notTried: targets.count - tried, as: command, output)
    if targets.count == 1, let failure = batch.failures.first { return failure.status }
    return batch.failures.isEmpty && batch.partial == 0 ? .success : .someFailed
  }

  private static func line(of named: Targets.Named, ids: [[UInt8]], status: String) -> JSONObject {
    var line: JSONObject = [
      "type": "target", "target": .string(named.text), "status": .string(status),
    ]
    var id = ids.count == 1 ? ids[0] : []
    if case .id(let typed) = named.target.name { id = typed }
    if let subject = Subject(id) { line[CaseLine.key(of: subject.level)] = .string(id.hex) }
    return line
  }

  private mutating func add(_ outcome: TargetOutcome, of named: Targets.Named, _ output: Output) {
    var line = Self.line(of: named, ids: outcome.ids, status: outcome.changed ? done : "unchanged")
    defer { output.emit(line) }
    if let error = outcome.failure?.error {
      let failure = named.explaining(
        CommandFailure(error, during: "\(doing) \(printable(named.text))"))
      failures.append(failure)
      line["status"] = failure.status == .notFound ? "not_found" : "failed"
      return failure.add(to: &line)
    }
    let counts = outcome.counts ?? SubjectCounts()
    line["files"] = JSONValue(counts.files)
    if !outcome.remark.isEmpty {
      // The remark of a removal names the sets that keep its files, and is no failure.
      if done != Self.remove.done { partial += 1 }
      line["remark"] = .string(outcome.remark)
      output.remark(printable("\(named.text): \(outcome.remark)"))
    }
    guard outcome.changed else {
      unchanged += 1
      return
    }
    changed += 1
    // The removal of one file must not read like that of its patient.
    let level = outcome.ids.first.flatMap { Subject($0) }?.level ?? .file
    let fields: [WritableKeyPath<SubjectCounts, UInt64>] = [
      \.patients, \.studies, \.series, \.files,
    ]
    for (_, field) in zip(SubjectLevel.all, fields).drop(while: { $0.0 != level }) {
      sums[keyPath: field] = sums[keyPath: field].addingClamped(counts[keyPath: field])
    }
  }

  private func report(notTried: Int, as command: CommandID, _ output: Output) {
    output.fail(items: failures)
    var summary: JSONObject = [
      "type": "summary", done: JSONValue(sums.files), "failed": JSONValue(failures.count),
      "not_tried": JSONValue(notTried), "command_id": .string(command.description),
    ]
    sums.add(to: &summary)
    output.emit(summary)
    if changed > 0 {
      output.print("\(sums.text) \(done)")
      output.printUndo(of: command)
    } else if unchanged > 0 {
      output.print("nothing has changed")
    }
    if notTried > 0 { output.remark("\(notTried) not tried; run the command again") }
  }
}
