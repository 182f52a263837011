import Base
import CSimulation
import Glibc

/// The simulation of one seed. It runs in a child process, so that a crash is a result and no state
/// reaches the next seed.
struct Run {
  struct Report {
    let seed: UInt64
    let trace: [Substring]
    /// The promise that was broken and how, or the signal of a crash; empty if all promises have
    /// held.
    let violation: String
    let fingerprint: String
    let counts: [String: Int64]
  }

  let pid: pid_t
  private let seed: UInt64
  private let output: UnsafeMutablePointer<FILE>

  /// The real time after which a child is killed. This limit ends a child in which simulated time
  /// no longer advances.
  private static let longestSeconds: UInt32 = 900

  init(_ scenario: Scenario, seed: UInt64) throws(DiskError) {
    guard let output = tmpfile() else { throw DiskError(.create, "a temporary file") }
    self.seed = seed
    self.output = output
    fflush(nil)
    pid = sfm_simulation_fork()
    guard pid >= 0 else { throw DiskError(.create, "a process") }
    guard pid == 0 else { return }
    dup2(fileno(output), STDOUT_FILENO)
    dup2(fileno(output), STDERR_FILENO)
    alarm(Self.longestSeconds)
    trace.beginSeed()
    scheduler.run(seed: seed, scenario.play)
    trace.finish()
  }

  /// Does in this process what all seeds of a scenario share. Each child continues from there.
  static func prepare(_ scenario: Scenario) {
    Models.load()
    DatabaseFile.register()
    guard let preparation = scenario.preparation else { return }
    alarm(longestSeconds)
    scheduler.run(seed: 0, preparation)
    alarm(0)
  }

  /// Reads the output of the ended child.
  ///
  /// - Parameter status: as wait(2) has returned it.
  func report(status: Int32) -> Report {
    defer { fclose(output) }
    var bytes = [UInt8](repeating: 0, count: lseek(fileno(output), 0, SEEK_END))
    pread(fileno(output), &bytes, bytes.count, 0)
    let lines = String(decoding: bytes, as: UTF8.self).utf8.split(separator: 10).map(Substring.init)
    guard status == 0, let last = lines.last, let json = JSONObject(parsing: Array(last.utf8)),
      case .object(let counts) = json["counts"]
    else {
      return Report(
        seed: seed, trace: lines, violation: "crash: signal \(status & 0x7F)", fingerprint: "",
        counts: [:])
    }
    return Report(
      seed: seed, trace: lines.dropLast(), violation: json.string("violation") ?? "",
      fingerprint: json.string("fingerprint") ?? "",
      counts: Dictionary(uniqueKeysWithValues: counts.keys.map { ($0, counts.integer($0) ?? 0) }))
  }
}
