import Base
import Dicom
import RPC

/// One connection of an HL7 sender. Confined to the gateway's event loop.
///
/// The gateway answers one message at a time, and does not read until that answer has left. So a
/// sender that pipelines its messages, or never reads the answers, pins no more than one read. A
/// connection may stay idle for any time; every other wait has a deadline.
final class MLLPConnection: TransportOwner, @unchecked Sendable {
  /// What the connection waits for from its peer.
  private enum Wait: String {
    case handshake = "the TLS handshake has not ended"
    case endOfMessage = "a message has not ended"
    case reading = "the sender does not read its acknowledgements"
  }

  let host: String
  /// The sender, or nil until it is admitted.
  private(set) var sender: HL7Sender?
  /// When the last bytes have arrived.
  private(set) var lastActive = Instant.now
  /// The number of messages that were answered.
  private(set) var messages = 0

  private let transport: ByteTransport
  private let port: HL7Reception
  private var reader = MLLPReader(maximumBytes: HL7Message.maximumBytes)
  private var frames: ArraySlice<MLLPReader.Frame> = []
  private var isAnswering = false
  private var isOpen = true
  /// Whether the connection has one of the port's places for large messages.
  private var hasLargePlace = false
  private var wait: (kind: Wait, timer: TimerID)?

  /// The size above which a message needs a place.
  private static let smallBytes = 1 << 20
  private static let handshakeTimeout = Duration.seconds(10)

  private var context: GatewayContext { port.context }

  init(_ transport: ByteTransport, from host: String, at port: HL7Reception) {
    self.transport = transport
    self.host = host
    self.port = port
  }

  func start() {
    transport.owner = self
    expect(.handshake)
    transport.start()
  }

  func close() {
    guard exchange(&isOpen, with: false) else { return }
    if reader.isInFrame {
      port.intake.countBrokenFrames(1, from: sender?.name ?? "")
      reader.dropMessage()
    }
    transport.close()
    port.forget(self)
    advance()
  }

  /// Answers the next message if that is possible. Messages that were read are taken also after the
  /// end of the connection, because some senders wait for no answer.
  private func advance() {
    let isCongested = isOpen && transport.pendingBytes > 0
    if !isAnswering, !isCongested, let sender, let frame = frames.popFirst() {
      if frames.isEmpty { frames = [] }
      isAnswering = true
      context.spawn { [self] in
        let answer = await port.intake.answer(frame, from: sender)
        context.loop.execute { self.send(answer) }
      }
    }
    let isBusy = isAnswering || !frames.isEmpty
    if hasLargePlace, !isBusy, reader.heldBytes <= Self.smallBytes {
      hasLargePlace = false
      port.releaseLargePlace()
    }
    guard isOpen else { return expect(nil) }
    guard sender != nil else { return }
    transport.pauseReading(isBusy || isCongested)
    expect(isCongested ? .reading : !isBusy && reader.isInFrame ? .endOfMessage : nil)
  }

  private func send(_ answer: [UInt8]?) {
    messages += 1
    if isOpen, let bytes = answer.map(MLLPReader.framed) {
      transport.reserve(bytes.count).copyBytes(from: bytes)
      // The answer must leave before the next read, which may find the end of the connection.
      transport.flush()
    }
    isAnswering = false
    advance()
  }

  /// Sets the deadline. It stays as it is while the connection waits for the same.
  private func expect(_ kind: Wait?) {
    guard kind != wait?.kind else { return }
    let loop = context.loop
    loop.cancel(wait.take()?.timer)
    guard let kind else { return }
    let limit = kind == .handshake ? Self.handshakeTimeout : context.settings.timeout
    let timer = loop.schedule(afterMilliseconds: limit.wholeMilliseconds) { [self] in
      context.warn(
        "HL7 connection closed at its deadline", ["from": "\(host)", "reason": "\(kind.rawValue)"])
      close()
    }
    wait = (kind, timer)
  }

  // MARK: TransportOwner

  var transportWantsFilling: Bool { false }
  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int) {}
  func transportHasRoom() { advance() }

  func transportIsReady(_ peerURI: String?) {
    sender = port.admit(from: host) { transport.peerHasName($0) }
    if sender == nil { close() } else { advance() }
  }

  func transportReceived(_ bytes: UnsafeRawBufferPointer) {
    // A sender with Nagle's algorithm holds the end of its message back until then.
    transport.acknowledgeNow()
    lastActive = .now
    frames += reader.receive(bytes)
    port.intake.countBrokenFrames(reader.takeBrokenFrames(), from: sender?.name ?? "")
    if reader.heldBytes > Self.smallBytes, !hasLargePlace {
      hasLargePlace = port.takeLargePlace()
      if !hasLargePlace { reader.dropMessage() }
    }
    advance()
  }

  func transportClosed(_ error: TransportError) {
    if sender == nil { port.reject(host, advice: error.message) }
    close()
  }
}
