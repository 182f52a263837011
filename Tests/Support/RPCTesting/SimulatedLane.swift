/// One direction of a simulated connection. Parcels arrive in order after a delay, and not at all
/// while the network is cut.
final class SimulatedLane: Lane, @unchecked Sendable {
  let from: String
  let to: String
  private let connection: Int
  private unowned let network: SimulatedNetwork
  private var inFlight: [(parcel: Parcel, due: UInt64)] = []
  private var lastDue: UInt64 = 0
  private var freeNanoseconds: UInt64 = 0
  /// The connection is broken, and parcels on it are lost.
  private(set) var isBroken = false

  init(from: String, to: String, connection: Int, network: SimulatedNetwork) {
    self.from = from
    self.to = to
    self.connection = connection
    self.network = network
  }

  override func send(_ parcel: Parcel) {
    let parcels = network.sabotage?(self, parcel) ?? [parcel]
    for parcel in parcels where !isBroken { schedule(parcel) }
  }

  private func schedule(_ parcel: Parcel) {
    let now = network.time.nowNanoseconds
    var delay = network.time.random(in: network.conditions.delayNanoseconds)
    if network.conditions.bytesPerSecond > 0 {
      let took = UInt64(parcel.byteCount) * 1_000_000_000 / network.conditions.bytesPerSecond
      freeNanoseconds = max(freeNanoseconds, now) + took
      delay += freeNanoseconds - now
    }
    lastDue = max(lastDue, now + delay)
    inFlight.append((parcel, lastDue))
    network.time.schedule(atNanoseconds: lastDue) { [self] in deliverDue() }
  }

  private func deliverDue() {
    let now = network.time.nowNanoseconds
    while !isBroken, !network.isCut(from: from, to: to), let first = inFlight.first,
      first.due <= now
    {
      inFlight.removeFirst()
      network.transcript.note(now, connection, from, to, first.parcel)
      deliver(first.parcel)
    }
  }

  /// Delivers the held parcels after a new delay, as TCP sends lost data again.
  func heal() {
    let soonest =
      network.time.nowNanoseconds + network.time.random(in: network.conditions.delayNanoseconds)
    for index in inFlight.indices { inFlight[index].due = max(inFlight[index].due, soonest) }
    lastDue = max(lastDue, soonest)
    network.time.schedule(atNanoseconds: soonest) { [self] in deliverDue() }
  }

  func breakDown() {
    isBroken = true
    inFlight = []
  }
}

extension Parcel {
  fileprivate var byteCount: Int { if case .bytes(let bytes) = self { bytes.count } else { 0 } }
}
