import Base
import Messages

/// One message or one piece of raw bytes.
enum Inbound {
  case message([UInt8])
  case bulk([UInt8])

  var charge: Int {
    switch self {
    case .message(let bytes), .bulk(let bytes): bytes.count + ConnectionLimits.frameCharge
    }
  }
}

/// Receives the parts of a call on the loop's thread, without waiting tasks.
protocol StreamReceiver: AnyObject {
  /// Receives a message, whose bytes are valid during the call; `ends` if nothing follows.
  func receive(message: UnsafeRawBufferPointer, ends: Bool, of stream: Stream)
  func receiveBulk(of stream: Stream)
  /// The request ended without another part.
  func receiveEnd(of stream: Stream)
  /// The call ended; nil is success.
  func finished(_ error: RPCError?)
}

/// One call on one connection. Confined to its loop, except the async methods.
final class Stream: @unchecked Sendable {
  struct Outgoing {
    var type: FrameType
    var bytes: [UInt8]
    var sentBytes = 0
    var ends: Bool
    var done: UnsafeContinuation<RPCError?, Never>?

    /// Bytes whose sender does not wait, so back-pressure does not bound them.
    var unawaitedBytes: Int { done == nil ? bytes.count : 0 }
  }

  enum Finish {
    case open
    /// The call ended; nil is success.
    case finished(RPCError?)
  }

  typealias Waiter = UnsafeContinuation<Result<Inbound?, RPCError>, Never>
  typealias CollectWaiter = UnsafeContinuation<RPCError?, Never>

  /// What the reader of the call waits for.
  private enum Reading {
    case nothing
    case part(Waiter)
    /// Announced bytes, which go into the collector.
    case bulk(BulkCollector, CollectWaiter)
  }

  let id: UInt32
  let loop: EventLoop
  /// The connection holds the stream until the call is over.
  let connection: Connection

  /// Receives the parts; nil if they wait in the inbox.
  var receiver: (any StreamReceiver)?
  private var inbox: [Inbound] = []
  private var inboxStart = 0
  private(set) var inboundEnded = false
  private var reading = Reading.nothing
  private(set) var finish = Finish.open
  private(set) var outgoing: [Outgoing] = []
  private(set) var localEnded = false
  var sendCredit: Int
  private var receiveCredit: Int
  private var unreturnedCredit = 0
  /// The charge of messages that the receiver holds until the request ends.
  private var heldCharge = 0
  private let windowBytes: Int
  /// The deadline of the call on the loop's clock; `.max` if there is none.
  var deadlineNanoseconds = UInt64.max
  /// Since when the first part of ``outgoing`` waits for its reader; `.max` if none waits.
  var blockedSinceNanoseconds = UInt64.max
  private var announced = AnnouncedBytes()
  /// Whether the connection has the stream in its queue of senders.
  var isInTurn = false
  /// Called once if anything but an answer of this side ends the call.
  var onAbort: ((RPCError) -> Void)?
  /// On a server, the record of the call.
  var served: ServedCall?
  private(set) var receivedBytes = 0
  var sentBytes = 0
  /// Server: the tasks that wait for the caller's pongs, in the order of their pings.
  private var pings: [(done: UnsafeContinuation<Bool, Never>, timer: TimerID)] = []

  init(id: UInt32, connection: Connection, sendCredit: Int, windowBytes: Int) {
    self.id = id
    self.loop = connection.loop
    self.connection = connection
    self.sendCredit = sendCredit
    self.windowBytes = windowBytes
    self.receiveCredit = windowBytes
  }

  var isFinished: Bool {
    if case .finished = finish { true } else { false }
  }

  /// Memory for announced bytes, while a reader waits for them.
  var collector: BulkCollector? {
    if case .bulk(let collector, _) = reading { collector } else { nil }
  }

  private var isBeingRead: Bool {
    if case .nothing = reading { false } else { true }
  }

  // MARK: from the connection, loop thread

  /// Receives a part of the call, which the connection has charged to its credit already.
  func accept(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    guard !inboundEnded else {
      throw ProtocolViolation("data after the end of stream \(id)")
    }
    let charge = header.payloadBytes + ConnectionLimits.frameCharge
    receiveCredit -= charge
    guard receiveCredit >= 0 else {
      throw ProtocolViolation("stream \(id) overran its window by \(-receiveCredit) bytes")
    }
    receivedBytes += header.payloadBytes
    inboundEnded = header.ends
    if let receiver {
      if header.type == .message && !header.ends {
        heldCharge += charge
        connection.load.unreadBytes(charge)
      } else {
        releaseHeld()
        returnCredit(charge)
      }
      // Returning credit to a peer that does not read can close the connection.
      guard !isFinished else { return }
      if header.type == .message {
        try payload.withBytes { (bytes) throws(ProtocolViolation) in
          receiver.receive(message: bytes, ends: header.ends, of: self)
        }
      } else {
        receiver.receiveBulk(of: self)
      }
      return
    }
    if let collector, header.type == .bulk {
      collect(payload, into: collector, charge)
      return
    }
    let part: Inbound = header.type == .message ? .message(payload.array) : .bulk(payload.array)
    switch reading {
    case .part(let waiting):
      reading = .nothing
      announced.endWaiting(at: loop)
      returnCredit(charge)
      loop.resume(waiting, returning: .success(part))
    case .bulk:
      returnCredit(charge)
      endCollecting(RPCError(.invalidArgument, "received a message instead of bytes"))
    case .nothing:
      inbox.append(part)
      connection.load.unreadBytes(charge)
    }
  }

  /// Receives an end of the request that has no part.
  func acceptEnd() throws(ProtocolViolation) {
    guard !inboundEnded else { throw ProtocolViolation("stream \(id) ended twice") }
    inboundEnded = true
    if let receiver {
      releaseHeld()
      guard !isFinished else { return }
      receiver.receiveEnd(of: self)
      return
    }
    switch reading {
    case .nothing: break
    case .part(let waiting):
      reading = .nothing
      announced.endWaiting(at: loop)
      loop.resume(waiting, returning: .success(nil))
    case .bulk: endCollecting(nil)
    }
  }

  /// Resumes `done` with true when the caller answers, or with false when the call ends.
  func ping(_ done: UnsafeContinuation<Bool, Never>) {
    // The handler may hold a place that other callers need.
    let timer = loop.schedule(afterMilliseconds: connection.limits.slowSenderMilliseconds) {
      self.connection.endFromServer(self, RPCError(.slowSender, "the caller answers no ping"))
    }
    pings.append((done, timer))
    withUnsafeBytes(of: UInt64(0)) { connection.send(.ping, stream: id, $0) }
  }

  func endOldestPing(isAnswered: Bool) {
    guard !pings.isEmpty else { return }
    loop.cancel(pings[0].timer)
    loop.resume(pings.removeFirst().done, returning: isAnswered)
  }

  /// Ends the call. Pending sends fail, and a pending receive returns the outcome.
  ///
  /// A client can still read all that the server sent before its trailer, even if that reports a
  /// failure. Unread parts hold credit of the whole connection, so they are dropped after an abort,
  /// and on a server.
  func end(_ error: RPCError?, aborted: Bool) {
    guard !isFinished else { return }
    finish = .finished(error)
    while !pings.isEmpty { endOldestPing(isAnswered: false) }
    releaseHeld()
    if !outgoing.isEmpty {
      let failed = outgoing
      outgoing = []
      for item in failed {
        connection.partIsGone(item)
        if let done = item.done {
          loop.resume(done, returning: error ?? Self.failure(ofUnsent: item.type, item.bytes))
        }
      }
    }
    if aborted || connection.side == .server { dropInbox() }
    switch reading {
    case .nothing: break
    case .part(let waiting):
      reading = .nothing
      loop.resume(waiting, returning: error.map { .failure($0) } ?? .success(nil))
    case .bulk: endCollecting(error)
    }
    let abort = onAbort
    let taker = receiver
    onAbort = nil
    receiver = nil
    taker?.finished(error)
    if aborted, let error { abort?(error) }
  }

  private func releaseHeld() {
    guard heldCharge > 0 else { return }
    let charge = heldCharge
    heldCharge = 0
    connection.load.unreadBytes(-charge)
    returnCredit(charge)
  }

  private func dropInbox() {
    let charge = inbox[inboxStart...].reduce(0) { $0 + $1.charge }
    inbox = []
    inboxStart = 0
    guard charge > 0 else { return }
    connection.load.unreadBytes(-charge)
    connection.returnConnectionCredit(charge)
  }

  private func returnCredit(_ charge: Int) {
    connection.returnConnectionCredit(charge)
    guard !inboundEnded, !isFinished else { return }
    unreturnedCredit += charge
    if unreturnedCredit >= windowBytes / 4 {
      connection.sendWindow(stream: id, unreturnedCredit)
      receiveCredit += unreturnedCredit
      unreturnedCredit = 0
    }
  }

  // MARK: sending, loop thread

  /// Queues a part behind those that wait already.
  func enqueue(
    _ type: FrameType, _ bytes: [UInt8], ends: Bool,
    done: UnsafeContinuation<RPCError?, Never>? = nil
  ) {
    let item = Outgoing(type: type, bytes: bytes, ends: ends, done: done)
    outgoing.append(item)
    connection.partIsQueued(item)
    connection.streamHasOutput(self)
  }

  /// Notes that one frame of bulk was sent.
  func advanceFirst(by count: Int) { outgoing[0].sentBytes += count }

  func removeFirstOutgoing() {
    let item = outgoing.removeFirst()
    connection.partIsGone(item)
    if item.ends { localEnded = true }
    if let done = item.done { loop.resume(done, returning: nil) }
  }

  func endLocally() { localEnded = true }

  /// Returns the result of a send that was still queued when the call succeeded. A server may
  /// answer without waiting for the bare end of the request, so that is no failure.
  private static func failure(ofUnsent type: FrameType, _ bytes: [UInt8]) -> RPCError? {
    type == .bulk && bytes.isEmpty ? nil : RPCError(.cancelled, "the call has ended")
  }

  // MARK: for the call objects, on any thread

  /// Sends a part, and returns when its bytes have been written. This is the back-pressure of a
  /// slow reader.
  func send(_ type: FrameType, _ bytes: [UInt8], ends: Bool) async throws(RPCError) {
    let failure = await withUnsafeContinuation { (done: UnsafeContinuation<RPCError?, Never>) in
      loop.execute { [self] in
        if case .finished(let error) = finish {
          loop.resume(done, returning: error ?? Self.failure(ofUnsent: type, bytes))
        } else if localEnded || outgoing.contains(where: { $0.ends }) {
          loop.resume(done, returning: RPCError(.internalError, "sent after the end of the call"))
        } else if type == .message, let refusal = connection.refusal(ofMessage: bytes.count) {
          loop.resume(done, returning: refusal)
        } else {
          enqueue(type, bytes, ends: ends, done: done)
        }
      }
    }
    loop.handover.take()
    if let failure { throw failure }
  }

  /// The next part; nil at the end of a successful call (client) or of the request (server).
  ///
  /// - Parameter isAnnounced: the peer has announced the part and must send it in time.
  func receive(isAnnounced: Bool = false) async throws(RPCError) -> Inbound? {
    let result = await withUnsafeContinuation { (waiting: Waiter) in
      loop.execute { [self] in receive(waiting, isAnnounced) }
    }
    loop.handover.take()
    return try result.get()
  }

  private func receive(_ waiting: Waiter, _ isAnnounced: Bool) {
    if let part = takeFromInbox() {
      loop.resume(waiting, returning: .success(part))
    } else if case .finished(let error) = finish {
      loop.resume(waiting, returning: error.map { .failure($0) } ?? .success(nil))
    } else if inboundEnded && connection.side == .server {
      loop.resume(waiting, returning: .success(nil))
    } else if isBeingRead {
      loop.resume(waiting, returning: .failure(Self.twoReceives))
    } else {
      reading = .part(waiting)
      if isAnnounced { waitForAnnounced() }
    }
  }

  private func waitForAnnounced() {
    announced.beginWaiting(at: loop)
    connection.noteAwaiting(self)
  }

  /// The time by which more of the announced bytes must have come; `.max` if none are awaited.
  func moreIsDueNanoseconds(_ limits: ConnectionLimits) -> UInt64 {
    announced.dueNanoseconds(received: receivedBytes, limits)
  }

  private static let twoReceives = RPCError(.internalError, "two tasks receive on one call")

  private func takeFromInbox() -> Inbound? {
    guard inboxStart < inbox.count else { return nil }
    let part = inbox[inboxStart]
    inboxStart += 1
    if inboxStart == inbox.count {
      inbox.removeAll(keepingCapacity: true)
      inboxStart = 0
    } else if 2 * inboxStart >= inbox.count {
      // The inbox of a slow reader is never empty, and must not keep what has been read.
      inbox.removeFirst(inboxStart)
      inboxStart = 0
    }
    connection.load.unreadBytes(-part.charge)
    returnCredit(part.charge)
    return part
  }

  /// Cancels the call when its object was released. Unread parts return their credit.
  func abandon(_ error: RPCError) {
    loop.execute { [self] in
      if !isFinished { connection.cancelStream(self, error) }
      if inboxStart < inbox.count { dropInbox() }
    }
  }

  /// Cancels the call and tells the peer.
  func cancel(_ error: RPCError) {
    loop.execute { [self] in
      guard !isFinished else { return }
      connection.cancelStream(self, error)
    }
  }

  // MARK: announced raw bytes

  /// Receives exactly `count` raw bytes, which are decrypted directly into their array.
  ///
  /// - Parameter mayTake: gets the number of bytes that have arrived, and returns how many may be
  ///   taken in all.
  func receiveBulk(
    count: UInt64, maximum: Int, mayTake: (Int) async throws(RPCError) -> Int = { _ in .max }
  ) async throws(RPCError) -> [UInt8] {
    guard count <= UInt64(maximum) else {
      throw RPCError(
        .resourceExhausted, "\(count) bytes announced, at most \(maximum) are accepted")
    }
    guard count > 0 else { return [] }
    let box = CollectorBox(BulkCollector(expected: Int(count)))
    repeat {
      box.collector.pauseBytes = try await mayTake(box.collector.filled)
      try await collect(into: box)
    } while box.collector.remaining > 0
    return box.collector.take()
  }

  private func collect(into box: CollectorBox) async throws(RPCError) {
    let failure = await withUnsafeContinuation { (waiting: CollectWaiter) in
      loop.execute { [self] in
        guard !isBeingRead else {
          loop.resume(waiting, returning: Self.twoReceives)
          return
        }
        reading = .bulk(box.collector, waiting)
        collect(into: box.collector)
      }
    }
    loop.handover.take()
    if let failure { throw failure }
  }

  /// Takes the parts in the inbox, then waits for more.
  private func collect(into target: BulkCollector) {
    while target.remaining > 0, !target.isPaused, let part = takeFromInbox() {
      guard case .bulk(let bytes) = part else {
        endCollecting(RPCError(.invalidArgument, Self.short(target)))
        return
      }
      if target.adopt(bytes) { break }
      guard bytes.withUnsafeBytes({ copy($0, into: target) }) else { return }
    }
    if target.remaining == 0 || target.isPaused {
      endCollecting(nil)
    } else if case .finished(let error) = finish {
      endCollecting(error)
    } else if inboundEnded && connection.side == .server {
      endCollecting(nil)
    } else {
      waitForAnnounced()
    }
  }

  private func collect(_ payload: FramePayload, into target: BulkCollector, _ charge: Int) {
    returnCredit(charge)
    // There are no bytes if they are in the collector already.
    guard (try? payload.withBytes { copy($0, into: target) }) == true else { return }
    if target.remaining == 0 || target.isPaused || inboundEnded { endCollecting(nil) }
  }

  /// Copies bytes into the collector. Returns false, and gives the reader an error, if there are
  /// more than announced.
  private func copy(_ bytes: UnsafeRawBufferPointer, into target: BulkCollector) -> Bool {
    guard bytes.count <= target.remaining else {
      endCollecting(
        RPCError(
          .invalidArgument, "more than the \(target.expected) announced bytes arrived"))
      return false
    }
    guard !bytes.isEmpty else { return true }
    _ = target.withRoom(bytes.count) { room in
      room.copyMemory(from: bytes)
      return bytes.count
    }
    return true
  }

  private func endCollecting(_ error: RPCError?) {
    guard case .bulk(let collector, let waiting) = reading else { return }
    var error = error
    if error == nil, collector.remaining > 0, !collector.isPaused {
      error = RPCError(.invalidArgument, Self.short(collector))
    }
    reading = .nothing
    announced.endWaiting(at: loop)
    loop.resume(waiting, returning: error)
  }

  private static func short(_ target: BulkCollector) -> String {
    "\(target.filled) of \(target.expected) announced bytes arrived"
  }
}

/// Carries a collector to the loop and back. Only one side uses it at a time.
private struct CollectorBox: @unchecked Sendable {
  let collector: BulkCollector

  init(_ collector: BulkCollector) { self.collector = collector }
}
