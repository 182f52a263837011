import Base
import Glibc

/// Bytes that can be read at any offset and repeatedly, always with the same result: an encrypted
/// image or the body of a shadow, in memory or in a file.
public protocol RandomAccessBytes: Sendable {
  /// Fills the whole buffer with the bytes from `offset` on. May block. Several threads may call it
  /// at once.
  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) throws(ShadowError)
  /// All of the bytes, if they are in memory while this object exists. Avoids copies.
  var memory: UnsafeRawBufferPointer? { get }
  /// Lends all of the bytes for the length of the call. Returns false if they are not in memory.
  func lend(_ body: (UnsafeRawBufferPointer) -> Void) -> Bool
}

extension RandomAccessBytes {
  public var memory: UnsafeRawBufferPointer? { nil }
  public func lend(_ body: (UnsafeRawBufferPointer) -> Void) -> Bool { memory.map(body) != nil }
}

/// Random-access bytes that can be written too. Several threads may write different places at once.
public protocol RandomAccessScratch: RandomAccessBytes {
  func write(_ buffer: UnsafeRawBufferPointer, at offset: Int) throws(ShadowError)
}

/// Memory that is not cleared, neither before its first use nor after its last.
public final class MemoryBytes: RandomAccessScratch, @unchecked Sendable {
  private let storage: UnsafeMutableRawBufferPointer

  public init(byteCount: Int) {
    storage = .allocate(byteCount: max(1, byteCount), alignment: 64)
    preferLargePages(storage)
  }

  deinit { storage.deallocate() }

  public var memory: UnsafeRawBufferPointer? { UnsafeRawBufferPointer(storage) }

  public func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) throws(ShadowError) {
    buffer.copyMemory(
      from: UnsafeRawBufferPointer(rebasing: storage[offset..<offset + buffer.count]))
  }

  public func write(_ buffer: UnsafeRawBufferPointer, at offset: Int) throws(ShadowError) {
    UnsafeMutableRawBufferPointer(rebasing: storage[offset..<offset + buffer.count])
      .copyMemory(from: buffer)
  }
}

/// A file, or the part of a file from `start` on.
public struct FileBytes: RandomAccessScratch {
  private let file: any DiskFile
  private let start: UInt64

  public init(_ file: any DiskFile, start: UInt64 = 0) {
    self.file = file
    self.start = start
  }

  public func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) throws(ShadowError) {
    let count: Int
    do throws(DiskError) {
      count = try file.read(into: buffer, at: start + UInt64(offset))
    } catch { throw .storageFailed(error) }
    guard count == buffer.count else { throw .storageEnded(offset: offset + count) }
  }

  public func write(_ buffer: UnsafeRawBufferPointer, at offset: Int) throws(ShadowError) {
    do throws(DiskError) {
      try file.write(buffer, at: start + UInt64(offset))
    } catch { throw .storageFailed(error) }
  }
}

struct ArrayBytes: RandomAccessBytes {
  let bytes: [UInt8]

  func lend(_ body: (UnsafeRawBufferPointer) -> Void) -> Bool {
    bytes.withUnsafeBytes(body)
    return true
  }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) throws(ShadowError) {
    bytes[offset..<offset + buffer.count].withUnsafeBytes { buffer.copyMemory(from: $0) }
  }
}

/// Memory of the caller, valid for the length of a call.
struct BorrowedBytes: RandomAccessBytes, @unchecked Sendable {
  let bytes: UnsafeRawBufferPointer

  var memory: UnsafeRawBufferPointer? { bytes }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) throws(ShadowError) {
    buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + buffer.count]))
  }
}
