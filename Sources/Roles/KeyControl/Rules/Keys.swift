import Base
import Enrollment
import Keys
import Messages
import RPC

/// The versions of keys, from their creation to their destruction.
extension KeyStoreContents {
  /// The largest number of versions of one key that are not retired. A search sends a code for each
  /// version of K_IDX. The limit also keeps one officer from filling the inventory: only several
  /// together can retire a version.
  static let maximumLiveVersions = 16
  private static let maximumLiveKeysOfSite = 256
  /// The largest size of the inventory, because inventory, grants and keys must fit one message.
  static let maximumInventoryBytes = 300 << 10
  private static let inventoryLabel = Array("sfmedir-key-inventory-1\n".utf8)

  var inventory: KeyInventory {
    KeyInventory(cluster: state.cluster, keys: state.keys, promotionTerm: term)
  }

  var liveKeys: [KnownKey] { state.keys.filter { $0.state != .retired } }

  /// The newest version of each key.
  var currentKeys: [KeyName: KnownKey] {
    Dictionary(liveKeys.map { ($0.name, $0) }) { $0.version > $1.version ? $0 : $1 }
  }

  func currentKey(_ name: KeyName) -> KnownKey? { currentKeys[name] }

  func signedInventory(at now: Timestamp) throws -> SignedInventory {
    let bytes = inventory.encoded()
    return SignedInventory(
      inventory: bytes,
      signature: try authority(at: now).key.signature(for: Self.inventoryLabel + bytes))
  }

  func hasSigned(_ signed: SignedInventory, by authorities: [[UInt8]]? = nil) -> Bool {
    hasSigned(Self.inventoryLabel + signed.inventory, signature: signed.signature, by: authorities)
  }

  /// The keys that a node receives.
  func keys(for node: Identity) -> [KeyID: SecretBytes] {
    if node.role == .keyControl { return secrets.filter { $0.key == Self.rootKey } }
    let kinds = node.role.profile.keys
    let access = CollectionAccess(of: node, grants: acceptedGrants)
    return secrets.filter { id, _ in
      guard kinds.contains(id.name.kind) else { return false }
      if id.name.scope.isEmpty { return true }
      return node.role == .imageUser
        ? id.name.collection.map(access.opens) == true : id.name.site == node.site
    }
  }

  /// All keys and authorities, ordered by kind, scope and version.
  func summary(at now: Timestamp) -> [KeySummary] {
    let current = currentKeys
    let keys = state.keys.sorted {
      ($0.kind.rawValue, $0.scope, $0.version) < ($1.kind.rawValue, $1.scope, $1.version)
    }
    let authorities = zip(state.authorities, UInt32(1)...).map { stored, version in
      let start: Timestamp = Certificate(der: stored.certificate)?.startsAt ?? .earliest
      let key = KnownKey(
        kind: .authority, version: version,
        fingerprint: Array(sha256(stored.certificate).prefix(KeyRing.fingerprintBytes)),
        state: secrets[KeyID(.authority, version)] == nil ? .retired : .open,
        createdAtMilliseconds: (start + CertificateAuthority.backdating).milliseconds)
      return KeySummary(key: key, current: version == authorityVersion(at: now))
    }
    return keys.map { KeySummary(key: $0, current: current[$0.name] == $0) } + authorities
  }

  /// Adds the next version of a key.
  ///
  /// - Parameter isUrgent: use the room that is kept for the withdrawal of grants.
  @discardableResult
  mutating func addKey(_ name: KeyName, isUrgent: Bool = false, at now: Timestamp) throws(RPCError)
    -> KnownKey
  {
    let versions = state.keys.filter { $0.name == name }
    guard isUrgent || versions.count(where: { $0.state != .retired }) < Self.maximumLiveVersions
    else {
      throw RPCError(
        .tooManyVersions,
        "key \(name) has \(Self.maximumLiveVersions) versions; rewrap and retire old ones first")
    }
    guard inventory.encodedByteCount < Self.maximumInventoryBytes * (isUrgent ? 4 : 3) / 4 else {
      throw RPCError(.tooManyKeys, "the key store is full: it lists \(state.keys.count) keys")
    }
    guard
      isUrgent
        || liveKeys.count(where: { $0.name.site == name.site })
          < Self.maximumLiveKeysOfSite
    else {
      throw RPCError(
        .tooManyVersions,
        "the site has \(Self.maximumLiveKeysOfSite) keys; rewrap and retire old ones first")
    }
    let id = KeyID(name, (versions.map(\.version).max() ?? 0) + 1)
    let secret = SecretBytes(randomCount: KeyRing.keyBytes, entropy: Runtime.entropy)
    var key = KnownKey(id, fingerprint: KeyRing.fingerprint(of: secret))
    key.createdAtMilliseconds = now.milliseconds
    state.keys.append(key)
    secrets[id] = secret
    return key
  }

  /// The versions that a request selects, except those of other sites and, by default, retired
  /// ones. The keys of the whole cluster belong to the site that runs it.
  func selected(
    by request: KeysRequest, of caller: Identity, includingRetired: Bool = false
  ) throws(RPCError) -> [KnownKey] {
    guard request.kind != .identity else {
      throw RPCError(
        .neverRotated,
        "an id secret is never rotated: stored patients, studies and files are named with it")
    }
    var keys = (includingRetired ? state.keys : liveKeys).filter {
      $0.kind != .identity && [.unspecified, $0.kind].contains(request.kind)
    }
    keys.removeAll { ($0.name.collection?.site ?? Identity.mainSite) != caller.site }
    if !request.collection.isEmpty {
      let name = KeyName.image(try collection(request.collection, of: caller))
      keys.removeAll { $0.name != name }
    }
    guard !keys.isEmpty else {
      throw RPCError(.noSuchKey, "your site has no such key")
    }
    return keys
  }

  mutating func rotate(_ keys: [KnownKey], at now: Timestamp) throws -> [KnownKey] {
    let current = currentKeys
    return try keys.filter { current[$0.name] == $0 }.map { try addKey($0.name, at: now) }
  }

  /// Closes those versions that have a successor, and returns them.
  mutating func close(_ keys: [KnownKey]) -> [KnownKey] {
    let current = currentKeys
    return advance(keys.filter { current[$0.name] != $0 }, to: .closed)
  }

  /// Moves keys to a later state. Retiring destroys their values.
  @discardableResult
  mutating func advance(_ keys: [KnownKey], to later: KeyState) -> [KnownKey] {
    let fingerprints = Dictionary(keys.map { ($0.id, $0.fingerprint) }) { first, _ in first }
    return state.keys.indices.compactMap { place in
      let key = state.keys[place]
      guard fingerprints[key.id] == key.fingerprint, key.state.rawValue <= later.rawValue else {
        return nil
      }
      state.keys[place].state = later
      if later == .retired { secrets[key.id] = nil }
      return state.keys[place]
    }
  }

  /// Destroys versions that no record and no block needs.
  ///
  /// - Parameter leader: a fresh report. Masters refuse new records under a closed version, so a
  ///   count of 0 stays 0.
  mutating func retire(_ keys: [KnownKey], leader: LeaderReport, at now: Timestamp) throws
    -> [KnownKey]
  {
    for key in keys {
      guard key.state == .closed, let usage = leader.usage.first(where: { $0.key?.id == key.id })
      else {
        throw RPCError(.keyInUse, "the records under \(key.id) are not rewrapped yet")
      }
      guard usage.records == 0 else {
        throw RPCError(.keyInUse, "\(usage.records) records still need \(key.id)")
      }
    }
    startPurge(through: leader.appliedIndex, at: now)
    return advance(keys, to: .retired)
  }

  /// Takes the later states of keys from a signed inventory, which an older copy of the store has
  /// forgotten. It destroys no key: the masters may be as old as the store, and need it.
  ///
  /// - Returns: the versions that were retired and are back.
  mutating func adoptStates(of keys: [KnownKey]) -> [KnownKey] {
    var places = Dictionary(zip(state.keys.map(\.id), 0...)) { first, _ in first }
    var revived = [KnownKey]()
    var lost = Set<KeyID>()
    for var key in keys {
      guard let place = places[key.id] else {
        if key.state == .retired {
          places[key.id] = state.keys.count
          state.keys.append(key)
        }
        continue
      }
      let own = state.keys[place]
      guard own.fingerprint == key.fingerprint, key.stage > own.stage else { continue }
      if key.state == .retired, own.state != .retired {
        key.state = .closed
        key.revivals += 1
        revived.append(key)
      }
      // This copy was made between a retirement and a revival, so it lacks the value.
      if own.state == .retired, key.state != .retired { lost.insert(key.id) }
      state.keys[place] = key
    }
    state.keys.removeAll { lost.contains($0.id) }
    return revived
  }

}
