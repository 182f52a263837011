import Base
import Glibc
import RPC

/// Listens for HL7 connections, and admits the senders of the allow-list (docs/operate/hl7.md).
///
/// A new connection never waits for room. It replaces an old one of the same sender, which is
/// likely to be left over from a restart or a broken link.
final class HL7Reception: Sendable {
  let context: GatewayContext
  let intake: MessageIntake
  private let ports = Locked<[ListeningPort]>([])
  /// The open connections, oldest first. Only the event loop changes or calls them.
  private let connections = Locked<[MLLPConnection]>([])
  private let largeMessages = Locked(0)

  static let maximumOfSender = 16
  /// The number of messages above 1 MiB that may be in memory at a time.
  static let maximumLargeMessages = 4

  /// The ports in use. The port with TLS is the last.
  var portNumbers: [UInt16] { ports.withLock { $0.map(\.number) } }
  var connectionCount: Int { connections.withLock { $0.count } }

  /// Opens the ports. The lookup of host names may block.
  init(_ services: Services) throws {
    context = services.context
    intake = MessageIntake(services.context, services.messages)
    let settings = context.settings
    let both = [(settings.hl7Listen, nil), (settings.tls?.hl7Listen, context.tls?.server)]
    for (address, tls) in both {
      guard let address else { continue }
      let port = try ListeningPort("HL7", at: address, context) { self.accept($0, tls) }
      ports.withLock { $0.append(port) }
    }
  }

  func start() { for port in ports.withLock({ $0 }) { port.start() } }

  func close() {
    for port in ports.withLock({ exchange(&$0, with: []) }) { port.close() }
    context.loop.execute { [self] in
      for connection in connections.withLock({ $0 }) { connection.close() }
    }
  }

  private func accept(_ socket: AcceptedSocket, _ tls: TLSContext?) {
    let host = Address(socket.peerName)?.host ?? ""
    guard context.settings.hl7Senders.contains(where: { $0.mayCall(from: host) }) else {
      socket.close()
      return reject(host, advice: "to allow it, add it to 'from' of [[hl7_senders]] in pacs.toml")
    }
    Self.keepAlive(socket)
    guard let transport = socket.transport(on: context.loop, tls: tls) else { return }
    let unadmitted = connections.withLock { $0 }.filter { $0.sender == nil }
    ListeningPort.surplus(among: unadmitted, host: \.host)?.close()
    let connection = MLLPConnection(transport, from: host, at: self)
    connections.withLock { $0.append(connection) }
    connection.start()
  }

  /// Probes an idle connection each minute, so that firewalls keep it and a lost peer is noticed.
  private static func keepAlive(_ socket: AcceptedSocket) {
    var on: Int32 = 1
    var seconds: Int32 = 60
    setsockopt(socket.descriptor, SOL_SOCKET, SO_KEEPALIVE, &on, 4)
    setsockopt(socket.descriptor, Int32(IPPROTO_TCP), TCP_KEEPIDLE, &seconds, 4)
  }

  // MARK: For connections

  /// Returns the first sender that fits a connection, and makes room for it. Returns nil if the
  /// connection is rejected.
  ///
  /// - Parameter hasName: whether the peer has shown a certificate for a name.
  func admit(from host: String, hasName: (String) -> Bool) -> HL7Sender? {
    guard let sender = context.settings.hl7Sender(at: host, hasName: hasName) else {
      reject(host, advice: "it must use TLS with a certificate for its tls_name in pacs.toml")
      return nil
    }
    let own = connections.withLock { $0 }.filter { $0.sender?.name == sender.name }
    if own.count >= Self.maximumOfSender { own.min { $0.lastActive < $1.lastActive }?.close() }
    return sender
  }

  func reject(_ host: String, advice: String) {
    context.counters.withLock { $0.rejectedHL7Connections += 1 }
    guard context.warn("HL7 connection rejected", ["from": "\(host)", "advice": "\(advice)"])
    else { return }
    context.spawn { [context] in await context.record("rejected HL7 connection", "from \(host)") }
  }

  func forget(_ connection: MLLPConnection) {
    connections.withLock { $0.removeAll { $0 === connection } }
    guard let sender = connection.sender, connection.messages > 0 else { return }
    let detail = "\(connection.messages) from \(sender.name) at \(connection.host)"
    context.spawn { [context] in await context.record("received messages", detail) }
  }

  func takeLargePlace() -> Bool {
    largeMessages.withLock {
      guard $0 < Self.maximumLargeMessages else { return false }
      $0 += 1
      return true
    }
  }

  func releaseLargePlace() { largeMessages.withLock { $0 -= 1 } }
}
