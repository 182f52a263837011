import Base
import Glibc
import Logging
import Monitoring
import RPC

/// What a daemon gets at its start: a logger, event loops, a group for its background jobs, and a
/// way to shut itself down.
public struct DaemonContext: Sendable {
  public let logger: Logger
  public let group: EventLoopGroup
  /// The event loop of the light workers, and of the calls to the key control entity.
  let lightGroup = EventLoopGroup(count: 1)
  /// The daemon's background jobs. They also provide the daemon's clock.
  public let workers: Workers
  let stop = StopRequest()
  let process = ProcessMetrics()

  public init(logger: Logger, group: EventLoopGroup, clock: any Clock = Runtime.clock) {
    self.logger = logger
    self.group = group
    workers = Workers(clock: clock, logger: logger, lightExecutor: lightGroup.loops[0])
  }

  /// Shuts the daemon down because of an error. The first error determines the exit status.
  public func fail(_ error: any Error) { stop.make(because: error) }

  /// Waits until the daemon is asked to stop. Returns the error that has caused the request, or nil
  /// if a signal has.
  package func failure() async -> (any Error)? {
    await stop.wait()
    return stop.error
  }
}

/// A daemon that has started.
protocol RunningDaemon: Sendable {
  /// Reads certificates again. After an error the old ones stay in use.
  func reload() async throws
  func shutdown(grace: Duration) async
}

extension ExitStatus {
  /// Returns the exit status for an error that ends a program.
  public static func of(_ error: any Error) -> ExitStatus {
    switch error {
    case is TLSError: .notPermitted
    case let error as any ExitStatusConvertible: error.exitStatus
    default:
      switch RPCError(answering: error).code {
      case .permissionDenied, .unauthenticated: .notPermitted
      case .unavailable, .deadlineExceeded, .resourceExhausted: .unavailable
      case .invalidArgument, .notFound, .alreadyExists, .failedPrecondition, .outOfRange:
        .configuration
      case .dataLoss: .inputOutput
      default: .internalError
      }
    }
  }
}

/// Runs a daemon from start to shutdown, with logging, signals and the service manager.
enum DaemonRunner {
  static func run(
    name: String, configuration: CommonConfiguration,
    start: @escaping @Sendable (DaemonContext) async throws -> any RunningDaemon
  ) async -> ExitStatus {
    let logger = Logger(label: name) { _ in LineLogHandler(logLevel: configuration.logLevel) }
    return await run(
      logger: logger, manager: ServiceManager(),
      shutdownGraceSeconds: configuration.shutdownGraceSeconds, start: start)
  }

  /// Runs until SIGTERM, SIGINT or an error, and returns the exit status.
  ///
  /// SIGHUP makes the daemon reload its certificates. Other changes of the configuration need a
  /// restart. A SIGHUP during the start takes effect after it. SIGTERM and SIGINT cancel the start.
  /// Signals during the shutdown are ignored.
  static func run(
    logger: Logger, manager: ServiceManager, shutdownGraceSeconds: Int,
    keysAreLocked: Bool = SecretBytes.areLocked,
    start: @escaping @Sendable (DaemonContext) async throws -> any RunningDaemon
  ) async -> ExitStatus {
    let context = DaemonContext(logger: logger, group: EventLoopGroup())
    let stop = context.stop
    Signals.receive([SIGTERM, SIGINT], evenIfIgnored: true) { _ in stop.make() }
    // All SIGHUPs during a reload cause one more reload.
    let (hangUps, hangUp) = AsyncStream.makeStream(
      of: Void.self, bufferingPolicy: .bufferingNewest(1))
    Signals.receive([SIGHUP], evenIfIgnored: true) { _ in hangUp.yield() }
    signal(SIGPIPE, SIG_IGN)
    // Only the daemon's user may access the files that it writes.
    umask(0o077)
    if !keysAreLocked {
      logger.warning(
        "cannot lock keys in memory, so they may be swapped to disk: allow 1 MiB of locked memory")
    }
    let life = DaemonLife(
      context: context, manager: manager, hangUps: hangUps,
      grace: .seconds(shutdownGraceSeconds))
    do {
      try await withTaskCancellationHandler {
        try await life.run(start)
      } onCancel: {
        stop.make()
      }
      logger.notice("stopped")
      return .success
    } catch {
      manager.status("\(error)")
      logger.critical("stopped by an error", metadata: ["reason": "\(error)"])
      return .of(error)
    }
  }
}

/// One run of a daemon.
private struct DaemonLife: Sendable {
  let context: DaemonContext
  let manager: ServiceManager
  let hangUps: AsyncStream<Void>
  let grace: Duration

  func run(
    _ start: @escaping @Sendable (DaemonContext) async throws -> any RunningDaemon
  ) async throws {
    let context = context
    let stop = context.stop
    // A start and a reload read files between their calls.
    let queue = BlockingQueue.forProgram()
    let starting = Task { try await queue.host { try await start(context) } }
    stop.whenMade { starting.cancel() }
    let daemon: any RunningDaemon
    do {
      daemon = try await starting.value
    } catch {
      // A signal during the start is not an error.
      guard stop.isMade else { throw error }
      if let reason = stop.error { throw reason }
      return
    }
    manager.notify("READY=1")
    context.logger.notice("ready")
    let watchdog = startWatchdog()
    let reloading = Task { await queue.host { await reloadAtEachHangUp(daemon) } }
    await stop.wait()
    reloading.cancel()
    // Wait for a reload in progress, because its READY=1 must not follow STOPPING=1.
    await reloading.value
    manager.notify("STOPPING=1")
    context.logger.notice("stopping", metadata: ["grace_ms": "\(grace.wholeMilliseconds)"])
    await daemon.shutdown(grace: grace)
    await watchdog.stop()
    if let reason = stop.error { throw reason }
  }

  private func reloadAtEachHangUp(_ daemon: any RunningDaemon) async {
    for await _ in hangUps {
      if Task.isCancelled { return }
      context.logger.notice("reloading")
      // systemd's "notify-reload" waits for RELOADING=1 and READY=1, even if the reload fails.
      manager.notify(
        "RELOADING=1\nMONOTONIC_USEC=\(Runtime.clock.monotonicNanoseconds() / 1000)")
      do {
        try await daemon.reload()
        context.logger.notice("reloaded")
        manager.notify("READY=1\nSTATUS=reloaded")
      } catch {
        context.logger.error(
          "reload failed; the old certificates stay in use", metadata: ["reason": "\(error)"])
        manager.notify("READY=1")
        manager.status("the last reload failed: \(error)")
      }
    }
  }

  /// Sends heartbeats to systemd while all event loops run.
  private func startWatchdog() -> Workers {
    let workers = context.workers.group()
    guard let microseconds = manager.watchdogMicroseconds else { return workers }
    // Send three heartbeats in each interval, so that systemd tolerates a late one.
    workers.start(Worker("watchdog", every: .microseconds(Int64(clamping: microseconds / 3)))) {
      for loop in context.group.loops {
        await withCheckedContinuation { (done: CheckedContinuation<Void, Never>) in
          loop.execute { done.resume() }
        }
      }
      manager.notify("WATCHDOG=1")
      return .idle
    }
    return workers
  }
}
