import Messages
import RPC

extension ModelCatalog {
  public static let maximumModels = 128

  public subscript(version: String) -> RegisteredModel? { models.first { $0.version == version } }

  public var current: RegisteredModel? { activated.last.flatMap { self[$0] } }

  /// The models whose code space is not retired.
  public var live: [RegisteredModel] { models.filter { !retiredSpaces.contains($0.codeSpace) } }

  /// The models that a new one of the space is measured against: the first, the newest, and the
  /// last two activated ones.
  public func peers(in space: String) -> [RegisteredModel] {
    let all = models.filter { $0.codeSpace == space }
    let used = activated.filter { self[$0]?.codeSpace == space }.suffix(2)
    return all.filter { $0 == all.first || $0 == all.last || used.contains($0.version) }
  }

  public static let maximumFileBytes = 512 << 20

  /// The encoder or head whose version starts with these digits, if there is exactly one.
  public func searchModel(startingWith digits: String) -> SearchModel? {
    let found = searchModels.filter { $0.version.hasPrefix(digits) }
    return digits.utf8.count >= 8 && found.count == 1 ? found[0] : nil
  }

  /// The encoder and the head of each key that were activated last, among the admitted ones.
  public func currentSearchModels(where admits: (SearchModel) -> Bool = { _ in true })
    -> [SearchModel]
  {
    var seen: Set<String?> = []
    return activatedSearchModels.reversed().compactMap(searchModel).filter {
      admits($0) && seen.insert($0.kind == .encoder ? nil : $0.name).inserted
    }
  }

  /// The one model whose version starts with these digits.
  public func model(startingWith digits: String) throws(RPCError) -> RegisteredModel {
    let found = models.filter { $0.version.hasPrefix(digits) }
    guard digits.utf8.count >= 8, found.count <= 1 else {
      throw RPCError(.invalidArgument, "give more digits of the model's version, at least 8")
    }
    guard let model = found.first else {
      throw RPCError(.unknownModel, "no such model is published; see 'sfmedir admin model status'")
    }
    return model
  }
}

extension String {
  /// The digits of a model's version that people see.
  public var shortVersion: String { String(prefix(16)) }
}
