import Base
import Glibc
import Messages
import Secrets
import SiteMessages

/// The keys of the spool's files (docs/formats/spool.md#keys).
///
/// Each run encrypts with a random key, and stores it sealed for a public key of its site. So the
/// gateway receives without any other daemon, but needs an owner to read what an earlier run has
/// left. Until it knows the public key, it stores its key bare.
///
/// Methods that change files block on the disk, and only one of them may run at a time.
final class SpoolKeys: Sendable {
  struct Key {
    let id: [UInt8]
    let secret: SecretBytes
  }

  private struct State {
    var open: [[UInt8]: SecretBytes] = [:]
    /// The sealed keys that no owner has seen yet.
    var awaited: [[UInt8]: [UInt8]] = [:]
    /// The ids of the keys that are on the disk without a seal.
    var bare: Set<[UInt8]> = []
    var publicKey: [UInt8]?
    /// The key for new files, which is durable; or why it could not be stored.
    var current: Result<Key, DiskError>
  }

  static let idBytes = 16
  private static let sealedEnding = ".key"
  private static let bareEnding = ".bare"

  private let folder: String
  private let disk: any Disk
  private let enrolment: [UInt8]
  private let state: Locked<State>

  private var publicKeyPath: String { "\(folder)/site" }

  /// Reads the stored keys.
  ///
  /// - Parameter enrolment: a value that changes when the gateway enrols anew. It may then belong
  ///   to another site, so it forgets the public key.
  init(_ folder: String, enrolment: [UInt8], disk: any Disk) throws {
    self.folder = folder
    self.disk = disk
    self.enrolment = enrolment
    var found = State(current: .failure(DiskError(operation: .open, path: folder, code: ENOKEY)))
    for name in try disk.contains(folder) ? disk.listDirectory(folder) : [] {
      let path = "\(folder)/\(name)"
      let id = [UInt8](hex: String(name.prefix(2 * Self.idBytes))) ?? []
      if name.hasSuffix(".part") { try disk.destroy(path) }
      guard var bytes = try? disk.read(path, maximumBytes: 4096) else { continue }
      defer { zero(&bytes) }
      if name.hasSuffix(Self.sealedEnding) {
        found.awaited[id] = bytes
      } else if name.hasSuffix(Self.bareEnding), bytes.count == AES256GCM.keyBytes {
        found.open[id] = SecretBytes(bytes)
        found.bare.insert(id)
      } else if name == "site", bytes.suffix(32) == sha256(enrolment + bytes.dropLast(32))[...] {
        found.publicKey = Array(bytes.dropLast(32))
      }
    }
    state = Locked(found)
    // A crash may have ended the destruction of a bare key halfway.
    for id in found.bare where found.awaited[id] != nil {
      try disk.destroy(path(id, Self.bareEnding))
      state.withLock {
        $0.open[id] = nil
        $0.bare.remove(id)
      }
    }
  }

  /// Whether the disk has a key without a seal.
  var hasBareKey: Bool { state.withLock { !$0.bare.isEmpty } }
  /// The sealed keys that an owner must open.
  var awaited: [(id: [UInt8], sealed: [UInt8])] {
    state.withLock { $0.awaited }.map { (id: $0.key, sealed: $0.value) }
      .sorted { $0.id.lexicographicallyPrecedes($1.id) }
  }

  func isAwaited(_ id: [UInt8]) -> Bool { state.withLock { $0.awaited[id] != nil } }

  subscript(id: [UInt8]) -> SecretBytes? { state.withLock { $0.open[id] } }

  func current() throws(DiskError) -> Key { try state.withLock { $0.current }.get() }

  /// Stores a key for new files, unless there is one.
  func prepare() throws {
    if (try? current()) != nil { return }
    do { try begin(for: state.withLock { $0.publicKey }) } catch let error as DiskError {
      state.withLock { $0.current = .failure(error) }
      throw error
    }
  }

  /// Deletes the keys that no file needs.
  func keepOnly(_ needed: Set<[UInt8]>) throws {
    let known = state.withLock { Set($0.awaited.keys).union($0.open.keys) }
    for id in known where !needed.contains(id) && id != (try? current())?.id {
      for ending in [Self.bareEnding, Self.sealedEnding] { try disk.destroy(path(id, ending)) }
      state.withLock {
        $0.open[id] = nil
        $0.awaited[id] = nil
        $0.bare.remove(id)
      }
    }
  }

  /// Takes an owner's answer for an awaited key. The file of a key that does not open stays, and
  /// the next start asks again.
  func take(_ secret: [UInt8], for id: [UInt8]) {
    state.withLock {
      $0.awaited[id] = nil
      if secret.count == AES256GCM.keyBytes { $0.open[id] = SecretBytes(secret) }
    }
  }

  /// Seals all keys for the site's public key, and destroys their bare copies.
  func protect(with publicKey: [UInt8]) throws {
    let before = state.withLock { $0 }
    let isNew = before.publicKey != publicKey
    // A disk may keep an overwritten block, so a key that was bare encrypts no further file.
    if isNew || (try? current()).map({ before.bare.contains($0.id) }) != false {
      try begin(for: publicKey)
    }
    for (id, secret) in before.open where isNew || before.bare.contains(id) {
      try store(Key(id: id, secret: secret), for: publicKey)
      try disk.destroy(path(id, Self.bareEnding))
      state.withLock { _ = $0.bare.remove(id) }
    }
    guard isNew else { return }
    try disk.write(publicKey + sha256(enrolment + publicKey), to: publicKeyPath)
    state.withLock { $0.publicKey = publicKey }
  }

  private func begin(for publicKey: [UInt8]?) throws {
    let key = Key(
      id: Runtime.entropy.bytes(Self.idBytes),
      secret: SecretBytes(randomCount: AES256GCM.keyBytes, entropy: Runtime.entropy))
    try disk.createDirectories(folder)
    try disk.synchronizeDirectory(folder.parentFolder)
    try store(key, for: publicKey)
    state.withLock {
      $0.open[key.id] = key.secret
      $0.current = .success(key)
      if publicKey == nil { $0.bare.insert(key.id) }
    }
  }

  private func store(_ key: Key, for publicKey: [UInt8]?) throws {
    var bytes = key.secret.withBytes { Array($0) }
    defer { zero(&bytes) }
    guard let publicKey else { return try disk.write(bytes, to: path(key.id, Self.bareEnding)) }
    guard let sealed = SealingKey.seal(bytes, to: publicKey, info: SpoolQuestion.sealInfo) else {
      throw DiskError(operation: .write, path: folder, code: EKEYREJECTED)
    }
    try disk.write(sealed, to: path(key.id, Self.sealedEnding))
  }

  private func path(_ id: [UInt8], _ ending: String) -> String { "\(folder)/\(id.hex)\(ending)" }
}
