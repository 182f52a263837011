import Base
import Glibc

/// The promises that a run checks.
enum Promise: String {
  /// What was acknowledged is served, with the same bytes and labels.
  case durability
  /// Nothing removed, erased, withheld or not granted is served.
  case access
  /// No patient is two people, and an act on a person reaches all of that person and nobody else.
  case person
  /// No objection, hold, block, box or doubt weakens without a person's decision.
  case protection
  /// The slaves and the recovery sheet give what was acknowledged.
  case restore
  /// A healthy status, and the exit code 0 of a command, report the true state of the cluster.
  case status
  /// All work ends once the faults have ended.
  case liveness
  /// The cluster behaves as a fixed story expects.
  case story
}

/// Prints the events of one run, and at last its report as a line of JSON.
final class Trace: @unchecked Sendable {
  fileprivate static let shared = Trace()

  /// A hash of all lines, and of the time and size of all packets.
  private var fingerprint: UInt64 = 0
  private var counts: [String: Int] = [:]
  /// The lines of a scenario's preparation, which each seed prints; nil in the process of a seed.
  private var sharedLines: [String]? = []

  func beginSeed() {
    for line in sharedLines.take() ?? [] { print(line) }
    counts = [:]
  }

  func addToFingerprint(_ value: UInt64) {
    fingerprint = SplitMix64.mixed(fingerprint ^ value &+ scheduler.now)
  }

  func callAsFunction(_ source: String, _ text: some StringProtocol) {
    let milliseconds = scheduler.runningTime.wholeNanoseconds / 1_000_000
    let time = "\(milliseconds / 1000).\("\(1000 + milliseconds % 1000)".dropFirst())"
    let indent = String(repeating: " ", count: max(0, 8 - time.count))
    let gap = String(repeating: " ", count: max(1, 12 - source.count))
    addToFingerprint(UInt64(Checksum.crc32c(Array(text.utf8))))
    let line = "\(indent)\(time)  \(source)\(gap)\(text)"
    guard sharedLines == nil else {
      sharedLines?.append(line)
      return
    }
    print(line)
    fflush(nil)
  }

  /// Adds one to a counter of the run's report.
  ///
  /// - Parameter name: a group and a kind, such as "faults: power failure".
  func count(_ name: String) { counts[name, default: 0] += 1 }

  /// Ends the run unless the condition holds.
  func expect(_ condition: Bool, _ promise: Promise, _ problem: @autoclosure () -> String) {
    if !condition { fail(promise, problem()) }
  }

  func expect(_ condition: Bool, file: String = #fileID, line: Int = #line) {
    expect(condition, .story, "\(file.lastPathPart):\(line)")
  }

  func fail(_ promise: Promise, _ problem: String) -> Never {
    self("VIOLATION", problem)
    finish(violation: "\(promise): \(problem)")
  }

  func finish(violation: String = "") -> Never {
    if let sharedLines {
      print(sharedLines.joined(separator: "\n"))
      exit(1)
    }
    var all = JSONObject()
    for (name, count) in counts { all[name] = JSONValue(count) }
    all["simulated: seconds"] = JSONValue(scheduler.runningTime.components.seconds)
    all["simulated: days with the skipped time"] = JSONValue(scheduler.now / 86_400_000_000_000)
    all["simulated: jobs"] = JSONValue(scheduler.jobCount)
    let report: JSONObject = [
      "violation": .string(violation), "fingerprint": .string(String(fingerprint, radix: 16)),
      "counts": .object(all),
    ]
    print(report.line)
    exit(0)
  }
}

var trace: Trace { .shared }
