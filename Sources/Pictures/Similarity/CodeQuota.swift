/// Lets the hash network choose the classes of the first results, and the encoder the pictures
/// within them (docs/design/search.md#the-guard).
///
/// An attack on the encoder then cannot bring in another class that the hash network knows.
/// Pictures of a kind that it does not know mostly share one code, so their order stays.
enum CodeQuota {
  /// The class that the hash network gives a picture.
  struct Code: Equatable, Sendable {
    let bits: UInt16
    let isCertain: Bool

    init(_ descriptor: Descriptor) {
      let content = descriptor.values[Descriptor.appearanceBytes...]
      bits = content.reduce(0) { $0 << 1 | ($1 > 0 ? 1 : 0) }
      isCertain = content.allSatisfy { abs($0) >= CodeQuota.certainFrom }
    }
  }

  /// The least magnitude of a certain content value. The largest is 48.
  private static let certainFrom: Int8 = 30
  private static let uncertainBits = 2
  private static let places = 20

  /// Whether the network is certain about three quarters of the pictures, and tells classes apart.
  private static func knows(_ codes: [Code]) -> Bool {
    let certain = codes.filter(\.isCertain)
    let largest = Dictionary(grouping: certain, by: \.bits).values.map(\.count).max() ?? 0
    return 4 * certain.count >= 3 * codes.count && 100 * (certain.count - largest) >= codes.count
  }

  /// The n-th result gets the code of the n-th nearest by descriptors.
  /// - Parameter sorted: pictures, the nearest first.
  static func first(of sorted: [Match], _ unit: ResultUnit) -> [Match] {
    var rest = sorted.filter { !$0.isPostponed }
    let robust = unit.first(
      places, of: rest.sorted { $0.descriptorDistance < $1.descriptorDistance })
    let isKnownKind = knows(rest.compactMap(\.code))
    func fits(_ match: Match, _ model: Match) -> Bool {
      // The hash network may misjudge a changed copy.
      guard !match.standsOut, let code = match.code, let wanted = model.code else { return true }
      // An attacker would choose the pictures that the network has misjudged. Those are uncertain.
      let isTrusted =
        code.isCertain || !isKnownKind || match.descriptorDistance <= model.descriptorDistance
      return isTrusted
        && (code.bits ^ wanted.bits).nonzeroBitCount <= (wanted.isCertain ? 0 : uncertainBits)
    }
    return robust.map { model in
      let at = rest.firstIndex { fits($0, model) }
      let chosen = rest.remove(at: at ?? 0)
      rest.removeAll { unit != .picture && unit.name(of: $0) == unit.name(of: chosen) }
      return chosen
    }
  }
}
