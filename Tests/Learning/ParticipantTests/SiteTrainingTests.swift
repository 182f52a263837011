import Base
import Campaigns
import DaemonSupport
import TestScheduling
import TestSupport
import Testing

@testable import Participant

/// Settings, hours, and the child process.
@Suite(.calls) struct SiteTrainingTests {
  private let clock = ManualClock()
  private let folder: TemporaryDirectory

  init() throws { folder = try TemporaryDirectory() }

  private func settings(_ text: String, state: String = "/s") throws -> TrainingSettings? {
    let file = try ConfigurationFile(path: "c", text: "[training]\npictures = '/p'\n" + text)
    let settings = try TrainingSettings(file, stateDirectory: state)
    try file.finish()
    return settings
  }

  @Test func labelsMayHaveAnyKeyAndMistakesAreNamed() throws {
    let read = try settings(
      "seed = '9'\n[training.labels]\nattribute = '0008,103E'\n'C71.9 x' = 'a'")
    #expect(read?.setup.labels == .attribute(group: 8, element: 0x103E))
    #expect(read?.setup.classOfLabel == ["C71.9 x": "a"] && read?.seed == 9)
    let mistakes = [
      "hours = '20-06'": "hours", "hours = '08:00-08:00'": "hours", "hours = '1:00-24:01'": "hours",
      "seed = '-1'": "seed", "labels.attribute = '8,1080'": "labels.attribute",
      "labels.attribute = 'csv'": "labels.file", "labels.file = 'f'": "labels.file",
      "cores = 65": "cores",
    ]
    for (text, key) in mistakes {
      let error = #expect(throws: ConfigurationError.self) { try settings(text) }
      #expect(error?.description.contains("training.\(key)") == true)
    }
    #expect(throws: ConfigurationError.self) { try settings("", state: "/p/s") }
  }

  @Test func hoursMaySpanMidnight() throws {
    let night = try #require(DailyHours("20:00-06:00"))
    #expect([0, 21_599, 21_600, 71_999, 72_000].filter(night.contains) == [0, 21_599, 72_000])
    #expect(night.seconds(within: 144_000, after: 18_000) == 43_200)
    #expect(DailyHours("always")?.seconds(within: 100_000, after: 5) == 100_000)
  }

  @Test func theEstimateNeedsAMinuteWithoutAPause() {
    var work = RoundWork()
    func estimate(at seconds: UInt64, step: Int, _ pace: Pace = .working) -> Double {
      work.pace = pace
      work.progress = TrainerProgress(.training, done: step, total: 100)
      return work.secondsNeeded(at: Instant(nanoseconds: seconds * 1_000_000_000))
    }
    #expect(estimate(at: 0, step: 10) == 0 && estimate(at: 59, step: 19) == 0)
    #expect(estimate(at: 60, step: 20) == 480)
    #expect(estimate(at: 61, step: 20, .outsideHours) == 0 && estimate(at: 9000, step: 21) == 0)
  }

  /// Runs a job in a shell script, and returns its error.
  private func failure(of script: String, _ supervisor: Supervisor = { _ in .working }) async throws
    -> String
  {
    let text = "#!/bin/sh\ncd \(folder.path); head -c 1 >/dev/null; echo $$ >pid\n\(script)"
    // Another process writes the program: a child of a parallel test could keep it open (ETXTBSY).
    let program = folder.path("trainer")
    _ = try await runProgram("/usr/bin/install", [folder.write("script", text: text), program])
    let process = TrainerProcess(program: program, clock: clock)
    let error = await #expect(throws: TrainingError.self) {
      // More than the socket holds, and the script does not read it.
      try await process.run(.evaluate, bulk: [UInt8](repeating: 0, count: 1 << 20), supervisor)
    }
    await process.stop()
    #expect(processState() == nil)
    return error?.description ?? ""
  }

  private func processState() -> Character? {
    guard let pid = try? Int(folder.text("pid").dropLast()),
      let line = try? Runtime.disk.read("/proc/\(pid)/stat", maximumBytes: 4096)
    else { return nil }
    return String(decoding: line, as: UTF8.self).split(separator: " ")[2].first
  }

  @Test func aChildThatExitsHangsOrSendsGarbageIsEnded() async throws {
    #expect(try await failure(of: "env >environment; exit 3").contains("exited with 3"))
    #expect(try !folder.text("environment").contains("HOME="))
    let claim = #"printf '\0\0\0\1\0\20\0\1'; exec sleep 999"#
    #expect(try await failure(of: claim).contains("too large"))
    let silence = try await failure(of: "exec sleep 999") { _ in
      clock.advance(by: TrainerProcess.longestSilence)
      return .working
    }
    #expect(silence.contains("silent"))
  }

  @Test func aPausedChildIsStoppedAndMayBeSilent() async throws {
    let ticksStopped = Locked(0)
    let end = try await failure(of: "exec sleep 999") { _ in
      guard let state = processState() else { return .working }
      if ticksStopped.withLock({ $0 }) == 2 {
        if state == "T" { return .working }
        throw TrainingError.notInTime
      }
      if state == "T" {
        ticksStopped.withLock { $0 += 1 }
        clock.advance(by: TrainerProcess.longestSilence)
      }
      return .yieldingToUploads
    }
    #expect(end == TrainingError.notInTime.description)
  }
}
