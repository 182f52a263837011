import Base
import Glibc
import Messages
import RPC

/// The KCE's keys and its register of members, in memory and in a sealed file.
///
/// Readers see a change only after it is durable, unless it may wait for room on a full disk.
final class KeyStore: Sendable {
  let path: String
  private let sealKey: SealKey
  private let current: Locked<KeyStoreContents>
  /// Whether the contents have a change that waits for room on the disk.
  private let isAhead = Locked(false)
  /// Lets one change run at a time. Readers do not wait.
  private let changes = AdmissionGate(
    name: "changes of the key store", places: 1, bytes: 1, queueLimit: 4096)

  init(path: String, sealKey: SealKey) throws(KeyStoreError) {
    let bytes = try Self.read(path)
    var sealKey = sealKey
    sealKey.neededShares = try KeyStoreFormat.header(bytes, path: path).neededShares
    self.path = path
    self.sealKey = sealKey
    let contents = try KeyStoreFormat.open(bytes, sealKey: sealKey, path: path)
    // The next change would drop the fields that this version does not know.
    guard contents.state.format <= ClusterLevel.highest else {
      throw .laterFormat(path: path, contents.state.format)
    }
    current = Locked(contents)
  }

  /// Writes a key store for a new cluster. Throws if the file exists.
  static func create(
    at path: String, cluster: String, sealKey: SealKey, recoveryKey: RecoveryKey = RecoveryKey(),
    clock: any Clock = Runtime.clock
  ) throws {
    var contents = try KeyStoreContents(cluster: cluster, at: clock.wallTime())
    contents.use(recoveryKey, at: clock.wallTime())
    try writeNewFile(
      KeyStoreFormat.seal(contents, sealKey: sealKey, entropy: Runtime.entropy), to: path)
  }

  static func read(_ path: String) throws(KeyStoreError) -> [UInt8] {
    do {
      return try Runtime.disk.readSecret(path, maximumBytes: KeyStoreFormat.maximumFileBytes)
    } catch {
      throw .file(error)
    }
  }

  var contents: KeyStoreContents { current.withLock { $0 } }

  /// Changes a copy of the contents, writes it, and only then shows it to readers. If `body`
  /// throws, nothing changes.
  ///
  /// - Parameter mayWait: Whether the change may stay in memory while the disk is full.
  func change<Value: Sendable>(
    for caller: Identity? = nil, mayWait: Bool = false,
    _ body: @escaping @Sendable (inout KeyStoreContents) throws -> Value
  ) async throws -> Value {
    try await changes.run(for: caller) {
      try await blocking { [self] in try changeAlone(mayWait: mayWait, body) }
    }
  }

  /// Writes the changes that have waited for room on the disk, if there are any.
  func catchUp() async throws {
    guard isAhead.withLock({ $0 }) else { return }
    try await changes.run(for: nil) {
      try await blocking { [self] in try write(contents, sealKey, keepsPrevious: true) }
    }
  }

  /// Makes a change like ``change(for:mayWait:_:)``, but blocks. The caller ensures that no other
  /// change runs.
  func changeAlone<Value>(
    mayWait: Bool = false, _ body: (inout KeyStoreContents) throws -> Value
  ) throws -> Value {
    let before = contents
    var changed = before
    let value = try body(&changed)
    guard changed != before else { return value }
    if !changed.state.isStandby, changed.needsRoot(after: before) {
      changed.advanceRoot(at: Runtime.clock.wallTime())
      if changed.changesAccess(after: before) {
        changed.state.keysSerial = changed.state.rootSerial
      }
    }
    // A destroyed key must not live on in the previous file.
    let keepsPrevious = before.secrets.keys.allSatisfy { changed.secrets[$0] != nil }
    do throws(KeyStoreError) { try write(changed, sealKey, keepsPrevious: keepsPrevious) } catch {
      guard mayWait, case .file(let cause) = error, [ENOSPC, EDQUOT].contains(cause.code) else {
        throw error
      }
      isAhead.withLock { $0 = true }
    }
    current.withLock { [changed] in $0 = changed }
    return value
  }

  /// Seals the file with another key. This object must not be used afterwards.
  func reseal(with new: SealKey, recoveryKey: RecoveryKey? = nil, at now: Timestamp)
    throws(KeyStoreError)
  {
    var contents = contents
    if let recoveryKey { contents.use(recoveryKey, at: now) }
    try write(contents, new, keepsPrevious: false)
  }

  private func write(_ contents: KeyStoreContents, _ sealKey: SealKey, keepsPrevious: Bool)
    throws(KeyStoreError)
  {
    let bytes = KeyStoreFormat.seal(contents, sealKey: sealKey, entropy: Runtime.entropy)
    // Leave room, because encoding has a limit of its own.
    guard bytes.count <= KeyStoreFormat.maximumFileBytes / 2 else {
      throw .file(.tooLarge(path: path, maximumBytes: KeyStoreFormat.maximumFileBytes / 2))
    }
    let previous = "\(path).previous"
    do {
      if !keepsPrevious, Runtime.disk.exists(previous) { try Runtime.disk.removeDurably(previous) }
      try Runtime.disk.write(bytes, to: path, keepingPrevious: keepsPrevious ? previous : nil)
    } catch { throw .file(error) }
    isAhead.withLock { $0 = false }
  }
}
