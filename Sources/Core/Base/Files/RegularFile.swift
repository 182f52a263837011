import Glibc

/// A file that is read from its start. Refuses pipes and devices, which might never end, because
/// the file may come from others.
public final class RegularFile: Sendable {
  public let path: String
  /// The size when the file was opened.
  public let sizeBytes: Int
  /// Whether other users than the owner may read or write the file.
  public let isExposed: Bool
  private let descriptor: Int32

  /// Opens the file. Follows links.
  public init(_ path: String) throws(DiskError) {
    // Nonblocking, because opening a named pipe would otherwise wait for a writer.
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else {
      throw errno == ENOENT ? .missing(path: path) : DiskError(.open, path)
    }
    var status = stat()
    let code = fstat(descriptor, &status) == 0 ? 0 : errno
    guard code == 0, status.st_mode & S_IFMT == S_IFREG else {
      close(descriptor)
      throw code == 0 ? .notAFile(path: path) : DiskError(.examine, path, code: code)
    }
    (self.path, self.descriptor) = (path, descriptor)
    sizeBytes = status.st_size
    isExposed = status.st_mode & 0o077 != 0
  }

  deinit { close(descriptor) }

  /// Returns the next `count` bytes, or fewer at the end of the file.
  public func next(_ count: Int) throws(DiskError) -> [UInt8] {
    var code: Int32 = 0
    let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
      while filled < count {
        let got = read(descriptor, buffer.baseAddress! + filled, count - filled)
        if got < 0 && errno == EINTR { continue }
        if got < 0 { code = errno }
        if got <= 0 { return }
        filled += got
      }
    }
    if code != 0 { throw DiskError(.read, path, code: code) }
    return bytes
  }

  /// Reads the whole file.
  public static func contents(of path: String, maximumBytes: Int) throws(DiskError) -> [UInt8] {
    try RegularFile(path).contents(maximumBytes: maximumBytes)
  }

  /// Reads the whole file. Call it before ``next(_:)``.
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
