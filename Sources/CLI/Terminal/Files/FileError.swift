import Base
import Glibc

/// A failed system call on a file.
package struct FileError: Error, Equatable, Sendable, CustomStringConvertible {
  package let path: String
  /// For example "open" or "write".
  let operation: String
  package let number: Int32

  package init(_ operation: String, _ path: String, number: Int32 = errno) {
    self.operation = operation
    self.path = path
    self.number = number
  }

  package init(_ failure: RegularFile.Failure, _ path: String) {
    switch failure {
    case .notAFile: self.init("read", path, number: Files.isDirectory(path) ? EISDIR : EINVAL)
    case .tooLarge: self.init("read", path, number: EFBIG)
    case .unreadable(let code): self.init("open", path, number: code)
    }
  }

  /// The error of an ``AtomicFile``.
  init(_ error: DiskError) {
    let isNaming = error.operation == .open || error.operation == .rename
    self.init(isNaming ? "create" : "write", error.path, number: error.code)
  }

  package var description: String {
    "cannot \(operation) \(printable(path)): \(String(cString: strerror(number)))"
  }

  var exitStatus: ExitStatus {
    switch number {
    case ENOENT, ENOTDIR: .notFound
    case EACCES, EPERM: .notPermitted
    default: .inputOutput
    }
  }

  package var advice: String {
    switch number {
    case _ where operation == "replace": "it is not a regular file; choose another name"
    case ENOENT, ENOTDIR: "check the path"
    case EACCES, EPERM: "check the permissions of the file and its folder"
    case ENOSPC, EDQUOT: "free some disk space"
    case EEXIST: "choose another name, or replace it with --force"
    default: ""
    }
  }
}

/// Writes all bytes, repeating short writes.
package func writeAll(_ bytes: [UInt8], to descriptor: Int32, path: String) throws(FileError) {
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
      throw FileError("write", path)
    }
    offset += written
  }
}
