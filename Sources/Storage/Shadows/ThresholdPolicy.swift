import Base

/// The number of shadows of an image, and the number that restores it.
public struct Sharing: Hashable, Sendable {
  /// r
  public let threshold: Int
  /// s
  public let shadowCount: Int

  public init(threshold: Int, shadowCount: Int) {
    self.threshold = threshold
    self.shadowCount = shadowCount
  }

  /// s / r, rounded up.
  var expansionPercent: Int { (100 * shadowCount + threshold - 1) / threshold }
}

/// No sharing is allowed with the present number of live slaves.
public struct NoSharingAllowed: Error, Equatable, Sendable, CustomStringConvertible {
  public let policy: ThresholdPolicy

  public var description: String {
    "no threshold is allowed with \(policy.liveSlaveCount) live slaves"
      + " (\(policy.spareSlaves) of them spared), a minimum tolerance of"
      + " \(policy.minimumTolerance) and thresholds of at most \(policy.maximumThreshold)"
  }
}

/// The operator's limits for (r, s).
public struct ThresholdPolicy: Hashable, Sendable {
  /// The largest r. At most 8, half the order of a block, whatever the setting.
  public var maximumThreshold: Int
  /// The smallest s - r, the number of losses that every image survives. At least 1.
  public var minimumTolerance: Int
  /// SCS_max
  public var liveSlaveCount: Int
  /// The number of live slaves that get no shadow of an image, so that a lost one can be restored
  /// there.
  public var spareSlaves: Int
  /// The largest s / r in percent. It yields if no sharing within it is usable.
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

  /// Every (r, s) with 2 <= r < s, where s is at most the number of live slaves without the spare
  /// ones.
  public var allowed: [Sharing] {
    // An index has one byte, so that an image has at most 255 shadows in a larger cluster too.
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

  /// Returns one of the ``allowed`` sharings that the caller can use, each with the same
  /// probability. If all exceed the limit for s / r, the cheapest ones count. Throws if there is
  /// none.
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
