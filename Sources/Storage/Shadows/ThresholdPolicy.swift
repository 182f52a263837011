import Base

/// The number of shadows of an object, and the number that restores it.
public struct Sharing: Hashable, Sendable {
  /// The threshold r: the number of shadows that restore the object.
  public let threshold: Int
  /// The number s of shadows into which the object is split.
  public let shadowCount: Int

  public init(threshold: Int, shadowCount: Int) {
    self.threshold = threshold
    self.shadowCount = shadowCount
  }

  /// The ratio s / r in percent, rounded up.
  var expansionPercent: Int { (100 * shadowCount + threshold - 1) / threshold }
}

/// The error that a ``ThresholdPolicy`` allows no threshold r and number of shadows s for a new
/// object, as when too few slaves are alive.
public struct NoSharingAllowed: Error, Equatable, Sendable, CustomStringConvertible {
  public let policy: ThresholdPolicy

  public var description: String {
    // An object has at most 255 shadows. The limits keep the sum from overflowing.
    let tolerance = min(max(1, policy.minimumTolerance), 255)
    let spare = min(max(0, policy.spareSlaves), 255)
    let needed = 2 + tolerance + spare
    let live = policy.liveSlaveCount
    guard live < needed else {
      return "the limits for splitting a file cannot be met with \(live) slaves"
    }
    let accepting = live == 1 ? "1 slave accepts" : "\(live) slaves accept"
    let forRepair = spare > 0 ? ", \(spare) kept free for repair" : ""
    return "\(accepting) shadows, but a new file needs \(needed)"
      + " (2 to restore it, \(tolerance) that may fail\(forRepair)); bring back or add slaves"
  }
}

/// The operator's limits for the threshold r and the number of shadows s of new objects.
public struct ThresholdPolicy: Hashable, Sendable {
  /// The largest threshold r for new objects. Whatever the setting, r is at most 8
  /// (``BaiScheme/maximumThreshold``).
  public var maximumThreshold: Int
  /// The smallest s - r: the number of lost shadows that every object survives. Values below 1
  /// count as 1.
  public var minimumTolerance: Int
  /// The number of slaves that are alive. It limits the number of shadows s.
  public var liveSlaveCount: Int
  /// The number of live slaves that get no shadow of an object, so that a lost shadow can be
  /// restored there.
  public var spareSlaves: Int
  /// The largest storage expansion s / r, in percent. It is exceeded only if no usable pair (r, s)
  /// is within it.
  public var maximumExpansionPercent = 100 * 255

  public init(
    maximumThreshold: Int = 8, minimumTolerance: Int = 1, liveSlaveCount: Int,
    spareSlaves: Int = 1
  ) {
    self.maximumThreshold = maximumThreshold
    self.minimumTolerance = minimumTolerance
    self.liveSlaveCount = liveSlaveCount
    self.spareSlaves = spareSlaves
  }

  /// All pairs (r, s) within the policy's limits: 2 <= r < s, and s is at most the number of live
  /// slaves without the spare ones.
  public var allowed: [Sharing] {
    // An index has one byte, so that an object has at most 255 shadows in a larger cluster too.
    let largestCount = min(255, liveSlaveCount - max(0, spareSlaves))
    let largestThreshold = min(maximumThreshold, BaiScheme.maximumThreshold)
    let tolerance = max(1, minimumTolerance)
    guard largestThreshold >= 2, largestCount >= 3, tolerance <= largestCount else { return [] }
    return (2...largestThreshold).flatMap { threshold in
      stride(from: threshold + tolerance, through: largestCount, by: 1).map {
        Sharing(threshold: threshold, shadowCount: $0)
      }
    }
  }

  /// Chooses at random one of the ``allowed`` pairs (r, s) that `isUsable` accepts, each with the
  /// same probability. If all exceed the limit for s / r, it chooses among those with the lowest s
  /// / r. Throws if none is usable.
  public func draw(
    entropy: some Entropy, where isUsable: (Sharing) -> Bool = { _ in true }
  ) throws(NoSharingAllowed) -> Sharing {
    let usable = allowed.filter(isUsable)
    guard let cheapest = usable.map(\.expansionPercent).min() else {
      throw NoSharingAllowed(policy: self)
    }
    let chosen = usable.filter { $0.expansionPercent <= max(cheapest, maximumExpansionPercent) }
    return chosen[Int(entropy.uniform(below: UInt64(chosen.count)))]
  }
}
