import Campaigns
import Enrollment
import Messages

/// The models that a daemon uses. Invariant: the site has accepted or configured each of them.
struct ModelChoice: Equatable {
  let current: RegisteredModel
  /// Of another code space: the former model, or else a candidate.
  let second: RegisteredModel?
  let searchesSecond: Bool

  init(_ catalog: ModelCatalog, accepted: [String], configured: RegisteredModel) {
    let usable = catalog.live.filter { accepted.contains($0.version) }
    let activated = catalog.activated.compactMap { version in
      usable.first { $0.version == version }
    }
    let current = activated.last ?? configured
    let otherSpaces = Set(catalog.live.map(\.codeSpace)).subtracting([current.codeSpace])
    let former = ([configured] + activated).last { otherSpaces.contains($0.codeSpace) }
    self.current = current
    second = former ?? usable.last { otherSpaces.contains($0.codeSpace) }
    searchesSecond = former != nil
  }

  var models: [RegisteredModel] { [current, second].compactMap { $0 } }
}

extension ModelCatalog {
  /// The models whose codes a user is likely to meet. Their number is limited, because they stay in
  /// memory.
  var recent: [RegisteredModel] {
    let live = self.live
    let versions = (live.prefix(1) + live.suffix(3)).map(\.version) + activated.suffix(4)
    return live.filter { versions.contains($0.version) }
  }
}
