import Audit
import Base
import Enrollment
import Messages
import RPC

/// Checks whether a daemon can do its work: its disk, its audit journal, and what its role needs.
public final class SelfCheck: Sendable {
  private typealias Need = (name: String, check: @Sendable () async throws -> Void)

  /// The result of all checks.
  struct Findings {
    /// The problems, or an empty text if the daemon has none.
    var problem = ""
    /// Whether the daemon answers calls in spite of its problems.
    var stillServes = false
  }

  private static let diskNeed = "its disk"
  private static let minimumFreeBytes: UInt64 = 4 << 20
  /// The time limit of one check. It is short, because a person is waiting for the status.
  private static let timeout = Duration.seconds(4)

  private let audit: AuditLog
  private let workers: Workers
  private let needs = Locked<[Need]>([])
  private let lastFindings = Locked(Findings())
  private let countUnsafeFiles = Locked<@Sendable () -> UnsafeFiles?>({ nil })
  private let describeMirrors = Locked<@Sendable () -> [MirrorStatus]>({ [] })
  /// Why the last routine call to the masters has failed, or empty.
  let mastersProblem = Locked("")

  init(stateDirectory: String, audit: AuditLog, workers: Workers) {
    self.audit = audit
    self.workers = workers
    need(Self.diskNeed) {
      let free = try await blocking { try Runtime.disk.freeSpaceBytes(stateDirectory) }
      guard free < Self.minimumFreeBytes else { return }
      throw RPCError(.resourceExhausted, "\(stateDirectory) is full (\(free >> 10) KiB free)")
    }
  }

  /// Adds a check of something without which the daemon cannot do its work. `check` runs regularly,
  /// and throws if it fails. `name`, such as "its login provider", begins the reported problem.
  public func need(_ name: String, _ check: @escaping @Sendable () async throws -> Void) {
    needs.withLock { $0.append((name, check)) }
  }

  /// Adds a check that a daemon of the given role answers on `channel`.
  public func need(_ role: Role, at channel: Channel) {
    need("its \(role.profile.title)") {
      _ = try await channel.unary(
        HealthMethods.check, HealthCheckRequest(), CallOptions(timeout: Self.timeout))
    }
  }

  /// Lets the daemon report the files that it has acknowledged, and that only its own disk has.
  public func reportUnsafeFiles(_ count: @escaping @Sendable () -> UnsafeFiles) {
    countUnsafeFiles.withLock { $0 = count }
  }

  /// Lets a gateway report how far it has mirrored each PACS.
  public func reportMirrors(_ describe: @escaping @Sendable () -> [MirrorStatus]) {
    describeMirrors.withLock { $0 = describe }
  }

  var unsafeFiles: UnsafeFiles? { countUnsafeFiles.withLock { $0() } }

  func start() {
    workers.start(Worker("self check", every: .seconds(15), after: .seconds(5))) {
      await self.findings().problem.isEmpty ? .idle : .after(.seconds(2))
    }
  }

  /// Runs all checks now.
  func findings() async -> Findings {
    let running = needs.withLock { $0 }.map { need in Task { await failure(of: need) } }
    var problems: [String] = []
    for task in running {
      let failure = await withTaskCancellationHandler {
        await task.value
      } onCancel: {
        task.cancel()
      }
      if let failure { problems.append(failure) }
    }
    // Calls need the disk only for a required audit.
    var stillServes = problems.allSatisfy { $0.hasPrefix(Self.diskNeed) }
    if let problem = audit.problem {
      problems.append("its audit journal: \(problem)")
      if audit.isRequired { stillServes = false }
    }
    let findings = Findings(
      problem: problems.joined(separator: "; ").shortened(toBytes: 1000),
      stillServes: stillServes && !problems.isEmpty)
    if !Task.isCancelled { lastFindings.withLock { $0 = findings } }
    return findings
  }

  /// Runs one check, and returns its problem or nil. A check may block, so the wait has a timeout.
  private func failure(of need: Need) async -> String? {
    let failure = Locked<String?>("no answer")
    let done = Wakeup()
    let check = Task {
      defer { done.signal() }
      do {
        try await need.check()
        failure.withLock { $0 = nil }
      } catch {
        failure.withLock { $0 = (error as? RPCError)?.message ?? "\(error)" }
      }
    }
    defer { check.cancel() }
    await done.wait(atMost: Self.timeout, on: workers.clock)
    return failure.withLock { $0 }.map { "\(need.name): \($0)" }
  }

  /// The daemon's report on its own health: the problem that the last checks have found, and the
  /// open alarms.
  public var verdict: NodeVerdict {
    let findings = lastFindings.withLock { $0 }
    let ofMasters = mastersProblem.withLock { $0 }
    let problems = [
      findings.problem, ofMasters,
      DaemonStatusReply(workers).stuckWorker.map { "its job '\($0.name)': \($0.problem)" } ?? "",
    ]
    let open = audit.alarms.open
    var verdict = NodeVerdict(
      problem: problems.first { !$0.isEmpty } ?? "", alarms: open.map(\.action),
      hasLoss: open.contains(where: \.isLoss), unsafeFiles: unsafeFiles)
    verdict.stillServes = findings.stillServes && ofMasters.isEmpty
    verdict.mirrors = describeMirrors.withLock { $0() }
    return verdict
  }
}
