import Base
import Crypto
import FoundationEssentials
import Terminal

/// The key pair of a person or place that can open backups: X-Wing, a hybrid of ML-KEM and X25519,
/// because a backup may be read many years later.
///
/// Each half is a text file with one line for its format and one with hexadecimal digits.
package struct BackupKey: Sendable {
  static let publicBytes = 1216
  private static let seedBytes = 32
  private static let publicFormat = "sfmedir-backup-public-key-1"
  private static let secretFormat = "sfmedir-backup-secret-key-1"

  let publicKey: XWingMLKEM768X25519.PublicKey
  let privateKey: XWingMLKEM768X25519.PrivateKey?

  /// Makes a key pair: the secret key at `path`, the public one at `path` with ".pub". Never
  /// replaces a key.
  package static func make(at path: String) throws {
    var seed = SystemEntropy().bytes(seedBytes)
    defer { zero(&seed) }
    let key = try XWingMLKEM768X25519.PrivateKey(seedRepresentation: Data(seed), publicKey: nil)
    try PrivateFile.write(
      Array("\(secretFormat)\n\(seed.hex)\n".utf8), to: path, replacing: false)
    let bytes = [UInt8](key.publicKey.rawRepresentation)
    try PrivateFile.write(
      Array("\(publicFormat)\n\(bytes.hex)\n".utf8), to: path + ".pub", replacing: false)
  }

  /// Reads a public key.
  package init(publicKeyAt path: String) throws {
    let bytes = try Self.read(path, Self.publicFormat, count: Self.publicBytes, secret: false)
    publicKey = try XWingMLKEM768X25519.PublicKey(rawRepresentation: Data(bytes))
    privateKey = nil
  }

  /// Reads a secret key.
  package init(secretKeyAt path: String) throws {
    var seed = try Self.read(path, Self.secretFormat, count: Self.seedBytes, secret: true)
    defer { zero(&seed) }
    let key = try XWingMLKEM768X25519.PrivateKey(seedRepresentation: Data(seed), publicKey: nil)
    (publicKey, privateKey) = (key.publicKey, key)
  }

  private static func read(
    _ path: String, _ format: String, count: Int, secret: Bool
  ) throws -> [UInt8] {
    var text = try PrivateFile.read(path, maximumBytes: 8192, secret: secret)
    defer { zero(&text) }
    let lines = text.split(separator: UInt8(ascii: "\n"))
    guard lines.count == 2, lines[0].elementsEqual(format.utf8),
      let bytes = [UInt8](hex: String(decoding: lines[1], as: UTF8.self)), bytes.count == count
    else {
      throw CommandFailure(
        .badInput, "\(printable(path)) is not a \(secret ? "secret" : "public") key for backups",
        advice: "'sfmedir backup --make-key FILE' makes FILE (secret) and FILE.pub (public)")
    }
    return bytes
  }
}
