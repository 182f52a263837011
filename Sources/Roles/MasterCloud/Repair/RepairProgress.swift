import Base
import MasterState
import Messages

/// The progress of repair, for status replies.
final class RepairProgress: Sendable {
  private struct State {
    var status = RepairStatus()
    /// Writes of the last minute.
    var writes: [(at: Instant, bytes: UInt64)] = []
    var problems: [ObjectID: String] = [:]
    /// Whether the last pass left work, so that the next one continues its counts.
    var hasUnfinishedWork = false
  }

  private let state = Locked(State())
  private let clock: any Clock
  private static let window = Duration.seconds(60)
  private static let maximumProblems = 10_000

  init(clock: any Clock = Runtime.clock) { self.clock = clock }

  /// Starts a pass with the results of a survey.
  func begin(
    files: Int, shadows: Int, bytes: UInt64, fewestLossesSurvived: Int?, lostFiles: Int
  ) {
    state.withLock { state in
      if state.status.pendingShadows == 0, !state.hasUnfinishedWork, shadows > 0 {
        state.status.doneShadows = 0
        state.status.doneBytes = 0
        state.status.failedAttempts = 0
        state.writes = []
      }
      state.status.pendingFiles = UInt64(files)
      state.status.pendingShadows = UInt64(shadows)
      state.status.pendingBytes = bytes
      state.status.fewestLossesSurvived = UInt32(max(0, fewestLossesSurvived ?? 0))
      state.status.lostFiles = UInt64(lostFiles)
      state.status.waitingShadows = 0
      state.status.balancingShadows = 0
      state.problems = [:]
      if shadows == 0 { state.status.lastProblem = "" }
      state.hasUnfinishedWork = false
    }
  }

  /// Ends a pass: every object of the survey was tried.
  func endPass() { state.withLock { $0.status.passes += 1 } }

  /// Adds moves for balance to the pending work.
  func addBalancing(shadows: Int, bytes: UInt64) {
    state.withLock { state in
      state.status.pendingShadows += UInt64(shadows)
      state.status.balancingShadows += UInt64(shadows)
      state.status.pendingBytes += bytes
    }
  }

  func wrote(bytes: Int, rebuilt: Bool) {
    let now = clock.now
    state.withLock { state in
      state.status.doneShadows += 1
      state.status.doneBytes += UInt64(bytes)
      state.status.madeBytes += UInt64(bytes)
      if rebuilt {
        state.status.rebuiltShadows += 1
      } else {
        state.status.copiedShadows += 1
      }
      state.writes.append((now, UInt64(bytes)))
      if state.writes.count > 4096 { state.writes.removeFirst(1024) }
    }
  }

  /// Records that an object, or a shadow that moves for balance, was tried. A problem leaves it for
  /// the next survey.
  func finished(
    _ id: ObjectID, files: Int, shadows: Int, bytes: UInt64, waiting: Int, problem: String?,
    isBalancing: Bool = false
  ) {
    state.withLock { state in
      state.status.pendingFiles -= min(state.status.pendingFiles, UInt64(files))
      state.status.pendingShadows -= min(state.status.pendingShadows, UInt64(shadows))
      state.status.pendingBytes -= min(state.status.pendingBytes, bytes)
      if isBalancing {
        state.status.balancingShadows -= min(state.status.balancingShadows, UInt64(shadows))
      }
      state.status.waitingShadows += UInt64(waiting)
      if let problem {
        state.hasUnfinishedWork = true
        if waiting == 0 { state.status.failedAttempts += 1 }
        state.status.lastProblem = problem
        if state.problems.count < Self.maximumProblems { state.problems[id] = problem }
      }
    }
  }

  func problem(of id: ObjectID) -> String? { state.withLock { $0.problems[id] } }

  var status: RepairStatus {
    let now = clock.now
    return state.withLock { state in
      state.writes.removeAll { $0.at + Self.window < now }
      var status = state.status
      if let first = state.writes.first, state.writes.count > 1 {
        let span = max(first.at.duration(to: now), Duration.milliseconds(1))
        // The first write only marks the start of the span.
        let bytes = state.writes.dropFirst().reduce(0) { $0 + $1.bytes }
        status.bytesPerSecond = UInt64(Double(bytes) * 1e9 / Double(span.wholeNanoseconds))
      }
      if status.pendingShadows > 0, status.bytesPerSecond > 0 {
        status.secondsLeft = max(1, status.pendingBytes / status.bytesPerSecond)
      }
      return status
    }
  }
}
