import MasterState
import Messages
import RPC
import Shadows

/// The search for r verified shares of each of some stripes of one object. ``ShadowReader`` does
/// the reads for it.
struct ShadowCollection: Sendable {
  private let shadowCount: Int
  private let sharing: OpenedSharing
  private let stripes: Range<Int>
  private let order: [ShadowPlacement]
  /// The positions in `order` of the shadows that were not asked for yet.
  private var remaining: Range<Int>
  /// The positions in `order` whose reads are running. Invariant: each gets at most one arrival.
  private var awaited: Set<Int> = []
  private var lastDelivered = 0
  /// The number of reads to begin next.
  private var due: Int
  private var problems: [String] = []
  /// The number of shadows that have arrived, whole or not.
  private var answers = 0
  /// The verified pieces so far.
  private(set) var shares: StripeShares
  /// The margin of the weakest stripe in `shares`.
  private var margin: Int

  /// Starts the search for these stripes of an object.
  ///
  /// - Parameter order: The shadows that may be read, the best first.
  init(
    _ object: StoredObject, _ sharing: OpenedSharing, stripes: Range<Int>, order: [ShadowPlacement]
  ) {
    shadowCount = object.placements.count
    self.sharing = sharing
    self.stripes = stripes
    self.order = order
    remaining = order.indices
    due = sharing.threshold
    shares = StripeShares(stripes: stripes, threshold: sharing.threshold)
    margin = -sharing.threshold
  }

  var isComplete: Bool { margin >= 0 }
  var hasFailed: Bool { !isComplete && awaited.isEmpty && remaining.isEmpty }
  var canHedge: Bool { !isComplete && !remaining.isEmpty }

  mutating func takeReads() -> [(position: Int, read: ShadowReader.Read)] {
    let positions = remaining.prefix(isComplete ? 0 : due)
    remaining = remaining.dropFirst(positions.count)
    due = 0
    awaited.formUnion(positions)
    return positions.map { ($0, .init(placement: order[$0], sharing: sharing, stripes: stripes)) }
  }

  /// Asks one more slave.
  mutating func hedge() { due += 1 }

  mutating func add(_ arrival: ShadowReader.Arrival, at position: Int) {
    if isComplete { return }
    assert(awaited.contains(position), "an arrival for position \(position), not of \(awaited)")
    awaited.remove(position)
    let placement = order[position]
    switch arrival {
    case .shadow(let shadow):
      take([shadow])
      lastDelivered = max(lastDelivered, position)
    case .failed(let error):
      let name = "\(placement.slave): "
      problems.append(name + error.message.trimmingPrefix(name))
      due += 1
    case .damaged(let pieces):
      take(pieces)
      problems.append("\(placement.slave): shadow \(placement.index) is lost or corrupt")
      due += 1
    }
  }

  private mutating func take(_ pieces: [Shadow]) {
    answers += 1
    shares.add(pieces)
    margin = shares.coverage.margin
  }

  /// The slaves that still owe a shadow although one that was asked later has answered. Only these
  /// count as late: with a large object, all slaves are slow.
  var overtakenSlaves: [String] { awaited.filter { $0 < lastDelivered }.map { order[$0].slave } }

  var failure: RPCError {
    let others = problems.count > 3 ? ["\(problems.count - 2) more slaves have failed"] : []
    let causes = problems.sorted().prefix(3 - others.count) + others
    // Slaves that do not answer may come back, but corrupt stripes stay corrupt.
    return RPCError(
      margin + shadowCount - answers < 0 ? .dataLoss : .unavailable,
      "object \(sharing.id) has \(sharing.threshold + margin) of the \(sharing.threshold) shadows"
        + " that it needs" + (causes.isEmpty ? "" : " (\(causes.joined(separator: "; ")))"),
      reason: .notEnoughShadows)
  }
}
