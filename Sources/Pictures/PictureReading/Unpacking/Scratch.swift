import Base
import RPC

/// Bytes that are appended, and read in any order. If they are too many for memory, they go to a
/// file without a name, encrypted under a key that only this object has.
///
/// Its methods block. No other call may overlap ``append(_:)``.
final class Scratch: @unchecked Sendable {
  private let folder: String
  private let memoryBytes: Int
  private let key = Runtime.entropy.bytes(AES256GCM.keyBytes)
  private var file: (any DiskFile)?
  private var writtenBlocks = 0
  /// The bytes after the written blocks.
  private var tail: [UInt8] = []

  private static let blockBytes = 64 << 10
  private static let sealedBytes = blockBytes + AES256GCM.macBytes
  /// The disk space that stays free for the audit journal and the keys.
  private static let reserveBytes = 512 << 20

  init(folder: String, memoryBytes: Int) {
    self.folder = folder
    self.memoryBytes = max(memoryBytes, Self.blockBytes)
  }

  var count: Int { writtenBlocks * Self.blockBytes + tail.count }

  /// Returns empty storage in the same folder.
  func another() -> Scratch { Scratch(folder: folder, memoryBytes: memoryBytes) }

  func append(_ bytes: [UInt8]) throws {
    tail += bytes
    guard tail.count > memoryBytes else { return }
    let free = try Runtime.disk.freeSpaceBytes(folder)
    guard free >= tail.count + Self.reserveBytes else {
      throw RPCError(.noRoomForUpload, "unpacking needs more room; \(free >> 20) MiB are free")
    }
    let file = try file ?? createFile()
    self.file = file
    var rest = tail[...]
    while rest.count >= Self.blockBytes {
      let sealed = AES256GCM.seal(
        Array(rest.prefix(Self.blockBytes)), key: key, nonce: Self.nonce(writtenBlocks),
        authenticating: [])
      try file.write(sealed, at: UInt64(writtenBlocks * Self.sealedBytes))
      writtenBlocks += 1
      rest = rest.dropFirst(Self.blockBytes)
    }
    tail = Array(rest)
  }

  func read(_ range: Range<Int>) throws -> [UInt8] {
    precondition(range.upperBound <= count, "\(range) of \(count) bytes")
    var bytes: [UInt8] = []
    bytes.reserveCapacity(range.count)
    while bytes.count < range.count {
      let offset = range.lowerBound + bytes.count
      let number = min(offset / Self.blockBytes, writtenBlocks)
      let rest = try block(number).dropFirst(offset - number * Self.blockBytes)
      bytes += rest.prefix(range.count - bytes.count)
    }
    return bytes
  }

  /// Returns a reader of a range. Unlike the other methods, it does not block.
  func reader(of range: Range<Int>) -> BulkReader {
    let rest = Locked(range)
    return BulkReader(count: range.count) {
      let piece = rest.withLock { $0.prefix(1 << 20) }
      rest.withLock { $0 = $0.dropFirst(piece.count) }
      return try await blocking { try self.read(piece) }
    }
  }

  private func block(_ number: Int) throws -> [UInt8] {
    guard let file, number < writtenBlocks else { return tail }
    let sealed = try file.read(at: UInt64(number * Self.sealedBytes), count: Self.sealedBytes)
    return try AES256GCM.open(sealed, key: key, nonce: Self.nonce(number), authenticating: [])
  }

  private func createFile() throws -> any DiskFile {
    let path = "\(folder)/upload-\(Runtime.entropy.bytes(8).hex)"
    defer { try? Runtime.disk.remove(path) }
    return try Runtime.disk.open(path, mode: .createNew)
  }

  private static func nonce(_ block: Int) -> [UInt8] {
    var nonce: [UInt8] = [0, 0, 0, 0]
    nonce.append(bigEndian: UInt64(block))
    return nonce
  }
}
