import Base
import Glibc
import Imaging

/// Reads a ``RegularFile`` and throws errors with advice for users.
package final class FileReader {
  package let path: String
  package var sizeBytes: UInt64 { UInt64(file.sizeBytes) }
  private let file: RegularFile

  package init(_ path: String) throws(FileError) {
    self.path = path
    do throws(RegularFile.Failure) { file = try RegularFile(path) } catch {
      throw FileError(error, path)
    }
  }

  /// At most `count` bytes; empty at the end of the file.
  package func next(_ count: Int) throws(FileError) -> [UInt8] {
    do throws(RegularFile.Failure) { return try file.next(count) } catch {
      throw FileError(error, path)
    }
  }
}

/// An incremental SHA-256 that is shared by reference.
package final class RunningDigest {
  private var hasher: SHA256Hasher? = SHA256Hasher()

  package init() {}

  package func update(_ bytes: [UInt8]) { hasher?.update(bytes) }

  /// Call this once only.
  package func finish() -> [UInt8] {
    switch hasher.take() {
    case .some(let hasher): return hasher.finalize()
    case .none: preconditionFailure("finish() was called twice")
    }
  }
}

/// Writes an ``AtomicFile`` and throws errors with advice for users.
package final class FileWriter {
  package let path: String
  private let file: AtomicFile

  /// - Parameter mode: By default only this user can read the file, which may show a patient.
  package init(_ path: String, mode: mode_t = 0o600) throws(FileError) {
    self.path = path
    do throws(DiskError) { file = try AtomicFile(path, mode: mode) } catch {
      throw FileError(error)
    }
  }

  package func write(_ bytes: [UInt8]) throws(FileError) {
    do throws(DiskError) { try file.write(bytes) } catch { throw FileError(error) }
  }

  /// Flushes the file and gives it its final name.
  ///
  /// - Parameter replacing: If false, throws EEXIST if the name is taken.
  package func commit(replacing: Bool) throws(FileError) {
    if replacing { try Files.checkCanReplace(path) }
    do throws(DiskError) { try file.commit(replacing: replacing) } catch {
      // The file is complete. Some shared folders cannot be read or synchronized.
      if error.operation == .synchronizeDirectory, [EACCES, EINVAL].contains(error.code) { return }
      throw FileError(error)
    }
  }
}

package enum Files {
  /// Whether both paths lead to the same file.
  package static func isSame(_ left: String, _ right: String) -> Bool {
    var (one, other) = (stat(), stat())
    return stat(left, &one) == 0 && stat(right, &other) == 0 && one.st_dev == other.st_dev
      && one.st_ino == other.st_ino
  }

  package static let pieceBytes = 256 << 10

  /// The whole file, if it has at most `limitBytes`.
  package static func contents(of path: String, limitBytes: Int) throws(FileError) -> [UInt8] {
    do throws(RegularFile.Failure) {
      return try RegularFile.contents(of: path, maximumBytes: limitBytes)
    } catch { throw FileError(error, path) }
  }

  /// Enough to recognize DICOM files without a preamble.
  private static let headBytes = 64 << 10

  /// Why a file is not sent for which `looksLikeImage` is false.
  package static let noImage = "the file is not a \(ImageFormat.list) image"

  /// Whether the first bytes are those of an image.
  package static func looksLikeImage(_ path: String) throws(FileError) -> Bool {
    let head = try FileReader(path).next(headBytes)
    // An empty file is probably a failed copy: do not skip it silently.
    return head.isEmpty || (ImageFormat.sniffed(from: head) != nil && !isDirectory(dicom: head))
  }

  /// Whether this is a DICOMDIR, an index of the images on a disc. Only the media storage SOP class
  /// (0002,0002) in the file meta information distinguishes it from an image.
  private static func isDirectory(dicom head: [UInt8]) -> Bool {
    var element: [UInt8] = [0x02, 0x00, 0x02, 0x00]
    element += Array("UI".utf8) + [20, 0] + Array("1.2.840.10008.1.3.10".utf8)
    // The element is the third one after a preamble of 128 bytes.
    return head.prefix(512).firstRange(of: element) != nil
  }

  /// The SHA-256 and the size of the file.
  package static func digest(of path: String) throws(FileError) -> (
    digest: [UInt8], sizeBytes: UInt64
  ) {
    let reader = try FileReader(path)
    let digest = RunningDigest()
    var count: UInt64 = 0
    while true {
      let piece = try reader.next(1 << 20)
      if piece.isEmpty { return (digest.finish(), count) }
      digest.update(piece)
      count += UInt64(piece.count)
    }
  }

  /// Mode of models, tables and synthetic images, which daemons and other users may read.
  package static let sharedMode: mode_t = 0o644

  package static func write(
    _ bytes: [UInt8], to path: String, mode: mode_t = 0o600, replacing: Bool = true
  ) throws(FileError) {
    let file = try FileWriter(path, mode: mode)
    try file.write(bytes)
    try file.commit(replacing: replacing)
  }

  /// Throws if the file could not be written. Call this before long work, not after it.
  static func checkCanWrite(_ path: String) throws(FileError) {
    try checkCanReplace(path)
    _ = try FileWriter(path)
  }

  /// Never replace a device or pipe, least of all as root.
  fileprivate static func checkCanReplace(_ path: String) throws(FileError) {
    var status = stat()
    if lstat(path, &status) == 0, status.st_mode & S_IFMT != S_IFREG {
      throw FileError("replace", path, number: EEXIST)
    }
  }

  package static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  /// Whether the file exists and no other user can have written it.
  package static func isOwn(_ path: String) -> Bool {
    var status = stat()
    return stat(path, &status) == 0 && status.st_uid == geteuid() && status.st_mode & 0o022 == 0
  }

  package static func isDirectory(_ path: String) -> Bool {
    var status = stat()
    return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
  }

  /// Creates the folder and its parents.
  package static func createDirectories(_ path: String, mode: mode_t = 0o755) throws(FileError) {
    if isDirectory(path) { return }
    let parent = parent(of: path)
    if parent != path { try createDirectories(parent, mode: mode) }
    guard mkdir(path, mode) == 0 || (errno == EEXIST && isDirectory(path)) else {
      throw FileError("create", path)
    }
  }

  /// Names in a folder without "." and "..", sorted by their bytes.
  package static func names(in directory: String) throws(FileError) -> [String] {
    guard let stream = opendir(directory) else { throw FileError("read", directory) }
    defer { closedir(stream) }
    return try names(in: directory, from: stream)
  }

  /// - Parameter stream: The open folder.
  package static func names(
    in directory: String, from stream: OpaquePointer
  ) throws(FileError) -> [String] {
    var names: [String] = []
    while true {
      // readdir(3) reports errors only through errno.
      errno = 0
      guard let entry = readdir(stream) else {
        if errno != 0 { throw FileError("read", directory) }
        break
      }
      // The name may be longer than the declared array: read it in place.
      let offset = MemoryLayout<dirent>.offset(of: \.d_name)!
      let start = UnsafeRawPointer(entry).advanced(by: offset).assumingMemoryBound(to: CChar.self)
      let name = String(cString: start)
      if name != "." && name != ".." { names.append(name) }
    }
    return names.sorted { Array($0.utf8).lexicographicallyPrecedes(Array($1.utf8)) }
  }

  /// Removes a file, or a folder with all its contents. Removes links instead of following them.
  package static func removeTree(_ path: String) throws(FileError) {
    var status = stat()
    guard lstat(path, &status) == 0 else {
      if errno == ENOENT { return }
      throw FileError("remove", path)
    }
    if status.st_mode & S_IFMT == S_IFDIR {
      for name in try names(in: path) { try removeTree("\(path)/\(name)") }
      guard rmdir(path) == 0 else { throw FileError("remove", path) }
    } else {
      guard unlink(path) == 0 || errno == ENOENT else { throw FileError("remove", path) }
    }
  }

  package static func parent(of path: String) -> String { path.parentFolder }

  package static func lastComponent(of path: String) -> String { String(path.pathParts.last ?? "") }

  /// The absolute path, with links resolved as far as the path exists.
  package static func absolute(_ path: String) -> String {
    if let resolved = realpath(path, nil) {
      defer { free(resolved) }
      return String(cString: resolved)
    }
    let parent = parent(of: path)
    guard parent != path else { return path }
    let folder = absolute(parent)
    return folder == "/" ? "/\(lastComponent(of: path))" : "\(folder)/\(lastComponent(of: path))"
  }

  /// Creates a folder in TMPDIR, or in /tmp.
  package static func makeTemporaryDirectory(prefix: String) throws(FileError) -> String {
    let base = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
    var template = Array("\(base)/\(prefix)-XXXXXX".utf8CString)
    guard mkdtemp(&template) != nil else { throw FileError("create", "\(base)/\(prefix)-XXXXXX") }
    return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
