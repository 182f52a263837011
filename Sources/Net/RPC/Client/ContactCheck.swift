/// Finds out whether the machine of a channel's server can be reached. It is confined to the
/// channel's loop.
struct ContactCheck {
  /// The transport of the connection or of the latest attempt, until it has ended.
  private var transport: ByteTransport?
  /// The contact with which the last transport has ended.
  private var last = Contact.awaited
  private var nextPingNanoseconds: UInt64 = 0

  /// Leaves room for the keepalive's pings within what a server allows.
  private static let pingPauseNanoseconds = ConnectionWatch.pingEarnNanoseconds * 5 / 4

  /// Notes an attempt to connect, with nil if it has failed for lack of an address or a route.
  mutating func note(attempt: ByteTransport?) {
    last = attempt == nil ? .lost : contact
    transport = attempt
  }

  /// Releases a transport that has ended, unless a later attempt has replaced it.
  mutating func release(_ ended: ByteTransport? = nil) {
    guard ended == nil || ended === transport else { return }
    last = contact
    transport = nil
  }

  var contact: Contact {
    guard let transport else { return last }
    return last == .lost && transport.isConnecting ? .lost : transport.contact
  }

  /// Gives the server's machine something to acknowledge, unless it has just got a ping.
  mutating func ping(_ connection: Connection, now: UInt64) {
    guard transport?.contact == .acknowledged else {
      // If round trips are longer than the pause, a new ping would hide each acknowledgement.
      nextPingNanoseconds = max(nextPingNanoseconds, now + Self.pingPauseNanoseconds / 4)
      return
    }
    guard now >= nextPingNanoseconds else { return }
    nextPingNanoseconds = now + Self.pingPauseNanoseconds
    connection.sendPing()
  }
}

extension ServiceClient {
  /// Returns the best contact with the machine of any server, without waiting for the network. It
  /// pings the servers or connects to them, so ask again while the result is `awaited`.
  public func contact() async -> Contact {
    var contacts: [Contact] = []
    for channel in state.withLock({ $0.channels }) { contacts.append(await channel.contact()) }
    return [.acknowledged, .awaited].first(where: contacts.contains) ?? .lost
  }
}
