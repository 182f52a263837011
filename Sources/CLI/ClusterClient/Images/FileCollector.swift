import Base
import Cases
import Glibc
import Messages
import Terminal

/// A local file to upload, with the name and the labels under which it is stored.
package struct UploadItem: Sendable, Equatable {
  package let path: String
  package let sizeBytes: UInt64
  /// Whether the person named this file directly, so that it must be stored. Otherwise the file was
  /// found in a folder.
  let isNamed: Bool
  /// Whether a collected folder above the file has a DICOMDIR.
  fileprivate var isOnMedium = false
  /// The name under which the file is stored.
  var name: String
  package var labels: [Label] = []
  /// Whether an export states that the file's study was moved to another patient.
  var namesFormerPatient = false
  /// Whether the file's study must stay in doubt until an import has brought its protections.
  package internal(set) var awaitsProtections = false
  /// The SHA-256 that the file must have according to an export's manifest, or nil outside an
  /// import.
  package internal(set) var expectedDigest: [UInt8]?

  package init(path: String, sizeBytes: UInt64, isNamed: Bool = true) {
    self.path = path
    self.sizeBytes = sizeBytes
    self.isNamed = isNamed
    name = path.lastPathPart.withoutEscapedBytes
  }

  /// Reads the file and returns its SHA-256. Throws if that differs from `expectedDigest`.
  func verifiedDigest() throws -> [UInt8] {
    let digest = try Runtime.disk.digest(of: path).digest
    guard digest == expectedDigest ?? digest else {
      throw CommandFailure(
        .badInput, "\(printable(path)) differs from its SHA-256 in the manifest",
        advice: "it was not stored; copy it again from the export", code: "DIGEST_MISMATCH")
    }
    return digest
  }

  /// Reads the start of the file, and decides whether to store, unpack, skip or refuse it.
  package func verdict() throws(DiskError) -> FolderRule.Verdict {
    FolderRule.verdict(
      name: path, start: try FileReader(path).next(FolderRule.startBytes), isOnMedium: isOnMedium)
  }
}

/// A directory entry that an upload skips on purpose, and the reason.
package struct SkippedFile: Sendable, Equatable {
  package enum Reason: String, Sendable {
    /// The entry's name starts with a dot.
    case hidden
    /// The entry is a pipe, a socket or a device.
    case notAFile = "not_a_file"
    /// The entry is a subfolder, and `--no-recursive` was given.
    case folder
  }

  package let path: String
  package let reason: Reason
}

/// Collects the files of an upload from the paths that a person has named.
package struct FileCollector {
  package private(set) var items: [UploadItem] = []
  package private(set) var failures: [DiskError] = []
  package private(set) var skipped: [SkippedFile] = []
  private let recursive: Bool
  /// Real paths of visited files and folders, because links may form cycles. Stored as bytes: Swift
  /// considers "ü" in one scalar and in two as equal, a file system does not.
  private var seen: Set<[CChar]> = []

  package init(recursive: Bool) { self.recursive = recursive }

  /// Adds a file, or the files in a folder. Follows links.
  package mutating func add(_ path: String) { add(path, isNamed: true) }

  private mutating func add(_ path: String, isNamed: Bool) {
    var status = stat()
    guard stat(path.systemPath, &status) == 0 else {
      // Also a dangling link: the files may be on a share that is not mounted.
      failures.append(DiskError(.read, path))
      return
    }
    switch status.st_mode & S_IFMT {
    case S_IFDIR where isNamed || recursive: addFolder(path)
    case S_IFDIR: skipped.append(SkippedFile(path: path, reason: .folder))
    case S_IFREG:
      guard isNew(path) else { return }
      items.append(UploadItem(path: path, sizeBytes: UInt64(status.st_size), isNamed: isNamed))
    case _ where isNamed: failures.append(DiskError(.read, path, code: EINVAL))
    default: skipped.append(SkippedFile(path: path, reason: .notAFile))
    }
  }

  /// Marks a file or folder as visited. Returns false if another path has led to it before.
  private mutating func isNew(_ path: String) -> Bool {
    // The file has just disappeared: reading it will report that.
    guard let real = realpath(path.systemPath, nil) else { return true }
    defer { free(real) }
    return seen.insert(Array(UnsafeBufferPointer(start: real, count: strlen(real)))).inserted
  }

  private mutating func addFolder(_ folder: String) {
    guard isNew(folder) else { return }
    let names: [String]
    do {
      names = try Runtime.disk.names(in: folder)
    } catch {
      failures.append(error)
      return
    }
    let first = items.count
    for name in names {
      let path = folder.utf8.last == UInt8(ascii: "/") ? folder + name : "\(folder)/\(name)"
      if name.isHiddenName {
        skipped.append(SkippedFile(path: path, reason: .hidden))
      } else {
        add(path, isNamed: false)
      }
    }
    if names.contains(where: { $0.uppercased() == "DICOMDIR" }) {
      for index in first..<items.count { items[index].isOnMedium = true }
    }
  }
}
