import Base
import Secrets
import Terminal

/// The format of backup files (docs/formats/backup.md).
enum BackupFormat {
  static let magic = Array("SFBK".utf8)
  static let version: UInt8 = 1
  /// A block of text; in the file its MAC follows it.
  static let blockBytes = 1 << 20
  static let keyBytes = 32
  static let info = Array("sfmedir-backup-1".utf8)

  /// Each block has its own number, and the last one is marked, so that no block can be moved,
  /// removed or added.
  static func nonce(block: UInt64, isLast: Bool) -> [UInt8] {
    var nonce: [UInt8] = [0, 0, 0, isLast ? 1 : 0]
    nonce.append(bigEndian: block)
    return nonce
  }
}

/// Writes an encrypted backup. It appears under its name only when it is complete.
package final class BackupWriter {
  private let file: AtomicFile
  private let header: [UInt8]
  private let key: SecretBytes
  private var text: [UInt8] = []
  private var block: UInt64 = 0

  /// - Parameter recipients: Each of these keys can open the file.
  package init(_ path: String, for recipients: [BackupKey]) throws {
    precondition((1...255).contains(recipients.count), "\(recipients.count) recipients")
    let key = SecretBytes(randomCount: BackupFormat.keyBytes, entropy: Runtime.entropy)
    var header = BackupFormat.magic + [BackupFormat.version, UInt8(recipients.count)]
    for recipient in recipients {
      let sealed = key.withBytes {
        SealingKey.seal($0, to: recipient.publicKey, info: BackupFormat.info)
      }
      guard let sealed else { throw CommandFailure(.badInput, "a public key is not valid") }
      header += sealed
    }
    let file = try AtomicFile(path)
    try file.write(header)
    (self.file, self.header, self.key) = (file, sha256(header), key)
  }

  /// Begins a part, whose bytes must follow.
  package func begin(_ name: String, sizeBytes: UInt64) throws {
    var start = [UInt8(name.utf8.count)] + name.utf8
    start.append(bigEndian: sizeBytes)
    try write(start)
  }

  package func write(_ bytes: [UInt8]) throws {
    text += bytes
    while text.count > BackupFormat.blockBytes {
      try seal(Array(text.prefix(BackupFormat.blockBytes)), isLast: false)
      text.removeFirst(BackupFormat.blockBytes)
    }
  }

  package func finish() throws {
    try seal(text, isLast: true)
    try file.commit(replacing: false)
  }

  private func seal(_ text: [UInt8], isLast: Bool) throws {
    var key = key.withBytes { Array($0) }
    defer { zero(&key) }
    try file.write(
      AES256GCM.seal(
        text, key: key, nonce: BackupFormat.nonce(block: block, isLast: isLast),
        authenticating: header))
    block += 1
  }
}

/// Reads a backup and verifies each block before it returns its text.
package final class BackupReader {
  private let file: FileReader
  private let header: [UInt8]
  private let key: SecretBytes
  private var remainingBytes: UInt64
  private var text: ArraySlice<UInt8> = []
  private var block: UInt64 = 0

  package init(_ path: String, with recipient: BackupKey) throws {
    guard let privateKey = recipient.privateKey else { preconditionFailure("a public key") }
    let file = try FileReader(path)
    var header = try file.next(6)
    guard header.count == 6, Array(header[..<5]) == BackupFormat.magic + [BackupFormat.version]
    else { throw CommandFailure(.badInput, "\(printable(path)) is no backup of this version") }
    var found: SecretBytes?
    for _ in 0..<header[5] {
      let sealed = try file.next(
        SealingKey.encapsulatedBytes + BackupFormat.keyBytes + AES256GCM.macBytes)
      header += sealed
      guard found == nil, var opened = privateKey.open(sealed, info: BackupFormat.info) else {
        continue
      }
      found = SecretBytes(opened)
      zero(&opened)
    }
    guard let found else {
      throw CommandFailure(
        .notPermitted, "\(printable(path)) was not encrypted for this key",
        advice: "use the secret key of one of the public keys that '--to' named")
    }
    (self.file, self.header, key) = (file, sha256(header), found)
    remainingBytes = UInt64(max(0, file.sizeBytes - header.count))
    // Even an empty backup has a last block.
    guard remainingBytes > 0 else { throw damaged }
  }

  /// Writes the parts as files, and returns them.
  package func unpack(into folder: String) throws -> [(path: String, sizeBytes: UInt64)] {
    try Runtime.disk.createDirectories(folder, mode: 0o700)
    var files: [(path: String, sizeBytes: UInt64)] = []
    while let (name, sizeBytes) = try nextPart() {
      guard ["key-store", "state.sqlite"].contains(name) else { throw damaged }
      let part = try AtomicFile("\(folder)/\(name)")
      var left = sizeBytes
      while left > 0 {
        let piece = try read(Int(min(left, UInt64(FileReader.pieceBytes))))
        guard !piece.isEmpty else { throw damaged }
        try part.write(piece)
        left -= UInt64(piece.count)
      }
      try part.commit(replacing: false)
      files.append(("\(folder)/\(name)", sizeBytes))
    }
    return files
  }

  /// Returns the name and size of the next part; nil at the end.
  package func nextPart() throws -> (name: String, sizeBytes: UInt64)? {
    guard let length = try read(1).first else { return nil }
    let name = String(decoding: try read(Int(length)), as: UTF8.self)
    guard let size = UInt64(bigEndian: try read(8), at: 0) else { throw damaged }
    return (name, size)
  }

  /// Returns up to `count` bytes; fewer only at the end.
  package func read(_ count: Int) throws -> [UInt8] {
    while text.count < count, remainingBytes > 0 { text = (Array(text) + (try open()))[...] }
    defer { text = text.dropFirst(count) }
    return Array(text.prefix(count))
  }

  private func open() throws -> [UInt8] {
    let sealed = try file.next(BackupFormat.blockBytes + AES256GCM.macBytes)
    guard !sealed.isEmpty else { throw damaged }
    remainingBytes -= min(remainingBytes, UInt64(sealed.count))
    var key = key.withBytes { Array($0) }
    defer { zero(&key) }
    defer { block += 1 }
    do {
      return try AES256GCM.open(
        sealed, key: key,
        nonce: BackupFormat.nonce(block: block, isLast: remainingBytes == 0),
        authenticating: header)
    } catch { throw damaged }
  }

  private var damaged: CommandFailure {
    CommandFailure(
      .badInput, "\(printable(file.path)) is damaged or truncated", advice: "use another copy")
  }
}
