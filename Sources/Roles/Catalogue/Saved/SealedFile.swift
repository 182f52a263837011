import Base
import ImageCipher
import SQLite

/// A file of the saved index: sealed records under a random key of its own. Each record
/// authenticates its offset. Calls block.
final class SealedFile: Sendable {
  /// An open file.
  struct Access: PageStore, Sendable {
    let file: any DiskFile
    fileprivate let key: SecretBytes

    private static let pageBytes = Database.memoryPageBytes + SealedRecord.overheadBytes

    private static func label(_ offset: Int) -> [UInt8] {
      withUnsafeBytes(of: offset.bigEndian, Array.init)
    }

    /// Writes the records one after the other.
    func write(_ texts: [[UInt8]], at offset: Int) throws {
      var bytes: [UInt8] = []
      let entropy = Runtime.entropy
      for text in texts {
        bytes += SealedRecord.seal(
          text, key: key, authenticating: Self.label(offset + bytes.count), entropy: entropy)
      }
      try file.write(bytes, at: UInt64(offset))
    }

    /// Reads and opens one record.
    ///
    /// - Parameter count: the bytes of the plain text.
    func read(_ count: Int, at offset: Int) throws -> [UInt8] {
      let sealed = try file.read(at: UInt64(offset), count: count + SealedRecord.overheadBytes)
      guard let text = SealedRecord.open(sealed, key: key, authenticating: Self.label(offset))
      else {
        throw AuthenticationFailure()
      }
      return text
    }

    func read(page number: Int) throws -> [UInt8] {
      try read(Database.memoryPageBytes, at: number * Self.pageBytes)
    }

    func write(_ bytes: [UInt8], page number: Int) throws {
      try write([bytes], at: number * Self.pageBytes)
    }
  }

  let name: String
  let key: SecretBytes
  private let path: String
  private let folder: IndexFolder

  /// Refers to a file of the folder, which keeps the file as long as this value exists.
  init(_ name: String, key: SecretBytes, in folder: IndexFolder) {
    self.name = name
    self.key = key
    self.folder = folder
    path = "\(folder.path)/\(name)"
    folder.hold(name)
  }

  /// Names a file that does not exist yet.
  convenience init(kind: String, in folder: IndexFolder) {
    self.init(
      "\(Runtime.entropy.bytes(8).hex).\(kind)",
      key: SecretBytes(randomCount: AES256GCM.keyBytes, entropy: Runtime.entropy), in: folder)
  }

  deinit { folder.release(name) }

  func open(writes: Bool = false) throws -> Access {
    Access(file: try Runtime.disk.open(path, mode: writes ? .readWrite : .readOnly), key: key)
  }

  func create(expectingBytes count: Int) throws -> Access {
    try folder.prepare(forBytes: count)
    return Access(file: try Runtime.disk.open(path, mode: .createNew), key: key)
  }
}
