import Base
import Enrollment
import Logging
import Messages
import RPC

/// The file in which a node keeps the keys that the KCE has delivered, encrypted under a key of the
/// node's own. With it the node can start while the KCE is unreachable, and can return keys to a
/// KCE that has lost them.
///
/// docs/formats/sealed-keys.md describes the format.
public final class SealedKeyFile: Sendable {
  let path: String
  /// The source of the seal key; nil if the node has none, and so stores no keys.
  private let source: SealKeySource?
  /// The file in which earlier versions kept the seal key, beside the keys that it sealed.
  private let plainKeyPath: String
  /// The seal key once it has been read, so that a command runs only until it has given the key.
  private let sealKey = Locked<SecretBytes?>(nil)
  private let identity: Identity
  private let logger: Logger
  /// The content of the file; nil if it is missing or cannot be opened.
  private let stored = Locked<KeyRing?>(nil)

  static let magic = Array("SFNK".utf8)
  static let version: UInt8 = 2
  private static let headerBytes = 5 + AES256GCM.nonceBytes
  private static let maximumBytes = 2 << 20

  /// Names the file of a node's keys, without reading it.
  ///
  /// - Parameter sealKey: the source of the key that encrypts the file. If it names a file that
  ///   does not exist, that file is created when keys are first stored. If it is nil, no keys are
  ///   stored.
  public init(path: String, sealKey: SealKeySource?, identity: Identity, logger: Logger) {
    self.path = path
    source = sealKey
    plainKeyPath = path.parentFolder + "/seal.key"
    self.identity = identity
    self.logger = logger
  }

  /// Returns the stored keys, or nil if there are none. If they cannot be opened, it logs a warning
  /// and returns nil, because the KCE has them too. Blocks.
  func load() -> KeyRing? {
    guard Runtime.disk.exists(path) else { return nil }
    do {
      let bytes = try Runtime.disk.readSecret(path, maximumBytes: Self.maximumBytes)
      let former = try? open(bytes, sealKey: try SealKeySource.file(plainKeyPath).read())
      let ring = try former ?? open(bytes, sealKey: try readSealKey())
      stored.withLock { $0 = ring }
      return ring
    } catch {
      logger.warning(
        "the stored keys cannot be used; fetching them from the key control entity",
        metadata: ["path": "\(path)", "reason": "\(error)"])
      return nil
    }
  }

  /// Merges a delivery into the file. Blocks.
  ///
  /// After a failure the node continues, and the next delivery tries again.
  ///
  /// Only one call may run at a time.
  func add(_ delivery: KeyRing) {
    let known = stored.withLock { $0 }
    // A delivery that a later one has overtaken must not bring a retired or withdrawn key back.
    if let known, known.hasRetired(anyOf: delivery) || known.hasWithdrawn(anyOf: delivery) {
      return
    }
    let (merged, contradictions) = (known ?? delivery).merged(with: delivery)
    guard source != nil else {
      // The file may have the only copy of a key that the key control entity has lost.
      if contradictions.isEmpty { remove() }
      return
    }
    if let known, known.hasSameContent(as: merged), !hasUnusedPlainKey { return }
    do {
      try write(merged)
      stored.withLock { $0 = merged }
      if hasUnusedPlainKey { try destroyPlainKey() }
    } catch {
      // The old file must not keep a key that this node has lost.
      if known?.held.keys.allSatisfy({ merged.held[$0] != nil }) != true {
        try? Runtime.disk.removeDurably(path)
      }
      logger.warning(
        "keys not stored: the next start may need the key control entity",
        metadata: ["path": "\(path)", "reason": "\(error)"])
    }
  }

  /// Removes the keys that an earlier version has stored, and their plain seal key.
  private func remove() {
    do {
      if Runtime.disk.exists(path) { try Runtime.disk.removeDurably(path) }
      stored.withLock { $0 = nil }
      if hasUnusedPlainKey { try destroyPlainKey() }
    } catch {
      logger.error(
        "stored keys cannot be removed; delete them and seal.key",
        metadata: ["path": "\(path)", "reason": "\(error)"])
    }
  }

  /// Whether the plain seal key exists, although the node has another seal key or none.
  private var hasUnusedPlainKey: Bool {
    guard source != .file(plainKeyPath), Runtime.disk.exists(plainKeyPath) else { return false }
    // A setting may reach the same file by another path, or by a command.
    guard let own = try? readSealKey() else { return source == nil }
    return own != (try? SealKeySource.file(plainKeyPath).read())
  }

  private func destroyPlainKey() throws {
    // A link leads to a secret that somebody else manages.
    if try Runtime.disk.status(of: plainKeyPath, followingLinks: false)?.kind == .file,
      let file = try? Runtime.disk.open(plainKeyPath, mode: .readWrite)
    {
      try file.write([UInt8](repeating: 0, count: SealKeySource.keyBytes), at: 0)
      try file.synchronize()
    }
    try Runtime.disk.removeDurably(plainKeyPath)
    logger.notice("plain seal key destroyed", metadata: ["path": "\(plainKeyPath)"])
  }

  private func write(_ ring: KeyRing) throws {
    let rest = FetchKeysReply(
      codeSpaces: ring.codeSpaces, inventory: ring.inventory, grants: ring.grants)
    var text = KeyBundle.encode(ring.held, rest: rest.encoded())
    defer { zero(&text) }
    let nonce = Runtime.entropy.bytes(AES256GCM.nonceBytes)
    if case .file(let path) = source, !Runtime.disk.exists(path) { try makeSealKey(at: path) }
    var key = try readSealKey().withBytes { Array($0) }
    defer { zero(&key) }
    let header = Self.magic + [Self.version] + nonce
    let sealed = AES256GCM.seal(
      text, key: key, nonce: nonce, authenticating: header + identityBytes)
    try Runtime.disk.write(header + sealed, to: path)
  }

  private var identityBytes: [UInt8] { Array(identity.uri.utf8) }

  private func makeSealKey(at path: String) throws {
    var new = Runtime.entropy.bytes(AES256GCM.keyBytes)
    defer { zero(&new) }
    try Runtime.disk.write(new, to: path, replacing: false)
    sealKey.withLock { $0 = nil }
  }

  private func readSealKey() throws -> SecretBytes {
    guard let source else { throw EnrollmentError.keyDelivery("this node has no seal key") }
    let key = try sealKey.withLock { $0 } ?? source.read()
    sealKey.withLock { $0 = key }
    return key
  }

  func open(_ bytes: [UInt8], sealKey: SecretBytes) throws -> KeyRing {
    guard bytes.count > Self.headerBytes, Array(bytes[..<5]) == Self.magic + [Self.version] else {
      throw EnrollmentError.keyDelivery(
        "\(path) is no file of sealed keys, version \(Self.version)")
    }
    let header = Array(bytes[..<Self.headerBytes])
    var key = sealKey.withBytes { Array($0) }
    defer { zero(&key) }
    var text = try AES256GCM.open(
      Array(bytes[Self.headerBytes...]), key: key, nonce: Array(header[5...]),
      authenticating: header + identityBytes)
    defer { zero(&text) }
    guard let (keys, rest) = KeyBundle.decode(text) else {
      throw EnrollmentError.keyDelivery("\(path) is truncated")
    }
    return KeyRing(keys: keys, try FetchKeysReply(decoding: rest))
  }
}

extension KeyRing {
  /// Whether an earlier ring holds a key that this one lists but lacks. Each withdrawal of a grant
  /// adds a key, and so raises the revision.
  fileprivate func hasWithdrawn(anyOf other: KeyRing) -> Bool {
    (other.inventory?.revision ?? 0) < (inventory?.revision ?? 0)
      && other.held.keys.contains { held[$0] == nil && meets(.version($0.name, $0.version)) }
  }
}
