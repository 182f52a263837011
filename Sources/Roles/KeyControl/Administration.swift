import Base
import Enrollment
import Keys
import Messages
import RPC

/// Describes how a new seal key, which encrypts the key store, is split into shares for officers.
public struct SealSplit: Sendable {
  public static let maximumShares = SealShare.maximumCount

  let shares: Int
  let needed: Int
  let folder: String
  let isUnattended: Bool

  /// Describes how the seal key, which encrypts the KCE's key store, is split into `shares` parts
  /// for officers. Any `needed` of these shares yield the key.
  ///
  /// Precondition: 2 <= `needed` <= `shares` <= ``maximumShares``.
  ///
  /// - Parameters:
  ///   - folder: The folder that gets the files share-1, share-2, ...
  ///   - isUnattended: Whether the whole key is kept too, so that the daemon starts without
  ///     officers.
  public init(shares: Int, needed: Int, folder: String, isUnattended: Bool) {
    precondition(
      needed >= 2 && needed <= shares && shares <= Self.maximumShares,
      "\(needed) of \(shares) shares")
    self.shares = shares
    self.needed = needed
    self.folder = folder
    self.isUnattended = isUnattended
  }

  fileprivate func write(_ key: SealKey) throws {
    do throws(DiskError) { try Runtime.disk.createDirectories(folder) } catch {
      throw KeyStoreError.file(error)
    }
    let paths = (1...shares).map { "\(folder)/share-\($0)" }
    if let taken = paths.first(where: Runtime.disk.exists) {
      throw KeyStoreError.file(.exists(path: taken))
    }
    for (share, path) in zip(key.shares(shares), paths) {
      try share.withBytes { try writeNewFile($0, to: path) }
    }
  }
}

/// What the holders of the seal key do on the machine of the key control entity. The parameter
/// `shares` has the paths of officers' shares; without any, the configured seal key is used.
extension KeyControlConfiguration {
  /// The paths of the seal key's file, and of the new key's file during a reseal. The value is nil
  /// if a command gives the key.
  var sealKeyFiles: (present: String, next: String)? {
    if case .file(let path) = sealKey { (path, path + ".new") } else { nil }
  }

  func header() throws(KeyStoreError) -> (identifier: [UInt8], neededShares: Int) {
    try KeyStoreFormat.header(KeyStore.read(storePath), path: storePath)
  }

  /// The configured seal key; nil if it is split, and its file or command does not give it.
  func storedSealKey() throws(KeyStoreError) -> SealKey? {
    let (identifier, needed) = try header()
    if let next = sealKeyFiles?.next, let key = try? SealKey(.file(next)),
      key.identifier == identifier
    {
      return key
    }
    guard needed > 0 else { return try SealKey(sealKey) }
    return (try? SealKey(sealKey)).flatMap { $0.identifier == identifier ? $0 : nil }
  }

  func openStore(shares paths: [String] = []) throws -> KeyStore {
    if paths.isEmpty, let key = try storedSealKey() { return try openStore(key) }
    let (identifier, needed) = try header()
    let shares = try paths.map { try SealShare(path: $0, of: identifier) }
    let given = Set(shares.map(\.index)).count
    guard given >= needed else { throw KeyStoreError.sharesNeeded(needed: needed, given: given) }
    guard let key = SealKey(shares: shares, needed: needed) else {
      throw KeyStoreError.sealedKey(path: storePath)
    }
    return try openStore(key)
  }

  /// Opens the key store with this seal key. Throws if the store belongs to another cluster.
  func openStore(_ key: SealKey) throws(KeyStoreError) -> KeyStore {
    let store = try KeyStore(path: storePath, sealKey: key)
    let cluster = store.contents.state.cluster
    guard cluster == common.cluster else {
      throw .wrongCluster(path: storePath, wanted: common.cluster, found: cluster)
    }
    return store
  }

  /// Locks the state directory, which keeps a second process from writing the store: two writers
  /// would lose each other's changes.
  func lockState() throws(KeyStoreError) -> any DiskLock {
    let lock: (any DiskLock)?
    do throws(DiskError) { lock = try Runtime.disk.lock("\(common.stateDirectory)/lock") } catch {
      throw .file(error)
    }
    guard let lock else { throw .inUse(path: common.stateDirectory) }
    return lock
  }

  func asDaemon<Value>(_ body: () throws -> Value) rethrows -> Value {
    let owner = FolderOwner.act(in: common.stateDirectory)
    defer { owner.stop() }
    return try body()
  }

  /// Checks that the key store opens with the configured seal key, which encrypts it. Returns a
  /// remark for the operator if only officers' shares of that key can open the store, or if this is
  /// a new standby without a store. Otherwise returns an empty text.
  public func check() throws -> String {
    if common.keyControl != nil, !Runtime.disk.exists(storePath) { return "a new standby" }
    guard let key = try storedSealKey() else {
      return "sealed, \(try header().neededShares) shares open the key store"
    }
    _ = try openStore(key)
    return ""
  }

  /// Opens the key store, and lists its keys and certificate authorities without their values. The
  /// store is encrypted under the seal key. `shares` has the paths of officers' parts of that key;
  /// if it is empty, the configuration gives the key.
  public func keys(shares: [String]) throws -> [KeySummary] {
    try openStore(shares: shares).contents.summary(at: Runtime.clock.wallTime())
  }

  /// Makes a recovery key, and writes its sheet, or one for each share.
  private func newRecoveryKey(split: SealSplit?, sheet: String?) throws -> RecoveryKey {
    let key = RecoveryKey()
    if let split {
      try key.write(
        to: (1...split.shares).map { "\(split.folder)/recovery-sheet-\($0).txt" },
        needed: split.needed, cluster: common.cluster)
    } else {
      try key.write(to: [sheet ?? sheetPath], cluster: common.cluster)
    }
    return key
  }

  /// Creates the key store of a new cluster with its certificate authority and first keys, and
  /// writes the recovery sheet. Throws if a key store exists.
  ///
  /// The store is encrypted under the configured seal key, whose file is created if it is missing.
  /// If `split` is given and not unattended, a new seal key is used that exists only as shares.
  ///
  /// - Parameters:
  ///   - split: How the seal key and the recovery key are split into shares for officers, or nil to
  ///     split neither. Each officer gets a recovery sheet in the folder of the shares.
  ///   - sheet: The path of the recovery sheet, or nil for ``sheetPath``. It is ignored with
  ///     `split`.
  public func initialize(split: SealSplit? = nil, sheet: String? = nil) throws {
    do throws(DiskError) { try Runtime.disk.createDirectories(common.stateDirectory) } catch {
      throw KeyStoreError.file(error)
    }
    guard !Runtime.disk.exists(storePath) else {
      throw KeyStoreError.file(.exists(path: storePath))
    }
    var key = SealKey()
    if split?.isUnattended ?? true {
      try makeSealKeyIfMissing()
      key = try SealKey(sealKey)
    }
    key.neededShares = split?.needed ?? 0
    try split?.write(key)
    let recoveryKey = try newRecoveryKey(split: split, sheet: sheet)
    try asDaemon {
      try KeyStore.create(
        at: storePath, cluster: common.cluster, sealKey: key, recoveryKey: recoveryKey)
    }
  }

  /// Replaces the seal key, which encrypts the key store. The daemon must be stopped. If `split` or
  /// `sheet` is given, a KCE that is no standby also gets a new recovery key.
  ///
  /// The new key is durable before the store needs it, so a crash leaves a store that opens.
  ///
  /// - Parameters:
  ///   - shares: The paths of officers' shares of the present seal key, if they are needed.
  ///   - split: How the new keys are split into shares for officers, or nil to keep them whole.
  ///   - old: The former configuration, if only that gives the present seal key; otherwise nil.
  ///   - sheet: The path for the new recovery sheet. It is ignored with `split`.
  /// - Returns: False for a standby, which keeps the recovery key of the primary KCE.
  @discardableResult
  public func reseal(shares: [String], split: SealSplit?, old: Self? = nil, sheet: String? = nil)
    throws -> Bool
  {
    let lock = try asDaemon { try lockState() }
    defer { lock.release() }
    var present = self
    present.sealKey = old?.sealKey ?? sealKey
    let store = try present.openStore(shares: shares)
    let identifier = try header().identifier
    let isPrimary = !store.contents.state.isStandby
    guard isPrimary || sheet == nil else { throw StandbyGate.refusal }
    let isUnattended = split?.isUnattended ?? true
    var key = isUnattended && sealKeyFiles == nil ? try SealKey(sealKey) : SealKey()
    guard key.identifier != identifier else { throw KeyStoreError.sameSealKey }
    key.neededShares = split?.needed ?? 0
    if let files = sealKeyFiles {
      if (try? SealKey(.file(files.next)))?.identifier == identifier { try useNextSealKey(files) }
      if Runtime.disk.exists(files.next) { try Runtime.disk.removeDurably(files.next) }
    }
    try split?.write(key)
    let recoveryKey =
      (split == nil && sheet == nil) || !isPrimary
      ? nil : try newRecoveryKey(split: split, sheet: sheet)
    if isUnattended, let next = sealKeyFiles?.next { try key.write(to: next) }
    try asDaemon {
      try store.reseal(with: key, recoveryKey: recoveryKey, at: Runtime.clock.wallTime())
    }
    guard let files = sealKeyFiles else { return isPrimary }
    if isUnattended {
      try useNextSealKey(files)
    } else if Runtime.disk.exists(files.present) {
      try Runtime.disk.removeDurably(files.present)
    }
    return isPrimary
  }

  private func useNextSealKey(_ files: (present: String, next: String)) throws {
    try Runtime.disk.rename(files.next, to: files.present)
    try Runtime.disk.synchronizeDirectory(files.present.parentFolder)
  }

  /// Writes a new random seal key, which encrypts the key store, to the configured file. Does
  /// nothing if that file exists, or if the configuration takes the key from the output of a
  /// program.
  package func makeSealKeyIfMissing() throws {
    guard let path = sealKeyFiles?.present, !Runtime.disk.exists(path) else { return }
    try SealKey().write(to: path)
  }

  /// Asks the running standby KCE on this machine to become the primary, and waits until it is.
  /// Throws UNAVAILABLE after 30 s.
  ///
  /// It asks by creating an empty file, into which the daemon writes its answer. A starting daemon
  /// deletes that file, so it is created again if it is missing.
  public func promote() async throws {
    try asDaemon { try Runtime.disk.write([], to: promotionPath) }
    defer { asDaemon { try? Runtime.disk.remove(promotionPath) } }
    for _ in 0..<300 {
      if try !Runtime.disk.contains(promotionPath) {
        try asDaemon { try Runtime.disk.write([], to: promotionPath) }
      }
      if (try? Runtime.disk.read(promotionPath, maximumBytes: 64))?.isEmpty == false { return }
      try await Runtime.clock.sleep(for: .milliseconds(100))
    }
    throw RPCError(
      .unavailable,
      "\(common.node) was not promoted: it must run as a standby, have all keys, and hear from"
        + " the masters; see the runbook kce-sealed")
  }

  /// Sends an officer's share of the seal key, which encrypts the key store, to the daemon that
  /// waits to open that store. `path` is the file with the share.
  ///
  /// - Returns: How many different shares the daemon has and needs, or nil if it is unsealed now.
  public func unseal(share path: String) async throws -> (given: Int, needed: Int)? {
    let (identifier, needed) = try header()
    return try await Unsealing(stateDirectory: common.stateDirectory).send(
      SealShare(path: path, of: identifier)
    ).map { ($0, needed) }
  }

  /// Makes a one-time token with which a new member enrols, and writes it to a join file at `path`,
  /// together with the certificate of the cluster's certificate authority. Removes the token if the
  /// file cannot be written. Returns the new member's identity.
  ///
  /// - Parameters:
  ///   - replaces: Whether a member with the name in `request` may exist already. Its present key
  ///     is then revoked when the token is used.
  ///   - shares: The paths of officers' shares of the seal key, which opens the key store. If there
  ///     are none, the configuration gives that key.
  public func makeJoinFile(
    _ request: CreateTokenRequest, replaces: Bool = false, shares: [String] = [], path: String
  ) throws -> Identity {
    let contents = try openStore(shares: shares).contents
    guard !contents.state.isStandby else { throw StandbyGate.refusal }
    if !replaces { try contents.checkIsFree(request.name) }
    guard !Runtime.disk.exists(path) else { throw KeyStoreError.file(.exists(path: path)) }
    let authority = try contents.firstTrustedAuthority(at: Runtime.clock.wallTime())
    let created = try asDaemon { try tokens.create(request, origin: .sealKey(replaces: replaces)) }
    let file = JoinFile(
      identity: created.identity, token: created.secret, authorityPEM: authority.pem,
      settings: common.publicAddress.map { "key_control = \"\($0)\"\n" } ?? "")
    do { try writeNewFile(file.encoded(), to: path) } catch {
      tokens.withdraw(created)
      throw error
    }
    return created.identity
  }
}
