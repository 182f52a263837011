import Glibc

/// Writes an ``AtomicFile`` whose path a person has chosen.
package final class FileWriter {
  private let file: AtomicFile

  /// - Parameter mode: By default only this user can read the file, which may show a patient.
  package init(_ path: String, mode: mode_t = 0o600) throws(DiskError) {
    file = try AtomicFile(path, mode: mode)
  }

  package var path: String { file.path }

  package func write(_ bytes: [UInt8]) throws(DiskError) { try file.write(bytes) }

  /// Flushes the file and gives it its final name.
  ///
  /// - Parameter replacing: If false, throws EEXIST if the name is taken.
  package func commit(replacing: Bool) throws(DiskError) {
    if replacing { try Files.checkCanReplace(path) }
    do { try file.commit(replacing: replacing) } catch {
      // The file is complete. Some shared folders cannot be read or synchronized.
      if error.operation == .synchronizeDirectory, [EACCES, EINVAL].contains(error.code) { return }
      throw error
    }
  }
}

/// Files and folders that people name.
package enum Files {
  /// Whether both paths lead to the same file.
  package static func isSame(_ left: String, _ right: String) -> Bool {
    var (one, other) = (stat(), stat())
    return stat(left, &one) == 0 && stat(right, &other) == 0 && one.st_dev == other.st_dev
      && one.st_ino == other.st_ino
  }

  package static let pieceBytes = 256 << 10

  /// The SHA-256 and the size of the file.
  package static func digest(of path: String) throws(DiskError) -> (
    digest: [UInt8], sizeBytes: UInt64
  ) {
    let reader = try RegularFile(path)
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
  ) throws(DiskError) {
    let file = try FileWriter(path, mode: mode)
    try file.write(bytes)
    try file.commit(replacing: replacing)
  }

  /// Throws if the file could not be written. Call this before long work, not after it.
  package static func checkCanWrite(_ path: String) throws(DiskError) {
    try checkCanReplace(path)
    _ = try FileWriter(path)
  }

  /// Never replace a device or pipe, least of all as root.
  fileprivate static func checkCanReplace(_ path: String) throws(DiskError) {
    var status = stat()
    if lstat(path, &status) == 0, status.st_mode & S_IFMT != S_IFREG {
      throw DiskError(.replace, path, code: EEXIST)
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
  package static func createDirectories(_ path: String, mode: mode_t = 0o755) throws(DiskError) {
    if isDirectory(path) { return }
    let parent = path.parentFolder
    if parent != path { try createDirectories(parent, mode: mode) }
    guard mkdir(path, mode) == 0 || (errno == EEXIST && isDirectory(path)) else {
      throw DiskError(.create, path)
    }
  }

  /// Names in a folder without "." and "..", sorted by their bytes.
  package static func names(in directory: String) throws(DiskError) -> [String] {
    guard let stream = opendir(directory) else { throw DiskError(.read, directory) }
    defer { closedir(stream) }
    return try names(in: directory, from: stream)
  }

  /// - Parameter stream: The open folder.
  package static func names(
    in directory: String, from stream: OpaquePointer
  ) throws(DiskError) -> [String] {
    var names: [String] = []
    while true {
      // readdir(3) reports errors only through errno.
      errno = 0
      guard let entry = readdir(stream) else {
        if errno != 0 { throw DiskError(.read, directory) }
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
  package static func removeTree(_ path: String) throws(DiskError) {
    var status = stat()
    guard lstat(path, &status) == 0 else {
      if errno == ENOENT { return }
      throw DiskError(.remove, path)
    }
    if status.st_mode & S_IFMT == S_IFDIR {
      for name in try names(in: path) { try removeTree("\(path)/\(name)") }
      guard rmdir(path) == 0 else { throw DiskError(.remove, path) }
    } else {
      guard unlink(path) == 0 || errno == ENOENT else { throw DiskError(.remove, path) }
    }
  }

  package static func lastComponent(of path: String) -> String { String(path.pathParts.last ?? "") }

  /// The absolute path, with links resolved as far as the path exists.
  package static func absolute(_ path: String) -> String {
    if let resolved = realpath(path, nil) {
      defer { free(resolved) }
      return String(cString: resolved)
    }
    let parent = path.parentFolder
    guard parent != path else { return path }
    let folder = absolute(parent)
    return folder == "/" ? "/\(lastComponent(of: path))" : "\(folder)/\(lastComponent(of: path))"
  }

  /// Creates a folder in TMPDIR, or in /tmp.
  package static func makeTemporaryDirectory(prefix: String) throws(DiskError) -> String {
    let base = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
    var template = Array("\(base)/\(prefix)-XXXXXX".utf8CString)
    guard mkdtemp(&template) != nil else { throw DiskError(.create, "\(base)/\(prefix)-XXXXXX") }
    return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}

/// Writes all bytes, repeating short writes.
package func writeAll(_ bytes: [UInt8], to descriptor: Int32, path: String) throws(DiskError) {
  var offset = 0
  while offset < bytes.count {
    let written = bytes.withUnsafeBytes {
      write(descriptor, $0.baseAddress! + offset, bytes.count - offset)
    }
    if written < 0 {
      if errno == EINTR { continue }
      if errno == EAGAIN {
        var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        poll(&waiting, 1, -1)
        continue
      }
      throw DiskError(.write, path)
    }
    offset += written
  }
}
