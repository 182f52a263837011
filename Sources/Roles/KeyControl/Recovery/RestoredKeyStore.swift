import Base
import Enrollment
import Keys
import Messages
import RPC

/// A key store that a restore has read from one root on the slaves, and that it completes from the
/// other roots (docs/design/archive.md, section 6).
package struct RestoredKeyStore: Sendable {
  var contents: KeyStoreContents
  private let serial: UInt64
  /// How many more keys are taken from later roots. A thief may have made these roots. They must
  /// not fill the store, or a rekey would fail.
  private var roomForLaterKeys = 256
  private static let maximumRevocations = 20_000
  /// The keys that a restore to an earlier time brings back into use, although they were retired
  /// (destroyed) after that time, as a later root shows.
  package internal(set) var revived: [KnownKey] = []
  /// The erasures that only other sources know, by their numbers.
  var laterErasures: [UInt64: Erasure] = [:]
  /// The certificates of the authorities in later key stores.
  var laterAuthorities: [[UInt8]] = []
  /// The keys of the restored root itself.
  let ownKeys: Set<KeyID>

  /// Decrypts a root with the recovery key. Returns nil if the key does not open it.
  package init?(_ root: SealedBlock, key: RecoveryKey) {
    guard let contents = KeyStoreContents(root: root, key: key) else { return nil }
    self.contents = contents
    serial = root.name.sequence
    ownKeys = Set(contents.state.keys.map(\.id))
  }

  package var cluster: String { contents.state.cluster }

  /// The version of the archive's storage format, as the root on the slaves states it. The value 0
  /// stands for version 1.
  package var format: UInt32 { contents.state.format }

  /// The keys of the restored key store, except those of the certificate authorities, the root and
  /// the audit.
  package var ring: KeyRing {
    KeyRing(
      keys: contents.secrets.filter { ![.authority, .root, .audit].contains($0.key.name.kind) },
      known: contents.state.keys)
  }

  /// Whether a key control entity has sealed this piece of the audit.
  package func opens(_ piece: AuditPiece) -> Bool { contents.open(piece) != nil }

  /// Merges another version of the root, the sealed key store on the slaves, into this key store.
  /// Pass the roots in the order of their serial numbers.
  ///
  /// This store takes the keys that it lacks, because nodes may hold them. From a later root it
  /// also takes the revocations, the withdrawals of grants and the erasures.
  ///
  /// - Parameter isLater: Whether the other root arrived after the time to which the restore
  ///   returns.
  package mutating func merge(_ other: RestoredKeyStore, isLater: Bool) {
    let theirs = other.contents
    for key in theirs.state.keys where key.version < 1 << 30 && key.revivals < 1 << 30 {
      take(key, of: theirs, isLater: isLater)
    }
    contents.takeAuditKeys(of: theirs)
    // A thief must not be able to use up the serial numbers.
    if other.serial < BlockName.sequenceLimit / 2 {
      contents.state.rootSerial = max(contents.state.rootSerial, other.serial)
    }
    guard isLater else { return }
    contents.state.grants.removeAll { !theirs.state.grants.contains($0) }
    var revoked = Set(contents.state.revocations.map(\.keyDigest))
    for revocation in theirs.state.revocations
    where revoked.count < Self.maximumRevocations && revocation.encodedByteCount <= 200
      && revoked.insert(revocation.keyDigest).inserted
    {
      contents.add(
        revocation, by: "restored from a later root", at: Runtime.clock.wallTime())
    }
    takeErasures(of: theirs)
  }

  private mutating func take(_ key: KnownKey, of other: KeyStoreContents, isLater: Bool) {
    guard let place = contents.state.keys.firstIndex(where: { $0.id == key.id }) else {
      // A second id secret would give the site's patients other ids.
      let isNewSite = key.kind == .identity && contents.currentKey(key.name) == nil
      guard isNewSite || [.image, .index, .threshold].contains(key.kind) else { return }
      if isLater {
        guard roomForLaterKeys > 0, key.encodedByteCount <= 200 else { return }
        roomForLaterKeys -= 1
      }
      contents.state.keys.append(key)
      contents.secrets[key.id] = other.secrets[key.id]
      return
    }
    let own = contents.state.keys[place]
    guard isLater, key.state == .retired, own.state != .retired, key.stage > own.stage else {
      return
    }
    // Nodes take the state with the higher stage.
    contents.state.keys[place].revivals = key.revivals + 2
    revived.append(own)
  }

  /// The names of all present and former members.
  package var names: [String] { contents.state.members.map(\.name) }

  /// The settings of the former key control entity, as lines for its configuration file. The list
  /// is empty if the root has none.
  package var settings: [String] {
    let state = contents.state
    guard state.officersNeeded > 0 else { return [] }
    return [
      "officers_needed = \(state.officersNeeded)", "certificate_days = \(state.certificateDays)",
      "code_spaces = \(JSONValue(state.codeSpaces).text)",
    ]
  }

  /// Revokes the certificates of all daemons that serve the whole cluster, such as masters and
  /// slaves, and of the daemons of the site "main". After a restore, a new server replaces them.
  package mutating func revokeDaemons() throws {
    for entry in contents.directory
    where Role(rawValue: entry.role)?.servesOneSite == false
      || Identity.site(of: entry.node) == Identity.mainSite
    {
      try contents.revoke(entry.node, by: "a restore", at: Runtime.clock.wallTime())
    }
    contents.state.primary = ""
  }

  /// Locks out a thief of the key control entity: drops all members, and makes a new certificate
  /// authority, new versions of the keys and a new recovery key, whose sheet it writes to `sheet`.
  /// The thief keeps the keys of the files that are stored already.
  package mutating func rekey(sheet: String) throws {
    let now = Runtime.clock.wallTime()
    let old = contents.state
    contents.state = KeyStoreState(
      cluster: old.cluster, rootSerial: old.rootSerial, keys: old.keys, grants: old.grants,
      erasures: old.erasures, purge: old.purge, format: old.format)
    contents.secrets = contents.secrets.filter { $0.key.name != .authority }
    try contents.addAuthority(usedFrom: .earliest, at: now)
    let authority = try contents.authority(at: now).key
    for (place, erasure) in old.erasures.enumerated() {
      contents.state.erasures[place].order?.signature = authority.signature(
        for: erasure.order?.signedBytes ?? [])
    }
    for name in contents.currentKeys.keys where name.kind != .identity {
      try contents.addKey(name, isUrgent: true, at: now)
    }
    contents.addAuditKey(at: now)
    let key = RecoveryKey()
    try key.write(to: [sheet], cluster: cluster)
    contents.use(key, at: now)
  }

  /// Whether one officer could decide alone after a rekey, although decisions take two now. A rekey
  /// drops the register, which is all that overrules the setting of an installation's first day.
  package func rekeyLosesSecondOfficer(under configuration: KeyControlConfiguration) -> Bool {
    configuration.policy.officersNeeded < 2 && contents.state.officersNeeded >= 2
  }

  /// Checks that this key store can be installed. Throws if the configuration is for another
  /// cluster, or if its daemon is running.
  package func check(_ configuration: KeyControlConfiguration) throws {
    let wanted = configuration.common.cluster
    guard wanted == cluster else {
      throw KeyStoreError.wrongCluster(path: "on the slaves", wanted: wanted, found: cluster)
    }
    try Runtime.disk.createDirectories(configuration.common.stateDirectory)
    try configuration.asDaemon { try configuration.lockState() }.release()
  }

  /// Writes the restored key store to the configured state directory, encrypted under the
  /// configured seal key. Creates that key's file if it is missing. A present store stays as
  /// `key-store.previous`.
  package func install(as configuration: KeyControlConfiguration) throws {
    try check(configuration)
    let lock = try configuration.asDaemon { try configuration.lockState() }
    defer { lock.release() }
    try configuration.makeSealKeyIfMissing()
    var contents = contents
    let now = Runtime.clock.wallTime()
    // A root does not record renewals, and a later revocation must outlast renewed certificates.
    for (place, member) in contents.state.members.enumerated() where member.isActive {
      contents.state.members[place].expiresAtMilliseconds = max(
        member.expiresAtMilliseconds, (now + configuration.policy.nodeLifetime).milliseconds)
    }
    try contents.promote(configuration.common.node, at: now)
    let bytes = KeyStoreFormat.seal(
      contents, sealKey: try SealKey(configuration.sealKey), entropy: Runtime.entropy)
    let path = configuration.storePath
    try configuration.asDaemon {
      _ = try configuration.tokens.removeAll()
      try Runtime.disk.write(bytes, to: path, keepingPrevious: path + ".previous")
    }
  }
}
