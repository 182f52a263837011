import Base
import Transport

/// A connection to another DICOM node. One task uses it at a time, and ends it with ``abort()``.
///
/// Every wait has a timeout. Input and output each hold about 256 KiB at most: beyond that, reading
/// pauses and the sender waits.
package final class Association: TransportOwner, @unchecked Sendable {
  private enum Goal { case connection, indication, room }

  private struct Waiter {
    let goal: Goal
    var timer: TimerID
    let continuation: CheckedContinuation<UpperLayer.Indication?, any Error>
  }

  private enum Link: Equatable {
    case connecting
    case open
    /// Input that has arrived can still be read.
    case lost(AssociationError)
  }

  private let loop: EventLoop
  let timeout: Duration
  // The properties below are confined to the loop.
  private let transport: ByteTransport
  private var machine = UpperLayer()
  private var link = Link.connecting
  private var waiter: Waiter?

  /// Creates an association on a transport, and starts the transport. Call it only on the thread of
  /// the transport's event loop. `timeout` is the default limit of each wait for the peer.
  package init(_ transport: ByteTransport, timeout: Duration) {
    self.transport = transport
    self.timeout = timeout
    loop = transport.loop
    transport.owner = self
    transport.start()
  }

  /// Whether the peer has shown a TLS certificate for this host name.
  package func peerHasName(_ name: String) async -> Bool {
    await withCheckedContinuation { continuation in
      loop.execute { [self] in continuation.resume(returning: transport.peerHasName(name)) }
    }
  }

  /// Ends the association if it is still open. Any thread may call it.
  package func abort() {
    loop.execute { [self] in perform(.abort(.cancelled)) }
  }

  /// Aborts the association and closes its socket at once, without waiting for the peer.
  package func drop() {
    abort()
    loop.execute { [self] in transport.close() }
  }

  func connected() async throws { _ = try await wait(for: .connection) }

  func submit(_ event: UpperLayer.Event) async throws {
    _ = try await wait(for: .room, after: event)
  }

  /// Whether this SOP class with this transfer syntax was accepted for the association.
  package func accepts(_ syntax: Syntax) async -> Bool {
    await withCheckedContinuation { continuation in
      loop.execute { [self] in continuation.resume(returning: machine.accepts(syntax)) }
    }
  }

  /// Whether a message has begun to arrive, or the association has ended.
  package var hasInput: Bool {
    get async {
      await withCheckedContinuation { continuation in
        loop.execute { [self] in
          continuation.resume(returning: link != .open || !machine.isBetweenMessages)
        }
      }
    }
  }

  func next(within limit: Duration? = nil, releasesIfIdle: Bool = false) async throws
    -> UpperLayer.Indication?
  {
    try await wait(for: .indication, within: limit, releasesIfIdle: releasesIfIdle)
  }

  private func wait(
    for goal: Goal, after event: UpperLayer.Event? = nil, within limit: Duration? = nil,
    releasesIfIdle: Bool = false
  ) async throws -> UpperLayer.Indication? {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        loop.execute { [self] in
          precondition(waiter == nil, "two tasks use one association")
          let deadline = loop.nowNanoseconds() + (limit ?? timeout).wholeNanoseconds
          let timer = loop.schedule(atNanoseconds: deadline) {
            self.timeOut(releasing: releasesIfIdle)
          }
          waiter = Waiter(goal: goal, timer: timer, continuation: continuation)
          if let event { perform(event) }
          advance()
        }
      }
    } onCancel: {
      abort()
    }
  }

  private func timeOut(releasing: Bool) {
    guard releasing, machine.isBetweenMessages else { return perform(.abort(.timeout)) }
    let deadline = loop.nowNanoseconds() + min(timeout, .seconds(5)).wholeNanoseconds
    waiter?.timer = loop.schedule(atNanoseconds: deadline) { self.timeOut(releasing: false) }
    perform(.release)
  }

  private func advance() {
    switch waiter?.goal {
    case .indication: perform(.next)
    case .connection, .room:
      if link == .open, transport.pendingBytes < PDU.maximumBytes { resume(.success(nil)) }
    case nil: break
    }
    if case .lost(let error) = link, waiter != nil { perform(.abort(error)) }
    transport.pauseReading(machine.isFull)
  }

  private func perform(_ event: UpperLayer.Event) {
    for action in machine.step(event) {
      switch action {
      case .write(let unit):
        guard link == .open else { continue }
        // In one buffer, many small units leave with one system call.
        unit.encode { part in
          part.withUnsafeBytes {
            if !$0.isEmpty { transport.reserve($0.count).copyMemory(from: $0) }
          }
        }
      case .deliver(let indication): resume(.success(indication))
      case .close(let error):
        link = .lost(error)
        if transport.owner != nil {
          transport.pauseReading(false)
          transport.closeAfterFlush()
        }
        resume(.failure(error))
      }
    }
  }

  private func resume(_ result: Result<UpperLayer.Indication?, any Error>) {
    guard let waiter = waiter.take() else { return }
    loop.cancel(waiter.timer)
    waiter.continuation.resume(with: result)
  }

  // MARK: TransportOwner

  package var transportWantsFilling: Bool { false }
  package func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int) {}

  package func transportHasRoom() {
    // Sending makes the kernel delay its acknowledgements again.
    transport.acknowledgeNow()
    advance()
  }

  package func transportIsReady(_ peerURI: String?) {
    link = .open
    advance()
  }

  package func transportReceived(_ bytes: UnsafeRawBufferPointer) {
    transport.acknowledgeNow()
    machine.receive(bytes)
    advance()
  }

  package func transportClosed(_ error: TransportError) {
    link = .lost(.transport(error.message))
    advance()
  }
}
