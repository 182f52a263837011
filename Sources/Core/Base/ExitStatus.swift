/// The exit status of a program. The values from 64 to 78 are those of sysexits(3).
public enum ExitStatus: Int32, Sendable, CaseIterable {
  case success = 0
  /// The command ran, but some of its items failed.
  case someFailed = 1
  case usage = 64
  case badInput = 65
  case notFound = 66
  case unavailable = 69
  case internalError = 70
  case inputOutput = 74
  case temporary = 75
  case notPermitted = 77
  case configuration = 78
  /// The code that shells report for a program that SIGINT ended.
  case interrupted = 130
}

/// An error that determines the exit status of a daemon that ends because of it.
public protocol ExitStatusConvertible: Error {
  var exitStatus: ExitStatus { get }
}

extension DiskError: ExitStatusConvertible {
  public var exitStatus: ExitStatus { .inputOutput }
}
