import Base
import Messages
import RPC

/// The name of a key, which all its versions share: its kind and its scope.
public struct KeyName: Hashable, Sendable, CustomStringConvertible {
  public let kind: KeyKind
  /// What the key belongs to: SITE:COLLECTION for the image key that encrypts a collection's rows,
  /// the site's name for the secret from which a site derives its ids, and an empty text for a key
  /// of the whole cluster.
  public let scope: String

  public init(_ kind: KeyKind, scope: String = "") {
    self.kind = kind
    self.scope = scope
  }

  public static let threshold = KeyName(.threshold)
  public static let index = KeyName(.index)
  public static let authority = KeyName(.authority)
  public static let root = KeyName(.root)

  public static func image(_ collection: CollectionName) -> KeyName {
    KeyName(.image, scope: "\(collection)")
  }

  /// Returns the name of a site's id secret: the key from which the site derives the ids of its
  /// patients, studies, series and files, and the keyed hashes by which masters find them.
  public static func identity(of site: String) -> KeyName { KeyName(.identity, scope: site) }

  /// The collection of an image key, or nil for other kinds of keys.
  public var collection: CollectionName? { kind == .image ? CollectionName(scope) : nil }

  /// The site to which the key belongs, or nil for a key of the whole cluster.
  public var site: String? { kind == .identity ? scope : collection?.site }

  public var description: String { scope.isEmpty ? kind.name : "\(kind.name) of \(scope)" }
}

/// The name and number of one version of a key.
public struct KeyID: Hashable, Sendable, CustomStringConvertible {
  public let name: KeyName
  public let version: UInt32

  public init(_ name: KeyName, _ version: UInt32) {
    self.name = name
    self.version = version
  }

  /// The key's kind, version and scope, such as "index/2" or "image/1 of main:default".
  public var description: String {
    "\(name.kind.name)/\(version)" + (name.scope.isEmpty ? "" : " of \(name.scope)")
  }
}

/// The name of a collection: series of one site that share a key and its grants.
public struct CollectionName: Hashable, Sendable, CustomStringConvertible {
  /// The name of the collection that every site has. It cannot be granted to other sites.
  public static let defaultName = "default"

  public let site: String
  public let name: String

  public init(site: String, name: String = defaultName) {
    self.site = site
    self.name = name
  }

  /// Creates the name of a collection of `site` from the text that a row stores for it.
  ///
  /// - Parameter stated: the collection's name without the site. An empty text means the site's
  ///   default collection.
  public init(site: String, stated: String) {
    self.init(site: site, name: stated.isEmpty ? Self.defaultName : stated)
  }

  /// Parses a collection's name of the form SITE:NAME. Returns nil if it is malformed.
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

  /// A SHA-256 of the granted collections, which shows when the grants change. Empty if there are
  /// no grants.
  public var digest: [UInt8] {
    granted.isEmpty ? [] : sha256(Array(granted.sorted().joined(separator: " ").utf8))
  }
}

extension SealedRow {
  /// Returns the names and versions of the keys under which the row is encrypted: the key of the
  /// site's default collection and, for a shared object, also the key of its collection. They are
  /// read from the headers of the encrypted parts, without decrypting.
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

  /// A number that grows with each change of the key's state. Of two reports about one key, the one
  /// with the higher number is newer.
  ///
  /// A key is first open (in use), then closed (it encrypts no new data), then retired (destroyed).
  /// If an older copy of the key store brings a retired key back, the key is closed again, and the
  /// number still grows.
  public var stage: Int { Int(state.rawValue) + 2 * Int(revivals) }
}

extension [KnownKey] {
  /// The names of the first eight keys for a message, such as "index/3, threshold/2".
  public var names: String {
    prefix(8).map { "\($0.id)" }.joined(separator: ", ")
      + (count > 8 ? " and \(count - 8) more" : "")
  }
}

extension [KeyUsage] {
  /// A message for operators that names these keys as missing, with the number of records that need
  /// each.
  public var missingKeysText: String {
    let counts = Dictionary(map { ($0.key?.id, $0.records) }) { $0.addingClamped($1) }
    let texts = counts.map { "\($0?.description ?? "?") (\($1) records)" }.sorted()
    return
      "files cannot be opened, because keys are missing: "
      + texts.prefix(8).joined(separator: ", ") + "; see the runbook restore"
  }
}

extension SignedInventory {
  /// The entries of this signed list of the cluster's keys, or none if the list cannot be decoded.
  /// The signature is not checked.
  public var keys: [KnownKey] { (try? KeyInventory(decoding: inventory))?.keys ?? [] }

  /// A number that grows with every change of this signed list of the cluster's keys, so that the
  /// newer of two lists can be recognized. Keys are only added, and their states only advance.
  public var revision: Int { keys.reduce(0) { $0 + 1 + $1.stage } }
}

extension KeyKind {
  /// The name of this kind of key in logs and messages.
  public var name: String {
    switch self {
    case .image: "image"
    case .threshold: "threshold"
    case .index: "index"
    case .identity: "identity"
    case .authority: "authority"
    case .audit: "audit"
    default: "kind-\(rawValue)"
    }
  }
}
