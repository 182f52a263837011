import Base
import Campaigns
import Glibc
import Processes

/// Whether a job may use the processor now.
enum Pace: Sendable, Equatable {
  case working
  /// The process is stopped by a signal, which takes effect at once.
  case yieldingToUploads
  /// The trainer writes a checkpoint and waits.
  case outsideHours
}

/// Decides the pace of a job from its progress, ten times a second. An error ends the job.
typealias Supervisor = @Sendable (TrainerProgress?) async throws -> Pace

/// A running trainer.
protocol TrainerConnection: Sendable {
  /// Sends a request that has no reply.
  func send(_ request: TrainerRequest)
  /// Sends a request and waits for its result. After an error, the caller must call ``stop()``.
  func run(_ request: TrainerRequest, bulk: [UInt8], _ supervisor: Supervisor) async throws
    -> (reply: TrainerReply, bulk: [UInt8])
  /// Ends the trainer, and returns when it can no longer write files.
  func stop() async
}

/// The child process `sfmedir-trainer`. One thread writes to it and one reads from it, so a child
/// that hangs blocks no task.
final class TrainerProcess: TrainerConnection {
  private enum Life {
    case starting
    /// The process runs. Invariant: it is not reaped, so no other process has this id.
    case running(pid_t)
    case stopping
    case ended(String)
  }

  private struct Job {
    let wake: Wakeup
    /// The size limit of the reply's raw bytes. An update has the size of the model.
    let maximumBulkBytes: Int
    var heardAt: Instant
    var progress: TrainerProgress?
    var result: (TrainerReply, [UInt8])?
  }

  private struct State {
    var life = Life.starting
    var outbox: [(TrainerRequest, bulk: [UInt8])] = []
    var job: Job?
  }

  /// The time without a reply after which the trainer counts as lost. It is long, because a process
  /// of the idle scheduling class gets little time on a busy machine.
  static let longestSilence = Duration.seconds(900)
  private let state = Monitor(State())
  private let clock: any Clock

  init(program: String, clock: any Clock) {
    self.clock = clock
    BlockingQueue().submit { [self] in end(serve(program)) }
  }

  func send(_ request: TrainerRequest) {
    state.withLockSignalling { $0.outbox.append((request, [])) }
  }

  func run(_ request: TrainerRequest, bulk: [UInt8], _ supervisor: Supervisor) async throws
    -> (reply: TrainerReply, bulk: [UInt8])
  {
    let wake = Wakeup()
    var pace = try await supervisor(nil)
    change(from: .working, to: pace)
    state.withLockSignalling {
      $0.job = Job(wake: wake, maximumBulkBytes: bulk.count, heardAt: clock.now)
      $0.outbox.append((request, bulk))
    }
    defer {
      state.withLock { $0.job = nil }
      change(from: pace, to: .working)
    }
    while true {
      try Task.checkCancellation()
      let now = clock.now
      let (life, job) = state.withLock {
        if pace != .working { $0.job?.heardAt = now }
        return ($0.life, $0.job)
      }
      if let result = job?.result { return result }
      if case .ended(let cause) = life { throw TrainingError.trainerLost(cause) }
      guard let job, now < job.heardAt + Self.longestSilence else {
        throw TrainingError.trainerLost(
          "it was silent for \(Self.longestSilence.components.seconds) s")
      }
      let wanted = try await supervisor(job.progress)
      change(from: pace, to: wanted)
      pace = wanted
      // The process runs in real time, whatever the daemon's clock is.
      await wake.wait(atMost: .milliseconds(100), on: SystemClock())
    }
  }

  func stop() async {
    terminate()
    // In a task of its own, because the caller may be cancelled.
    await Task { [state] in
      for _ in 0..<1000 {
        if case .ended = state.withLock({ $0.life }) { return }
        try? await SystemClock().sleep(for: .milliseconds(10))
      }
    }.value
  }

  private func change(from old: Pace, to new: Pace) {
    guard old != new else { return }
    if old == .outsideHours { send(.resume) }
    if new == .outsideHours { send(.pause) }
    state.withLock {
      if case .running(let pid) = $0.life {
        kill(pid, new == .yieldingToUploads ? SIGSTOP : SIGCONT)
      }
    }
  }

  private func terminate() {
    state.withLockSignalling {
      if case .ended = $0.life { return }
      if case .running(let pid) = $0.life { kill(pid, SIGKILL) }
      $0.life = .stopping
    }
  }

  private func end(_ cause: String) {
    state.withLock {
      $0.life = .ended(cause)
      return $0.job?.wake
    }?.signal()
  }

  // MARK: Threads

  /// Starts the child, and reads its replies. Returns why it has ended.
  private func serve(_ program: String) -> String {
    let (child, socket): (ChildProcess, Int32)
    do { (child, socket) = try ChildProcess.confined(program) } catch { return "\(error)" }
    defer { close(socket) }
    let pid = child.pid
    state.withLock {
      if case .starting = $0.life { $0.life = .running(pid) } else { kill(pid, SIGKILL) }
    }
    let copy = fcntl(socket, F_DUPFD_CLOEXEC, 0)
    BlockingQueue().submit { [self] in writeRequests(to: copy) }
    let fault = readReplies(from: socket)
    terminate()
    shutdown(socket, Int32(SHUT_RDWR))
    let end = child.wait()
    return fault ?? "\(end)"
  }

  /// Returns how the child broke the protocol, or nil if it has closed the socket.
  private func readReplies(from socket: Int32) -> String? {
    while true {
      // The limit depends on the job, so it is known only when a reply begins.
      var first: UInt8 = 0
      while recv(socket, &first, 1, Int32(MSG_PEEK)) < 0 && errno == EINTR {}
      let limit = state.withLock { $0.job?.maximumBulkBytes ?? 0 }
      do {
        let (reply, bulk) = try TrainerReply.read(from: socket, maximumBulkBytes: limit)
        guard deliver(reply, bulk) else { return "it replied without a request" }
      } catch {
        return error == .tooLarge || error == .malformed ? error.description : nil
      }
    }
  }

  private func deliver(_ reply: TrainerReply, _ bulk: [UInt8]) -> Bool {
    state.withLock {
      $0.job?.heardAt = clock.now
      switch reply {
      case .progress(let progress): $0.job?.progress = progress
      case .paused: break
      default:
        guard let job = $0.job, job.result == nil else { return false }
        $0.job?.result = (reply, bulk)
        job.wake.signal()
      }
      return true
    }
  }

  private func writeRequests(to socket: Int32) {
    defer { close(socket) }
    var signals = sigset_t()
    sigaddset(&signals, SIGPIPE)
    pthread_sigmask(SIG_BLOCK, &signals, nil)
    while true {
      let next = state.wait { state -> [(TrainerRequest, bulk: [UInt8])]? in
        guard case .running = state.life else { return [] }
        return state.outbox.isEmpty ? nil : [state.outbox.removeFirst()]
      }
      guard let (request, bulk) = next.first, (try? request.write(bulk: bulk, to: socket)) != nil
      else { return terminate() }
    }
  }
}
