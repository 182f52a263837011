import Base
import Secrets
import Terminal

/// The key pair of a person or place that can open backups: X-Wing, a hybrid of ML-KEM and X25519,
/// because a backup may be read many years later.
///
/// Each half is a text file with one line for its format and one with hexadecimal digits.
package struct BackupKey: Sendable {
  private static let publicFormat = "sfmedir-backup-public-key-1"
  private static let secretFormat = "sfmedir-backup-secret-key-1"

  let publicKey: [UInt8]
  let privateKey: SealingKey?

  /// Makes a key pair: the secret key at `path`, the public one at `path` with ".pub". Never
  /// replaces a key.
  package static func make(at path: String) throws {
    var seed = Runtime.entropy.bytes(SealingKey.seedBytes)
    defer { zero(&seed) }
    try Runtime.disk.write(
      Array("\(secretFormat)\n\(seed.hex)\n".utf8), to: path, replacing: false)
    let bytes = SealingKey(seed: seed)?.publicKey ?? []
    try Runtime.disk.write(
      Array("\(publicFormat)\n\(bytes.hex)\n".utf8), to: path + ".pub", replacing: false)
  }

  /// Reads a public key.
  package init(publicKeyAt path: String) throws {
    publicKey = try Self.read(
      path, Self.publicFormat, count: SealingKey.publicKeyBytes, secret: false)
    privateKey = nil
  }

  /// Reads a secret key.
  package init(secretKeyAt path: String) throws {
    var seed = try Self.read(path, Self.secretFormat, count: SealingKey.seedBytes, secret: true)
    defer { zero(&seed) }
    privateKey = SealingKey(seed: seed)
    publicKey = privateKey?.publicKey ?? []
  }

  private static func read(
    _ path: String, _ format: String, count: Int, secret: Bool
  ) throws -> [UInt8] {
    var text =
      try secret
      ? Runtime.disk.readSecret(path, maximumBytes: 8192)
      : Runtime.disk.read(path, maximumBytes: 8192)
    defer { zero(&text) }
    let lines = text.split(separator: UInt8(ascii: "\n"))
    guard lines.count == 2, lines[0].elementsEqual(format.utf8),
      let bytes = [UInt8](hex: String(decoding: lines[1], as: UTF8.self)), bytes.count == count
    else {
      throw CommandFailure(
        .badInput, "\(printable(path)) is not a \(secret ? "secret" : "public") key for backups",
        advice: "'sfmedir admin backup --make-key FILE' makes FILE (secret) and FILE.pub (public)")
    }
    return bytes
  }
}
