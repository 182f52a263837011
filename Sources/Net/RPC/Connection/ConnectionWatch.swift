import Base

/// Timers of a connection: keepalive, deadlines, slow readers and senders, and its age.
struct ConnectionWatch {
  var receivedSinceLook = false
  var pingIsOut = false
  fileprivate var keepaliveTimer: TimerID?
  fileprivate var ageTimer: TimerID?
  fileprivate var certificateTimer: TimerID?
  fileprivate var checkTimer: TimerID?
  fileprivate var checkNanoseconds = UInt64.max
  private var pingAllowance = Self.pingBurst
  private var pingNanoseconds: UInt64 = 0

  /// How many pings a peer may send at once, and the time after which it may send another one.
  static let pingBurst: UInt64 = 32
  static let pingEarnNanoseconds: UInt64 = 500_000_000
  /// How long calls may continue after their caller's certificate has expired.
  static let expiryGraceMilliseconds: UInt64 = 300_000

  /// Allows one more ping, because a peer that receives data may ping more often.
  mutating func dataWasSent() { pingAllowance = min(Self.pingBurst, pingAllowance + 1) }

  /// Whether the peer may send another ping. The limit bounds the work of answering.
  mutating func allowsPing(at now: UInt64) -> Bool {
    if pingNanoseconds == 0 { pingNanoseconds = now }
    let earned = (now - min(now, pingNanoseconds)) / Self.pingEarnNanoseconds
    pingAllowance = min(Self.pingBurst, pingAllowance + min(earned, Self.pingBurst))
    // The remaining time counts towards the next ping.
    pingNanoseconds += earned * Self.pingEarnNanoseconds
    guard pingAllowance > 0 else { return false }
    pingAllowance -= 1
    return true
  }
}

extension Connection {
  /// Starts the timers of the connection, when both sides have sent hello.
  func startWatching() {
    scheduleKeepalive()
    if let end = transport.peerKey?.expiresAtMilliseconds {
      watchCertificate(until: side == .server ? end : .max)
    }
    var oldest = limits.maximumAgeMilliseconds
    var grace = limits.ageGraceMilliseconds
    if peer == nil {
      oldest = min(oldest == 0 ? .max : oldest, limits.anonymousAgeMilliseconds)
      grace = min(grace, limits.anonymousAgeMilliseconds)
    }
    guard side == .server, oldest > 0 else { return }
    // Jitter, so that clients that connected together do not all reconnect together.
    let age = Double(oldest) * loop.jitter(in: 0.9...1.1)
    watch.ageTimer = loop.schedule(afterMilliseconds: UInt64(age)) { [weak self] in
      self?.endOfAge(grace)
    }
  }

  func stopWatching() {
    loop.cancel(watch.keepaliveTimer)
    loop.cancel(watch.ageTimer)
    loop.cancel(watch.certificateTimer)
    loop.cancel(watch.checkTimer)
  }

  private func endOfAge(_ grace: UInt64) {
    guard !isClosed else { return }
    drain("this connection has reached its age")
    watch.ageTimer = loop.schedule(afterMilliseconds: grace) { [weak self] in
      self?.close(
        RPCError(.drained, "the connection exceeded its age"))
    }
  }

  /// Closes the connection when the peer's key is revoked, and drains it when its certificate
  /// expires. The peer then connects again with its renewed one.
  private func watchCertificate(until end: UInt64) {
    // All connections look at the same time, and so share one wake-up.
    let period: UInt64 = 2_000_000_000
    let next = (loop.nowNanoseconds() / period + 1) * period
    watch.certificateTimer = loop.schedule(atNanoseconds: next) { [weak self] in
      guard let self, !isClosed else { return }
      if let refusal = refusalOfKey { return closeWithGoAway(refusal) }
      guard Runtime.clock.wallMilliseconds() >= end else { return watchCertificate(until: end) }
      watchCertificate(until: .max)
      loop.cancel(watch.ageTimer)
      endOfAge(min(limits.ageGraceMilliseconds, ConnectionWatch.expiryGraceMilliseconds))
    }
  }

  private func scheduleKeepalive() {
    let delay =
      watch.pingIsOut ? limits.keepaliveTimeoutMilliseconds : limits.keepaliveMilliseconds
    watch.keepaliveTimer = loop.schedule(afterMilliseconds: delay) { [weak self] in
      guard let self, !isClosed else { return }
      if watch.receivedSinceLook {
        watch.pingIsOut = false
      } else if watch.pingIsOut {
        close(RPCError(.silent, "the peer does not answer"))
        return
      } else {
        watch.pingIsOut = true
        sendPing()
      }
      watch.receivedSinceLook = false
      scheduleKeepalive()
    }
  }

  func sendPing() { withUnsafeBytes(of: UInt64(0)) { send(.ping, stream: 0, $0) } }

  // MARK: deadlines

  func setDeadline(of stream: Stream, _ nanoseconds: UInt64) {
    stream.deadlineNanoseconds = nanoseconds
    check(at: nanoseconds)
  }

  /// Starts the time limit for a slow reader, when a part begins to wait for it.
  func noteBlocked(_ stream: Stream) {
    guard side == .server else { return }
    let now = loop.nowNanoseconds()
    stream.blockedSinceNanoseconds = now
    check(at: now + limits.slowReaderMilliseconds * 1_000_000)
  }

  /// Starts the time limit for a slow sender, when a handler waits for announced bytes.
  func noteAwaiting(_ stream: Stream) {
    guard side == .server else { return }
    check(at: stream.moreIsDueNanoseconds(limits))
  }

  /// Schedules a check of all calls. One timer serves them all: most calls end long before their
  /// deadlines and cost no timer.
  private func check(at nanoseconds: UInt64) {
    guard nanoseconds < watch.checkNanoseconds else { return }
    loop.cancel(watch.checkTimer)
    watch.checkNanoseconds = nanoseconds
    watch.checkTimer = loop.schedule(atNanoseconds: nanoseconds) { [weak self] in
      self?.checkStreams()
    }
  }

  private func checkStreams() {
    watch.checkNanoseconds = .max
    watch.checkTimer = nil
    let now = loop.nowNanoseconds()
    let timeoutNanoseconds = limits.slowReaderMilliseconds * 1_000_000
    var next = UInt64.max
    for stream in streams.all where !stream.isFinished {
      let blockedUntil =
        stream.blockedSinceNanoseconds == .max
        ? .max : stream.blockedSinceNanoseconds + timeoutNanoseconds
      if stream.deadlineNanoseconds <= now {
        timedOut(stream)
      } else if blockedUntil <= now {
        // Unread data holds memory here, and credit of a connection that other calls share.
        endFromServer(
          stream, RPCError(.slowReader, "the reader does not read"))
      } else {
        // If other calls hold the connection's credit, the sender cannot send.
        let moreIsDue =
          side == .client
          ? .max
          : receiveCredit < limits.maximumFrameBytes
            ? now + limits.slowSenderMilliseconds * 1_000_000
            : stream.moreIsDueNanoseconds(limits)
        if moreIsDue <= now {
          endFromServer(
            stream,
            RPCError(.slowSender, "the announced bytes arrive too slowly"))
        } else {
          next = min(next, stream.deadlineNanoseconds, blockedUntil, moreIsDue)
        }
      }
    }
    if next < .max { check(at: next) }
  }

  private func timedOut(_ stream: Stream) {
    let error = RPCError(.deadlineExceeded, "the deadline passed")
    if side == .client { cancelStream(stream, error) } else { endFromServer(stream, error) }
  }
}
