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

  /// Of at most 48.
  private static let certainFrom: Int8 = 30
  private static let places = 20

  /// The n-th result gets the code of the n-th nearest by descriptors, if that is certain.
  /// - Parameter sorted: pictures, the nearest first.
  static func first(of sorted: [Match], _ unit: ResultUnit) -> [Match] {
    var rest = sorted.filter { !$0.isPostponed }
    let robust = unit.first(
      places, of: rest.sorted { $0.descriptorDistance < $1.descriptorDistance })
    return robust.map { model in
      // The hash network may misjudge a changed copy.
      let at = rest.firstIndex {
        $0.standsOut || $0.code == nil || model.code?.isCertain != true
          || $0.code?.bits == model.code?.bits
      }
      let chosen = rest.remove(at: at ?? 0)
      rest.removeAll { unit != .picture && unit.name(of: $0) == unit.name(of: chosen) }
      return chosen
    }
  }
}
