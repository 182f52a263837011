import Base
import Messages
import RPC

/// A key, without regard to its versions.
public struct KeyName: Hashable, Sendable, CustomStringConvertible {
  public let kind: KeyKind
  /// SITE:COLLECTION for an image key, the site for an id secret, otherwise empty.
  public let scope: String

  public init(_ kind: KeyKind, scope: String = "") { (self.kind, self.scope) = (kind, scope) }

  public static let threshold = KeyName(.threshold)
  public static let index = KeyName(.index)
  public static let authority = KeyName(.authority)
  public static let root = KeyName(.root)

  public static func image(_ collection: CollectionName) -> KeyName {
    KeyName(.image, scope: "\(collection)")
  }

  /// The site's id secret.
  public static func identity(of site: String) -> KeyName { KeyName(.identity, scope: site) }

  /// Nil unless this is an image key.
  public var collection: CollectionName? { kind == .image ? CollectionName(scope) : nil }

  /// Nil for the keys of the whole cluster.
  public var site: String? { kind == .identity ? scope : collection?.site }

  public var description: String { scope.isEmpty ? kind.name : "\(kind.name) of \(scope)" }
}

/// One version of a key.
public struct KeyID: Hashable, Sendable, CustomStringConvertible {
  public let name: KeyName
  public let version: UInt32

  public init(_ name: KeyName, _ version: UInt32) { (self.name, self.version) = (name, version) }

  /// "index/2", "image/1 of main:default"
  public var description: String {
    "\(name.kind.name)/\(version)" + (name.scope.isEmpty ? "" : " of \(name.scope)")
  }
}

/// Series of one site that share a key and its grants.
public struct CollectionName: Hashable, Sendable, CustomStringConvertible {
  /// Every site has this collection. It cannot be granted to other sites.
  public static let defaultName = "default"

  public let site: String
  public let name: String

  public init(site: String, name: String = defaultName) {
    self.site = site
    self.name = name
  }

  /// - Parameter stated: as in a row, which states the default collection as an empty text.
  public init(site: String, stated: String) {
    self.init(site: site, name: stated.isEmpty ? Self.defaultName : stated)
  }

  /// Reads SITE:NAME.
  public init?(_ text: String) {
    let parts = text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
    guard parts.count == 2, Identity.isName(parts[0]), Identity.isName(parts[1]) else {
      return nil
    }
    self.init(site: parts[0], name: parts[1])
  }

  public var description: String { "\(site):\(name)" }
}

/// The collections that a user's daemon may open: those of its site, and those granted to it.
public struct CollectionAccess: Sendable {
  private let site: String
  private let granted: Set<String>

  public init(of user: Identity, grants: [Grant]) {
    let site = user.site
    self.site = site
    granted = Set(
      grants.filter { $0.site == site && ($0.node.isEmpty || $0.node == user.node) }.map(
        \.collection))
  }

  public func opens(_ collection: CollectionName) -> Bool {
    collection.site == site || granted.contains("\(collection)")
  }

  public func opensAny(of other: String) -> Bool {
    other == site || granted.contains { $0.hasPrefix(other + ":") }
  }

  /// Changes with the grants; empty without any.
  public var digest: [UInt8] {
    granted.isEmpty ? [] : sha256(Array(granted.sorted().joined(separator: " ").utf8))
  }
}

extension SealedRow {
  /// The keys that its seals name after their format version.
  public func keys(at site: String) -> [KeyID] {
    let own = UInt32(bigEndian: sealed, at: 1).map { KeyID(.image(CollectionName(site: site)), $0) }
    let collection = CollectionName(site: site, stated: facts?.collection ?? "")
    let share = UInt32(bigEndian: shared, at: 1).map { KeyID(.image(collection), $0) }
    return [own, kind == .object ? share : nil].compactMap { $0 }
  }
}

extension KnownKey {
  public init(_ id: KeyID, fingerprint: [UInt8] = []) {
    self.init(
      kind: id.name.kind, version: id.version, fingerprint: fingerprint, scope: id.name.scope)
  }

  public var name: KeyName { KeyName(kind, scope: scope) }
  public var id: KeyID { KeyID(name, version) }

  /// Grows with each change of the state: open, closed, retired, closed again, and so on.
  public var stage: Int { Int(state.rawValue) + 2 * Int(revivals) }
}

extension [KnownKey] {
  /// The first names for a message: "index/3, threshold/2".
  public var names: String {
    prefix(8).map { "\($0.id)" }.joined(separator: ", ")
      + (count > 8 ? " and \(count - 8) more" : "")
  }
}

extension [KeyUsage] {
  /// For a message about keys that the cluster lacks.
  public var missingKeysText: String {
    let counts = Dictionary(map { ($0.key?.id, $0.records) }) { $0.addingClamped($1) }
    let texts = counts.map { "\($0?.description ?? "?") (\($1) records)" }.sorted()
    return
      "files cannot be opened, because keys are missing: "
      + texts.prefix(8).joined(separator: ", ") + "; see the runbook restore"
  }
}

extension SignedInventory {
  /// Empty if the inventory cannot be decoded. The signature is not checked.
  public var keys: [KnownKey] { (try? KeyInventory(decoding: inventory))?.keys ?? [] }

  /// Grows with every change, because keys are only added and their states only advance.
  public var revision: Int { keys.reduce(0) { $0 + 1 + $1.stage } }
}

extension KeyKind {
  /// The name in logs and messages.
  public var name: String {
    switch self {
    case .image: "image"
    case .threshold: "threshold"
    case .index: "index"
    case .identity: "identity"
    case .authority: "authority"
    default: "kind-\(rawValue)"
    }
  }
}
