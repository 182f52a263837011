import Base
import MasterState
import RPC
import Shadows

/// Decides which slaves get the shadows of an object. This file has all placement rules.
///
/// The policy is a pure value: it reads no clock, no disk and no network. Callers pass the slaves,
/// the present places of the object's shadows, the purpose (upload, repair or balancing) and a
/// source of random numbers.
///
/// When a shadow moves, ``StateMachine`` checks again that no slave gets two shadows of an object.
/// So a mistake in this policy cannot make repair or balancing break that rule.
public struct PlacementPolicy: Sendable {
  /// The smallest s - r of a new object: how many lost slaves it must survive. If it is nil, the
  /// minimum is 2 if at least six slaves besides the ``spareSlaves`` accept shadows, and else 1.
  public var minimumTolerance: Int?
  /// The largest size of an object's shadows together, in percent of the object's size (s / r). It
  /// is exceeded if no (r, s) within it is usable. See ``ThresholdPolicy/maximumExpansionPercent``.
  public var maximumExpansionPercent = 150
  /// The largest threshold r that a new object may get.
  public var maximumThreshold = BaiScheme.maximumThreshold
  /// The number of live slaves that get no shadow of a new object, so that repair finds a free
  /// slave.
  public var spareSlaves = 1
  /// The least number of active slaves at which a cluster always keeps ``spareSlaves`` free for
  /// repair. A smaller cluster places shadows on these slaves too, instead of refusing an object.
  public var fewestSlavesForSpares = 0
  /// The kind of failure domain (host, rack or zone) of which any one may be lost without losing a
  /// new object.
  public var surviveLossOf = FailureDomain.host
  /// The threshold r and the number of shadows s for every new object. If it is nil, each object
  /// gets a random (r, s).
  public var fixedSharing: Sharing?
  /// How far the used fraction of a slave's space (0 to 1) may differ from the mean of all slaves
  /// before shadows are moved to balance them. A value of 0 turns balancing off.
  public var balanceThreshold = 0.1

  public init() {}

  /// How many lost slaves a new, complete object survives, however few slaves its upload has found.
  var leastTolerance: Int {
    fixedSharing.map { $0.shadowCount - $0.threshold } ?? minimumTolerance ?? 1
  }

  /// Why shadows need places.
  enum Purpose: Sendable, Hashable {
    case upload
    case repair
    /// Move a shadow to this slave, which is emptier.
    case balance(target: String)
  }

  // MARK: Which slaves accept shadows

  /// Whether the slave may get a shadow for this purpose.
  func accepts(_ slave: SlaveSnapshot, for purpose: Purpose) -> Bool {
    if case .balance(let target) = purpose, slave.node != target { return false }
    return slave.isReachable && !slave.isReadOnly && !slave.isResting
      && slave.decision.condition == .active && !Self.isDistrusted(slave)
      && Self.availableBytes(slave, for: purpose) > 0
  }

  /// Free bytes that shadows may use. Repair may use half of the reserve, because it keeps objects
  /// alive.
  private static func availableBytes(_ slave: SlaveSnapshot, for purpose: Purpose) -> UInt64 {
    let reserve = purpose == .repair ? slave.reserveBytes / 2 : slave.reserveBytes
    return slave.freeBytes - min(slave.freeBytes, reserve)
  }

  static let toleratedLosses: UInt64 = 100

  /// Whether the slave lost so many shadows that its disk is probably failing: at least
  /// ``toleratedLosses`` and one in ten.
  static func isDistrusted(_ slave: SlaveSnapshot) -> Bool {
    slave.lostShadows >= toleratedLosses && slave.lostShadows >= slave.shadows / 10
  }

  // MARK: Places for shadows of one object

  /// Chooses a slave for each of the given shadows of one object.
  ///
  /// - Parameters:
  ///   - shadows: Indices, most urgent first. If there are too few slaves, the last ones get none.
  ///   - taken: All places of the object, including those of `shadows`, and its garbage.
  /// - Returns: Slaves by shadow index, without the shadows that no slave can take.
  func places(
    for shadows: [UInt32], taken: [TakenPlace] = [], on slaves: [SlaveSnapshot],
    purpose: Purpose, entropy: some Entropy
  ) -> [UInt32: String] {
    let candidates = slaves.filter { accepts($0, for: purpose) }.sorted { $0.node < $1.node }
    let known = Dictionary(uniqueKeysWithValues: slaves.map { ($0.node, $0) })
    func location(_ node: String) -> SlaveLocation {
      known[node]?.location ?? SlaveLocation(host: node)
    }
    let current = Dictionary(
      uniqueKeysWithValues: taken.filter { !$0.isGarbage }.map { ($0.shadow, $0.slave) })
    var places: [UInt32: String] = [:]
    for shadow in shadows {
      let own = current[shadow]
      // A slave must never hold two shadows of an object. It may still hold one that is about to
      // move away or to be deleted.
      let occupied = Set(taken.filter { $0.shadow != shadow }.map(\.slave) + places.values)
      let neighbours = current.merging(places) { _, new in new }.filter { $0.key != shadow }
        .values.map(location)
      var free = candidates.filter {
        !occupied.contains($0.node)
          && accepts($0, beside: neighbours, insteadOf: own.map(location), for: purpose)
      }
      // The slave that lost the shadow gets it again only if no other slave can take it.
      if free.contains(where: { $0.node != own }) { free.removeAll { $0.node == own } }
      let replacement = own.flatMap { known[$0]?.decision.replacement }
      places[shadow] =
        free.first { $0.node == replacement }?.node
        ?? choose(from: free, beside: neighbours, purpose, entropy)?.node
    }
    return places
  }

  /// Whether the slave may get a shadow of an object whose other shadows are at `neighbours`.
  ///
  /// - Parameter old: the present place of the shadow, if it has one.
  private func accepts(
    _ slave: SlaveSnapshot, beside neighbours: [SlaveLocation], insteadOf old: SlaveLocation?,
    for purpose: Purpose
  ) -> Bool {
    // Balance must not concentrate the object in one failure domain.
    if case .balance = purpose, let old {
      return surviveLossOf.mostTogether(neighbours + [slave.location])
        <= surviveLossOf.mostTogether(neighbours + [old])
    }
    return true
  }

  /// Chooses a slave in the failure domains that have the fewest shadows of the object. Among these
  /// slaves the choice is random, weighted by available space.
  private func choose(
    from candidates: [SlaveSnapshot], beside neighbours: [SlaveLocation], _ purpose: Purpose,
    _ entropy: some Entropy
  ) -> SlaveSnapshot? {
    let levels = surviveLossOf.spreadingOrder
    let counts = levels.map { level in
      Dictionary(grouping: neighbours) { $0.domain(level) }.mapValues(\.count)
    }
    let crowding = candidates.map { candidate in
      zip(levels, counts).map { $1[candidate.location.domain($0)] ?? 0 }
    }
    guard let least = crowding.min(by: { $0.lexicographicallyPrecedes($1) }) else { return nil }
    let best = candidates.indices.filter { crowding[$0] == least }.map { candidates[$0] }
    // Weights are whole mebibytes, so that the sum cannot overflow, and at least 1.
    let space = best.map { max(1, Self.availableBytes($0, for: purpose) >> 20) }
    // Slaves are not trusted: one that claims endless space must not get everything.
    let limit = 4 * min(space.sorted()[space.count / 2], UInt64(1) << 40)
    let weights = space.map { min($0, limit) }
    var point = entropy.uniform(below: weights.reduce(0, +))
    for (slave, weight) in zip(best, weights) {
      if point < weight { return slave }
      point -= weight
    }
    preconditionFailure("\(point) is left after all \(weights.count) weights")
  }

  // MARK: New objects

  /// Draws (r, s) for a new object and chooses s slaves. Throws UNAVAILABLE if that is impossible.
  ///
  /// Slaves that failed to store a shadow recently are used only if there are too few others:
  /// trying them again is better than refusing the object.
  func placesForNewObject(
    on slaves: [SlaveSnapshot], entropy: some Entropy
  ) throws(RPCError) -> (sharing: Sharing, slaves: [String]) {
    do throws(RPCError) {
      return try placesWithoutResting(on: slaves, entropy: entropy)
    } catch {
      let rested = slaves.map { slave in
        var slave = slave
        slave.isResting = false
        return slave
      }
      return try placesWithoutResting(on: rested, entropy: entropy)
    }
  }

  /// Whether a new object finds enough slaves without those that failed recently.
  func canPlaceNewObject(on slaves: [SlaveSnapshot], entropy: some Entropy) -> Bool {
    (try? placesWithoutResting(on: slaves, entropy: entropy)) != nil
  }

  private func placesWithoutResting(
    on slaves: [SlaveSnapshot], entropy: some Entropy
  ) throws(RPCError) -> (sharing: Sharing, slaves: [String]) {
    let candidates = slaves.filter { accepts($0, for: .upload) }
    let isSmall = slaves.count { $0.decision.condition == .active } < fewestSlavesForSpares
    let surplus = max(0, candidates.count - 2 - leastTolerance)
    let sharing = try drawSharing(
      among: candidates.map(\.location),
      spareSlaves: isSmall ? min(spareSlaves, surplus) : spareSlaves, entropy: entropy)
    let shadows = (1...sharing.shadowCount).map(UInt32.init)
    let places = places(for: shadows, on: candidates, purpose: .upload, entropy: entropy)
    // A rule that excludes too many slaves must not end the master.
    guard places.count == shadows.count else {
      throw RPCError(
        .notEnoughSlaves,
        "the placement rules allow only \(places.count) of \(shadows.count) shadows")
    }
    return (sharing, shadows.compactMap { places[$0] })
  }

  private func drawSharing(
    among locations: [SlaveLocation], spareSlaves: Int, entropy: some Entropy
  ) throws(RPCError) -> Sharing {
    func survives(_ sharing: Sharing) -> Bool {
      let lost = surviveLossOf.largestShare(of: sharing.shadowCount, among: locations)
      return sharing.shadowCount - lost >= sharing.threshold
    }
    let sharing: Sharing
    if let fixedSharing {
      guard locations.count >= fixedSharing.shadowCount else {
        throw RPCError(
          .notEnoughSlaves,
          "\(locations.count) slaves accept shadows, \(fixedSharing.shadowCount) are needed")
      }
      sharing = fixedSharing
    } else {
      var bounds = ThresholdPolicy(
        maximumThreshold: maximumThreshold,
        minimumTolerance: minimumTolerance ?? (locations.count - spareSlaves >= 6 ? 2 : 1),
        liveSlaveCount: locations.count, spareSlaves: spareSlaves)
      bounds.maximumExpansionPercent = maximumExpansionPercent
      do {
        // If no pair survives the loss of a domain, draw any: the check below reports the reason.
        sharing =
          try (try? bounds.draw(entropy: entropy, where: survives)) ?? bounds.draw(entropy: entropy)
      } catch {
        throw RPCError(.notEnoughSlaves, "\(error)")
      }
    }
    guard survives(sharing) else {
      throw RPCError(
        .notEnoughDomains,
        "\(locations.count) slaves accept shadows, but an object on them would not survive the loss"
          + " of one \(surviveLossOf.rawValue)")
    }
    return sharing
  }

  /// Whether an upload may commit although only some of its shadows are stored. Repair makes the
  /// others later; until then the object survives the loss of any one failure domain.
  func isEnough(_ stored: [SlaveLocation], of sharing: Sharing) -> Bool {
    if stored.count == sharing.shadowCount { return true }
    return stored.count >= sharing.threshold + (minimumTolerance ?? 1)
      && stored.count - surviveLossOf.mostTogether(stored) >= sharing.threshold
  }

  // MARK: Balance between slaves

  struct BalanceStep: Sendable, Equatable {
    var source: String
    var target: String
    /// The number of bytes to move, after which one of the two slaves reaches the mean.
    var bytes: UInt64
  }

  /// The fullest and the emptiest slave if one of them is too far from the mean, else nil.
  func balanceStep(on slaves: [SlaveSnapshot]) -> BalanceStep? {
    struct Usage {
      let node: String
      let stored: Double
      let capacity: Double
      var fraction: Double { stored / capacity }
    }
    let usages = slaves.filter { accepts($0, for: .balance(target: $0.node)) }.map { slave in
      let available = Self.availableBytes(slave, for: .balance(target: slave.node))
      return Usage(
        node: slave.node, stored: Double(slave.storedBytes),
        capacity: Double(slave.storedBytes) + Double(available))
    }.sorted { ($0.fraction, $0.node) < ($1.fraction, $1.node) }
    guard balanceThreshold > 0, usages.count > 1, let emptiest = usages.first,
      let fullest = usages.last
    else { return nil }
    let mean = usages.reduce(0) { $0 + $1.stored } / usages.reduce(0) { $0 + $1.capacity }
    guard max(fullest.fraction - mean, mean - emptiest.fraction) > balanceThreshold else {
      return nil
    }
    let bytes = [fullest, emptiest].map { abs($0.fraction - mean) * $0.capacity }
    return BalanceStep(
      source: fullest.node, target: emptiest.node, bytes: UInt64(min(bytes[0], bytes[1])))
  }
}
