import Base
import Messages

/// All versions of a node's keys, and what the node knows about the cluster's other keys.
///
/// It is written to disk only by ``SealedKeyFile``.
public final class KeyRing: Sendable {
  public static let keyBytes = 32
  public static let fingerprintBytes = 8
  public static let defaultCodeSpaces = ["radiology-1"]

  let held: [KeyID: SecretBytes]
  /// The versions in `held`, ascending.
  private let versions: [KeyName: [UInt32]]
  /// All keys of the cluster.
  private let known: [KeyID: KnownKey]
  /// The list of all the cluster's keys, as the key control entity has signed it when it delivered
  /// this ring.
  public let inventory: SignedInventory?
  public let codeSpaces: [String]
  /// The grants, which open collections to other sites. Only masters receive them.
  public let grants: [Grant]
  /// Whether these keys decrypt the records of the node's own site only in their pseudonymised
  /// form, as other sites see them.
  public let opensOnlyPseudonymised: Bool

  /// Creates a ring from a node's keys and what it knows about the cluster's keys.
  ///
  /// - Parameters:
  ///   - keys: the keys that the node holds, of 32 bytes each.
  ///   - codeSpaces: the names of the code spaces that the cluster accepts.
  ///   - known: the descriptions of all the cluster's keys, without their secret values. The keys
  ///     in `keys` may be omitted.
  ///   - grants: the grants that open collections to other sites.
  ///   - inventory: the list of the cluster's keys as the KCE has signed it, if the node has one.
  public init(
    keys: [KeyID: SecretBytes], codeSpaces: [String] = KeyRing.defaultCodeSpaces,
    known: [KnownKey] = [],
    grants: [Grant] = [], inventory: SignedInventory? = nil
  ) {
    var all = Dictionary(known.map { ($0.id, $0) }) { first, _ in first }
    for (id, key) in keys {
      precondition(key.count == Self.keyBytes, "a key has 32 bytes, not \(key.count)")
      all[id, default: KnownKey(id)].fingerprint = Self.fingerprint(of: key)
    }
    held = keys
    versions = Dictionary(grouping: keys.keys, by: \.name).mapValues { $0.map(\.version).sorted() }
    self.known = all
    self.codeSpaces = codeSpaces
    self.grants = grants
    self.inventory = inventory
    opensOnlyPseudonymised = false
  }

  init(pseudonymised ring: KeyRing) {
    held = ring.held
    versions = ring.versions
    known = ring.known
    codeSpaces = ring.codeSpaces
    grants = ring.grants
    inventory = ring.inventory
    opensOnlyPseudonymised = true
  }

  convenience init(keys: [KeyID: SecretBytes], _ reply: FetchKeysReply) {
    self.init(
      keys: keys, codeSpaces: reply.codeSpaces, known: reply.inventory?.keys ?? [],
      grants: reply.grants, inventory: reply.inventory)
  }

  /// Returns 8 bytes that distinguish keys of the same name and version, and reveal nothing else
  /// about them.
  public static func fingerprint(of key: SecretBytes) -> [UInt8] {
    key.withBytes {
      HKDF.derive(
        salt: [], inputKeyMaterial: $0, info: "SFMedIR/fingerprint/1", byteCount: fingerprintBytes)
    }
  }

  /// Returns the fingerprint of a version of a key: 8 bytes that identify the key without revealing
  /// it. Returns nil if the cluster has no such key.
  public func fingerprint(_ name: KeyName, version: UInt32) -> [UInt8]? {
    known[KeyID(name, version)]?.fingerprint
  }

  /// Returns the highest version of a key, which encrypts new data, or nil if this node holds none.
  public func current(_ name: KeyName) -> (version: UInt32, key: SecretBytes)? {
    guard let version = versions[name]?.last, let key = key(name, version: version) else {
      return nil
    }
    return (version, key)
  }

  /// Returns a version of a key, or nil if this node does not hold it.
  public func key(_ name: KeyName, version: UInt32) -> SecretBytes? { held[KeyID(name, version)] }

  /// Returns the versions of a key that this node holds, in ascending order.
  public func versions(_ name: KeyName) -> [UInt32] { versions[name] ?? [] }

  /// Returns the highest version among this node's keys of a kind, or 0 if it has none.
  public func highestVersion(_ kind: KeyKind) -> UInt32 {
    held.keys.filter { $0.name.kind == kind }.map(\.version).max() ?? 0
  }

  /// The cluster's key versions that are closed: masters accept no new data under them, and the
  /// data that they protect must be encrypted again under newer versions.
  public var closed: [KnownKey] { known.values.filter { $0.state == .closed } }

  public var retired: [KeyID] { known.values.filter { $0.state == .retired }.map(\.id) }

  /// Whether this version of a key is missing from the ring's list of the cluster's keys, or is
  /// listed as destroyed (retired).
  public func lacks(_ id: KeyID) -> Bool { (known[id]?.state ?? .retired) == .retired }

  /// Returns whether this node belongs to `site`. The test is whether the node holds the key of
  /// that site's default collection, which other sites never get.
  public func isAt(_ site: String) -> Bool { meets(.current(.image(CollectionName(site: site)))) }

  public func meets(_ need: KeyNeed) -> Bool {
    switch need {
    case .key(let name, let version): key(name, version: version) != nil
    case .current(let name): versions[name] != nil
    case .version(let name, let version): known[KeyID(name, version)] != nil
    case .codeSpace(let name): codeSpaces.contains(name)
    }
  }

  /// Merges a later delivery into these keys. Drops a key that is retired or no longer granted, but
  /// keeps one that the key store has lost or replaced.
  ///
  /// - Returns: the merged keys, and each key that the later delivery lacks or contradicts.
  func merged(with later: KeyRing) -> (ring: KeyRing, contradictions: [String]) {
    var contradictions: [String] = []
    var keys = later.held
    for (id, key) in held where later.known[id]?.fingerprint != known[id]?.fingerprint {
      contradictions.append("\(later.known[id] == nil ? "lacks" : "has another key as") \(id)")
      keys[id] = key
    }
    if contradictions.isEmpty { return (later, []) }
    return (later.with(keys, inventory), contradictions.sorted())
  }

  /// Whether the other ring holds a key that this one lists as retired.
  func hasRetired(anyOf other: KeyRing) -> Bool {
    other.held.keys.contains {
      guard let own = known[$0], let theirs = other.known[$0] else { return false }
      return own.state == .retired && own.fingerprint == theirs.fingerprint
        && own.stage > theirs.stage
    }
  }

  /// Whether two rings are equal except for their signatures. Each delivery signs the inventory
  /// again, so those may differ.
  func hasSameContent(as other: KeyRing) -> Bool {
    held == other.held && codeSpaces == other.codeSpaces && grants == other.grants
      && inventory?.inventory == other.inventory?.inventory
  }

  /// Uses another inventory if it is newer.
  func knowing(_ other: SignedInventory?) -> KeyRing {
    (other?.revision ?? 0) > (inventory?.revision ?? 0) ? with(held, other) : self
  }

  private func with(_ keys: [KeyID: SecretBytes], _ inventory: SignedInventory?) -> KeyRing {
    KeyRing(
      keys: keys, codeSpaces: codeSpaces, known: Array(known.values), grants: grants,
      inventory: inventory)
  }
}

/// A key or code space that a node needs for a piece of data.
public enum KeyNeed: Hashable, Sendable {
  /// A requirement that this node holds the given version of the named key.
  case key(KeyName, version: UInt32)
  /// A requirement that this node holds at least one version of the named key.
  case current(KeyName)
  /// A requirement that the given version of the named key exists in the cluster. This node need
  /// not hold it.
  case version(KeyName, UInt32)
  case codeSpace(String)
}
