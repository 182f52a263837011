/// Lets the hash network choose the classes of the first results, and the encoder the pictures
/// within them (docs/design/search.md#the-guard).
///
/// An attack on the encoder then cannot bring in another class that the hash network knows.
/// The order stays for a kind of picture that the hash network does not know.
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
  /// The limit below which stored pictures are of one kind: their embeddings' distance, divided by
  /// the spread.
  private static let sameKindBelow = 3 * Likeness.nothingAlikeFrom

  /// Whether the network is certain about three quarters of the pictures, and tells classes apart.
  private static func knows(_ codes: [Code]) -> Bool {
    let certain = codes.filter(\.isCertain)
    let largest = Dictionary(grouping: certain, by: \.bits).values.map(\.count).max() ?? 0
    return 4 * certain.count >= 3 * codes.count && 100 * (certain.count - largest) >= codes.count
  }

  /// The pictures of the query's kind, or none unless the network knows that kind.
  ///
  /// An attacker controls the query's embedding, so the nearest stored descriptor stands for it.
  static func knownKind(among pictures: [(match: Match, embedding: Embedding)], spread: Float)
    -> [Match]
  {
    let pictures = pictures.filter { !$0.match.isPostponed }
    guard
      let nearest = pictures.min(by: { $0.match.descriptorDistance < $1.match.descriptorDistance })
    else { return [] }
    let kind = pictures.filter {
      $0.embedding.distance(to: nearest.embedding) < sameKindBelow * spread
    }.map(\.match)
    return Set(kind.map(\.patient)).count >= 2 * places && knows(kind.compactMap(\.code))
      ? kind : []
  }

  /// Returns the first results. The n-th one has the code of the n-th nearest picture of the kind
  /// by descriptors.
  /// - Parameter sorted: pictures, the nearest first. They include the kind.
  static func first(of sorted: [Match], like kind: [Match], _ unit: ResultUnit) -> [Match] {
    var rest = sorted.filter { !$0.isPostponed }
    let robust = unit.first(
      places, of: kind.sorted().sorted { $0.descriptorDistance < $1.descriptorDistance })
    func fits(_ match: Match, _ model: Match) -> Bool {
      // The hash network may misjudge a changed copy.
      guard !match.standsOut, let code = match.code, let wanted = model.code else { return true }
      // An attacker would choose the pictures that the network has misjudged. Those are uncertain.
      let isTrusted =
        code.isCertain || match.descriptorDistance <= model.descriptorDistance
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
