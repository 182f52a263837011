import Logging
import RPC

/// Simulates hosts, their connections, and network faults in simulated time.
///
/// A host is a name: the one in the address of a server, or the one that a channel is created from.
/// The bytes of one connection stay in order; connections overtake one another. Methods must be
/// called on the simulation's thread, but not within its loops: use
/// ``SimulatedTime/schedule(afterNanoseconds:_:)``.
public final class SimulatedNetwork: @unchecked Sendable {
  public struct Conditions: Sendable {
    /// The delay from one host to another, drawn for each parcel.
    public var delayNanoseconds: ClosedRange<UInt64> = 100_000...1_000_000
    /// For each direction of a connection; 0: no limit.
    public var bytesPerSecond: UInt64 = 0

    public init() {}
  }

  /// The side that learns of a broken connection. The other side sees silence: its connection is
  /// half open.
  public enum Witness: Sendable, CaseIterable { case both, client, server }

  private struct Way: Hashable {
    var from: String
    var to: String
  }

  private struct Connection {
    var number: Int
    var link: InProcessLink
    var toServer: SimulatedLane
    var toClient: SimulatedLane
  }

  public let time: SimulatedTime
  public let conditions: Conditions
  public internal(set) var transcript: Transcript
  private let listeners = InProcessListeners()
  private var connections: [Connection] = []
  private var lastNumber = 0
  private var cuts: Set<Way> = []
  private var refusing: Set<String> = []
  /// Replaces the parcels of a lane, to test that the simulation's checks detect a broken
  /// transport.
  var sabotage: ((SimulatedLane, Parcel) -> [Parcel])?

  /// - Parameter keepsText: whether ``transcript`` has lines to print besides its digest.
  public init(
    time: SimulatedTime, conditions: Conditions = Conditions(), keepsText: Bool = false
  ) {
    self.time = time
    self.conditions = conditions
    transcript = Transcript(keepsText: keepsText)
  }

  /// Adds a line to the transcript.
  public func note(_ text: String) { transcript.note(time.nowNanoseconds, text) }

  /// As ``InProcessNetwork/listen(_:as:at:allowsAnonymousClients:)``.
  public func listen(
    _ server: Server, as identity: Identity, at address: Address
  ) throws(RPCError) {
    try listeners.add(InProcessListener(server: server, identity: identity), at: address)
  }

  /// Creates a channel from a host to the server that listens at the address when the channel
  /// connects.
  public func channel(
    from host: String, as identity: Identity?, to address: Address,
    expecting expectation: PeerExpectation, group: EventLoopGroup, logger: Logger,
    limits: ConnectionLimits = ConnectionLimits()
  ) -> Channel {
    let connector = InProcessConnector(name: "\(address) simulated") { [self] loop in
      makeLink(from: host, as: identity, to: address, loop)
    }
    return Channel(
      address: address, connector: connector, expecting: expectation, loop: group.nextLoop(),
      logger: logger, limits: limits)
  }

  private func makeLink(
    from host: String, as identity: Identity?, to address: Address, _ loop: EventLoop
  ) -> InProcessLink {
    lastNumber += 1
    let there = SimulatedLane(
      from: host, to: address.host, connection: lastNumber, network: self)
    let back = SimulatedLane(from: address.host, to: host, connection: lastNumber, network: self)
    let link = InProcessLink(
      name: "\(host) > \(address) #\(lastNumber)", clientIdentity: identity, clientLoop: loop,
      toServer: there, toClient: back
    ) { [unowned self] in
      refusing.contains(address.host) ? nil : listeners.find(address)
    }
    connections.removeAll { $0.link.isOver }
    connections.append(
      Connection(number: lastNumber, link: link, toServer: there, toClient: back))
    return link
  }

  // MARK: faults

  func isCut(from: String, to: String) -> Bool { cuts.contains(Way(from: from, to: to)) }

  /// Holds all data in this direction until ``heal(from:to:)``. Like with TCP, nothing is lost
  /// unless one side gives up the connection.
  public func cut(from: String, to: String) {
    note("cut \(from) > \(to)")
    cuts.insert(Way(from: from, to: to))
  }

  public func heal(from: String, to: String) {
    guard cuts.remove(Way(from: from, to: to)) != nil else { return }
    note("healed \(from) > \(to)")
    for connection in connections {
      for lane in [connection.toServer, connection.toClient]
      where lane.from == from && lane.to == to { lane.heal() }
    }
  }

  /// Sets whether the host refuses new connections.
  public func setRefusing(_ host: String, _ refuses: Bool) {
    note("\(host) \(refuses ? "refuses" : "takes") connections")
    if refuses { refusing.insert(host) } else { refusing.remove(host) }
  }

  /// Ends all cuts and refusals.
  public func healAll() {
    for way in cuts.sorted(by: { ($0.from, $0.to) < ($1.from, $1.to) }) {
      heal(from: way.from, to: way.to)
    }
    for host in refusing.sorted() { setRefusing(host, false) }
  }

  /// Connections with at least one open end, in the order of their creation.
  public var openConnections: [Int] {
    connections.compactMap { $0.link.isOver ? nil : $0.number }
  }

  /// Breaks a connection. Data in flight is lost.
  public func breakConnection(_ number: Int, seenBy witness: Witness) {
    guard let connection = connections.first(where: { $0.number == number }) else { return }
    note("connection \(number) breaks, seen by \(witness)")
    connection.toServer.breakDown()
    connection.toClient.breakDown()
    let reset = TransportError(.peerClosed, "the connection was reset")
    if witness != .server { connection.link.fail(isClient: true, reset) }
    if witness != .client { connection.link.fail(isClient: false, reset) }
  }
}
