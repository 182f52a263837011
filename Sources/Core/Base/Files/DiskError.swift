import Glibc

/// A failed operation on a file, with its path and error number.
public struct DiskError: Error, Sendable, Equatable, CustomStringConvertible {
  /// The operation that has failed.
  public enum Operation: String, Sendable {
    case open, read, write, synchronize, truncate, size, examine, rename, remove, lock
    case listDirectory, createDirectory, synchronizeDirectory, freeSpace, create, replace
    /// Starting a process, sending it a signal, or ending it. The path names the process.
    case start, signal, end
  }

  public let operation: Operation
  public let path: String
  /// The `errno` value of the failed operation.
  public let code: Int32

  /// Completes a sentence about the file, if the error number would not explain it.
  private var problem: String?

  public init(operation: Operation, path: String, code: Int32) {
    self.operation = operation
    self.path = path
    self.code = code
  }

  /// Creates an error with an `errno` value, by default that of the system call that has just
  /// failed.
  public init(_ operation: Operation, _ path: String, code: Int32 = errno) {
    self.init(operation: operation, path: path, code: code)
  }

  /// Creates an error whose `problem` completes a sentence about the file.
  public init(_ operation: Operation, _ path: String, _ code: Int32, _ problem: String) {
    self.init(operation, path, code: code)
    self.problem = problem
  }

  public static func missing(path: String) -> Self { Self(.open, path, ENOENT, "does not exist") }

  public static func exists(path: String) -> Self {
    Self(.create, path, EEXIST, "exists already and is not overwritten")
  }

  public static func notAFile(path: String) -> Self {
    Self(.read, path, EINVAL, "is not a regular file")
  }

  /// Returns the error for a file that other users than its owner may read or write.
  public static func exposed(path: String) -> Self {
    Self(.open, path, EPERM, "is accessible to other users; run: chmod go= \(path)")
  }

  public static func tooLarge(path: String, maximumBytes: Int) -> Self {
    Self(.read, path, EFBIG, "has more than \(maximumBytes) bytes")
  }

  /// Returns the error for a file whose bytes are in a bucket that cannot be read now.
  public static func remote(path: String, _ problem: String) -> Self {
    Self(.read, path, EREMOTE, problem)
  }

  public static func remote(_ error: BucketError) -> Self { remote(path: "", error.description) }

  public var isRemote: Bool { code == EREMOTE }

  public var description: String {
    problem.map { path.isEmpty ? $0 : "\(path) \($0)" } ?? "cannot \(verb) \(path): \(reason)"
  }

  /// The cause of the failure without the path, for messages that name the file themselves.
  public var reason: String { problem.map { "it \($0)" } ?? systemErrorText(code) }

  private var verb: String {
    switch operation {
    case .size: "get the size of"
    case .listDirectory: "list"
    case .createDirectory: "create"
    case .synchronizeDirectory: "synchronize"
    case .freeSpace: "get the free space of"
    default: operation.rawValue
    }
  }
}
