import Base
import ImagePipeline
import Keys
import Messages

/// A folder of files that are sealed under the index key (docs/design/site.md#the-web-server). All
/// calls block.
struct SealedFolder: Sendable {
  private let path: String
  private let keys: KeySource

  private static let versionBytes = 4
  private static let headerBytes = versionBytes + AES256GCM.nonceBytes

  init(_ path: String, keys: KeySource) throws {
    self.path = path
    self.keys = keys
    try Runtime.disk.createDirectories(path)
    try AtomicFile.removeTemporaryFiles(in: path)
  }

  private var currentVersion: UInt32 { keys.ring.current(.index)?.version ?? 0 }

  func names() throws -> [String] { try Runtime.disk.names(in: path) }
  func sizeBytes(of name: String) throws -> Int { try FileReader("\(path)/\(name)").sizeBytes }
  func remove(_ name: String) throws { try Runtime.disk.removeDurably("\(path)/\(name)") }

  /// Seals and writes a file, and returns when it is on stable storage.
  func write(_ bytes: [UInt8], as name: String) throws {
    let version = currentVersion
    let nonce = Runtime.entropy.bytes(AES256GCM.nonceBytes)
    var header = [UInt8]()
    var text = bytes
    header.append(bigEndian: version)
    let tag = try withKey(version, for: "seal") { key in
      text.withUnsafeMutableBytes { text in
        Array(name.utf8).withUnsafeBytes {
          AES256GCM.seal(inPlace: text, key: key, nonce: nonce, authenticating: $0)
        }
      }
    }
    let file = try AtomicFile("\(path)/\(name)")
    for part in [header + nonce, text, tag] { try file.write(part) }
    try file.commit(replacing: true)
  }

  func read(_ name: String) throws -> [UInt8] {
    let file = try Runtime.disk.readSecret("\(path)/\(name)", maximumBytes: 1 << 30)
    guard file.count >= Self.headerBytes, let version = UInt32(bigEndian: file, at: 0) else {
      throw AuthenticationFailure()
    }
    return try withKey(version, for: "seal") {
      try AES256GCM.open(
        Array(file[Self.headerBytes...]), key: $0,
        nonce: Array(file[Self.versionBytes..<Self.headerBytes]), authenticating: Array(name.utf8))
    }
  }

  /// Returns a hash that reveals nothing about the bytes to those without the key.
  func keyedHash(of bytes: [UInt8]) throws -> [UInt8] {
    try withKey(currentVersion, for: "name") { hmacSHA256(key: $0, parts: [bytes]) }
  }

  private func withKey(_ version: UInt32, for use: String, _ body: ([UInt8]) throws -> [UInt8])
    throws -> [UInt8]
  {
    guard let source = keys.ring.key(.index, version: version) else {
      throw PipelineError.keyMissing(.index, version: version)
    }
    var key = source.withBytes {
      HKDF.derive(
        salt: [], inputKeyMaterial: $0, info: "SFMedIR/queries/1 \(use)",
        byteCount: AES256GCM.keyBytes)
    }
    defer { zero(&key) }
    return try body(key)
  }
}
