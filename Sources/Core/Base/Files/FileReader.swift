import Glibc

/// Reads a regular file from its start, piece by piece.
public final class FileReader: Sendable {
  /// The recommended number of bytes for one call of ``next(_:)``, if the caller sends the file to
  /// another process piece by piece.
  public static let pieceBytes = 256 << 10

  public let path: String
  /// The size of the file at the time when it was opened.
  public let sizeBytes: Int
  let file: any DiskFile
  private let offset = Locked<UInt64>(0)

  public init(_ path: String, on disk: any Disk = Runtime.disk) throws(DiskError) {
    self.path = path
    do { file = try disk.open(path, mode: .readOnly) } catch {
      throw error.code == ENOENT ? .missing(path: path) : error
    }
    sizeBytes = Int(try file.sizeBytes())
  }

  /// Returns the next `count` bytes, or fewer at the end of the file.
  public func next(_ count: Int) throws(DiskError) -> [UInt8] {
    let bytes = try file.read(at: offset.withLock { $0 }, count: count)
    offset.withLock { $0 += UInt64(bytes.count) }
    return bytes
  }

  /// Returns all bytes of the file. Throws if it has more than `maximumBytes`. Do not call
  /// ``next(_:)`` first, because the bytes that it has read would be missing.
  public func contents(maximumBytes: Int) throws(DiskError) -> [UInt8] {
    guard sizeBytes <= maximumBytes else { throw .tooLarge(path: path, maximumBytes: maximumBytes) }
    // Reads one byte more than the size, to find the end of the file. Files in /proc report the
    // size 0, and some return all of their content only to the first call.
    let expected = max(sizeBytes + 1, 4096)
    var bytes = try next(expected)
    var isAtEnd = bytes.count < expected
    while !isAtEnd && bytes.count <= maximumBytes {
      let piece = try next(64 << 10)
      bytes += piece
      isAtEnd = piece.count < 64 << 10
    }
    guard bytes.count <= maximumBytes else {
      throw .tooLarge(path: path, maximumBytes: maximumBytes)
    }
    return bytes
  }
}
