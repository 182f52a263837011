import Base
import Foundation
import Logging
import RPC
import SegmentStore
import TestScheduling
import TestSupport
import Testing

@testable import DaemonSupport

/// A datagram socket like that of systemd.
private final class NotifySocket: @unchecked Sendable {
  private let descriptor: Int32

  /// "@name" binds an abstract name.
  init(_ name: String) throws {
    descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    var bytes = Array(name.utf8)
    let isAbstract = bytes[0] == UInt8(ascii: "@")
    if isAbstract { bytes[0] = 0 }
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
    let length = socklen_t(2 + bytes.count + (isAbstract ? 0 : 1))
    let bound = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(descriptor, $0, length) }
    }
    try #require(bound == 0, "bind: \(errno)")
    // Fail instead of waiting for ever.
    var limit = timeval(tv_sec: 240, tv_usec: 0)
    setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
  }

  deinit { close(descriptor) }

  func receive() -> String? {
    var buffer = [UInt8](repeating: 0, count: 4096)
    var count: Int
    // With a time limit, signals interrupt the call despite SA_RESTART.
    repeat { count = recv(descriptor, &buffer, buffer.count, 0) } while count < 0 && errno == EINTR
    return count < 0 ? nil : String(decoding: buffer[..<count], as: UTF8.self)
  }

  /// Collects the states up to STOPPING=1, and calls `react` with them after each one. It blocks a
  /// thread of its own, because the daemon needs those of the shared pool.
  func listen(_ react: @escaping @Sendable ([String]) -> Void) async throws -> [String] {
    let wait = Wait(for: "the notification STOPPING=1")
    defer { wait.end() }
    return await blocking { [self] in
      var states: [String] = []
      while states.last != "STOPPING=1", let state = receive() {
        // A repeated heartbeat must not send another signal, which the next test would get.
        guard states.last != state else { continue }
        states.append(state)
        react(states)
      }
      return states
    }
  }
}

private struct QuietDaemon: RunningDaemon {
  let stopped: Locked<Duration?>
  var reloading: @Sendable () throws -> Void = {}
  func reload() async throws { try reloading() }
  func shutdown(grace: Duration) async { stopped.withLock { $0 = grace } }
}

/// Gets more signals while it drains.
private struct ImpatientlyStoppedDaemon: RunningDaemon {
  let log: CapturedLog
  func reload() async throws {}
  func shutdown(grace: Duration) async {
    // Signals are passed on in their order, so the last one proves that the others have arrived.
    let hasArrived = Locked(false)
    Signals.receive([SIGWINCH], evenIfIgnored: true) { _ in hasArrived.withLock { $0 = true } }
    await blocking {
      var none = sigset_t()
      var blocked = sigset_t()
      pthread_sigmask(SIG_SETMASK, &none, &blocked)
      for signal in [SIGTERM, SIGINT, SIGWINCH] { raise(signal) }
      pthread_sigmask(SIG_SETMASK, &blocked, nil)
    }
    await eventually("the last signal") { hasArrived.withLock { $0 } }
    log.logger.info("has drained")
  }
}

private struct StartFailure: Error {}

@Suite(.calls, .serialized) struct ServiceManagerTests {
  private let log = CapturedLog()

  private func manager(_ variables: [String: String]) -> ServiceManager {
    ServiceManager { variables[$0] }
  }

  private func run(
    _ variables: [String: String] = [:], keysAreLocked: Bool = true,
    start: @escaping @Sendable (DaemonContext) async throws -> any RunningDaemon
  ) async -> Base.ExitStatus {
    await DaemonRunner.run(
      logger: log.logger, manager: manager(variables), shutdownGraceSeconds: 1,
      keysAreLocked: keysAreLocked, start: start)
  }

  @Test func notificationsReachAPathAndAnAbstractName() throws {
    let folder = try TemporaryDirectory()
    for name in [folder.path("notify"), "@sfmedir-test-\(getpid())"] {
      let socket = try NotifySocket(name)
      let manager = manager(["NOTIFY_SOCKET": name])
      #expect(manager.notify("READY=1"))
      #expect(socket.receive() == "READY=1")
      manager.status("two\nlines")
      #expect(socket.receive() == "STATUS=two lines")
    }
  }

  @Test func aListenerThatReadsNothingDoesNotBlockTheDaemon() async throws {
    let folder = try TemporaryDirectory()
    let socket = try NotifySocket(folder.path("notify"))
    let sender = manager(["NOTIFY_SOCKET": folder.path("notify")])
    await blocking { while sender.notify("WATCHDOG=1") {} }
    #expect(socket.receive() == "WATCHDOG=1")
  }

  @Test func withoutAListenerNotificationsFail() throws {
    let folder = try TemporaryDirectory()
    #expect(!manager([:]).notify("READY=1"))
    #expect(!manager(["NOTIFY_SOCKET": "relative"]).notify("READY=1"))
    #expect(!manager(["NOTIFY_SOCKET": folder.path("absent")]).notify("READY=1"))
    let long = "/" + String(repeating: "x", count: 200)
    #expect(!manager(["NOTIFY_SOCKET": long]).notify("READY=1"))
  }

  @Test func theWatchdogIsForThisProcess() {
    #expect(manager([:]).watchdogMicroseconds == nil)
    #expect(manager(["WATCHDOG_USEC": "3000"]).watchdogMicroseconds == 3000)
    #expect(
      manager(["WATCHDOG_USEC": "3000", "WATCHDOG_PID": "\(getpid())"]).watchdogMicroseconds == 3000
    )
    #expect(
      manager(["WATCHDOG_USEC": "3000", "WATCHDOG_PID": "1"]).watchdogMicroseconds == nil)
    #expect(manager(["WATCHDOG_USEC": "soon"]).watchdogMicroseconds == nil)
  }

  @Test func systemdHearsReadyWatchdogAndStopping() async throws {
    let folder = try TemporaryDirectory()
    let name = folder.path("notify")
    let socket = try NotifySocket(name)
    let stopped = Locked<Duration?>(nil)
    async let states = socket.listen { if $0.count == 2 { kill(getpid(), SIGTERM) } }
    let status = await run(["NOTIFY_SOCKET": name, "WATCHDOG_USEC": "30000"]) { context in
      context.logger.info("starting")
      return QuietDaemon(stopped: stopped)
    }
    #expect(status == .success)
    #expect(stopped.withLock { $0 } == Duration.seconds(1))
    let seen = try await states
    #expect(seen == ["READY=1", "WATCHDOG=1", "STOPPING=1"])
    #expect(log.contains("notice ready"))
    #expect(log.contains("notice stopped"))
  }

  @Test func aDaemonSurvivesAFailedReload() async throws {
    let folder = try TemporaryDirectory()
    let name = folder.path("notify")
    let socket = try NotifySocket(name)
    let reloads = Locked(0)
    let daemon = QuietDaemon(stopped: Locked(nil)) {
      let count = reloads.withLock { count in
        count += 1
        return count
      }
      if count == 2 { throw RPCError(.unauthenticated, "no such key") }
    }
    // Each notification triggers the next SIGHUP.
    async let states = socket.listen { states in
      switch states.count {
      case 1, 3: kill(getpid(), SIGHUP)
      case 6: kill(getpid(), SIGTERM)
      default: break
      }
    }
    let status = await run(["NOTIFY_SOCKET": name]) { _ in daemon }
    #expect(status == .success)
    let seen = try await states
    try #require(seen.count == 7, "\(seen)")
    #expect(seen[0] == "READY=1")
    for reload in [seen[1], seen[3]] {
      let parts = reload.split(separator: "\n").map(String.init)
      #expect(parts.first == "RELOADING=1")
      let stamp = parts.last.flatMap { UInt64($0.dropFirst("MONOTONIC_USEC=".count)) } ?? 0
      #expect((1...SystemClock().monotonicNanoseconds() / 1000).contains(stamp), "\(parts)")
    }
    #expect(seen[2] == "READY=1\nSTATUS=reloaded")
    #expect(seen[4] == "READY=1")
    #expect(seen[5] == "STATUS=the last reload failed: UNAUTHENTICATED: no such key")
    #expect(seen[6] == "STOPPING=1")
    #expect(log.lines.filter { $0 == "notice reloaded" }.count == 1)
    #expect(log.contains("error reload failed; the old certificates stay in use"))
  }

  @Test func aHangUpDuringTheStartReloadsAfterIt() async throws {
    let daemon = QuietDaemon(stopped: Locked(nil)) { kill(getpid(), SIGTERM) }
    let status = await run { _ in
      kill(getpid(), SIGHUP)
      return daemon
    }
    #expect(status == .success)
    let order = log.lines.filter { $0 == "notice ready" || $0.hasPrefix("notice reload") }
    #expect(order == ["notice ready", "notice reloading", "notice reloaded"])
  }

  @Test func anErrorOfTheStartDeterminesTheExitStatus() async {
    let errors: [(any Error, Int32)] = [
      (ConfigurationError.missing(path: "c", key: "k"), 78),
      (RPCError(.unauthenticated, "who?"), 77), (RPCError(.permissionDenied, "no"), 77),
      (RPCError(.unavailable, "gone"), 69), (RPCError(.deadlineExceeded, "late"), 69),
      (RPCError(.dataLoss, "rot"), 74), (RPCError(.internalError, "bug"), 70),
      (SegmentStoreError.identityLost(directory: "d"), 74),
      (SegmentStoreError.alreadyOpen(directory: "d"), 69),
      (DiskError(operation: .open, path: "p", code: EACCES), 74), (StartFailure(), 70),
    ]
    for (error, expected) in errors {
      #expect(Base.ExitStatus.of(error).rawValue == expected, "\(error)")
    }
    let status = await run { _ in throw RPCError(.unavailable, "no key control entity") }
    #expect(status == .unavailable)
    #expect(log.contains("no key control entity"))
    #expect(!log.contains("notice ready"))
  }

  /// This must work before and after the start has returned.
  @Test(arguments: [true, false]) func aDaemonThatFailsShutsDown(_ failsAtStart: Bool) async {
    let stopped = Locked<Duration?>(nil)
    let status = await run { context in
      let halt = { @Sendable in
        context.fail(RPCError(.dataLoss, "the log cannot be written"))
        context.fail(StartFailure())
      }
      if failsAtStart { halt() } else { Task { halt() } }
      return QuietDaemon(stopped: stopped)
    }
    #expect(status == .inputOutput)
    #expect(stopped.withLock { $0 } == Duration.seconds(1))
    #expect(log.contains("critical stopped by an error"))
    #expect(log.contains("the log cannot be written"))
    #expect(!log.contains("notice stopped"))
  }

  @Test func aSecondSignalDoesNotInterruptTheShutdown() async {
    let status = await run { _ in
      kill(getpid(), SIGTERM)
      return ImpatientlyStoppedDaemon(log: log)
    }
    #expect(status == .success)
    #expect(log.lines.suffix(2) == ["info has drained", "notice stopped"])
  }

  @Test(arguments: [true, false]) func unlockedKeysAreReportedOnce(_ areLocked: Bool) async {
    _ = await run(keysAreLocked: areLocked) { _ in throw StartFailure() }
    let reports = log.lines.filter { $0.hasPrefix("warning cannot lock keys in memory") }
    #expect(reports.count == (areLocked ? 0 : 1))
  }

  @Test func aSignalCancelsTheStart() async {
    let status = await run { _ in
      kill(getpid(), SIGTERM)
      try await Task.sleep(for: .seconds(3600))
      throw StartFailure()
    }
    #expect(status == .success)
    #expect(!log.contains("notice ready"))
  }
}
