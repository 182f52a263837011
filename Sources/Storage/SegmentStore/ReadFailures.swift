import Base
import Glibc

/// The files of one store that cannot be read now. Their bytes may be intact.
final class ReadFailures: Sendable {
  private struct State {
    var files: Set<String> = []
    var first: DiskError?
    /// The number of reads in a row that the bucket has not answered.
    var outages = 0
    var pause: (error: BucketError, until: Instant)?
  }

  private let state = Locked(State())

  /// After so many unanswered reads in a row, reads fail at once for a while. Otherwise each file
  /// of an archive would wait for the bucket's retries.
  private static let outageLimit = 3
  private static let pause = Duration.seconds(120)

  var first: DiskError? { state.withLock { $0.first } }

  func contains(_ file: String) -> Bool { state.withLock { $0.files.contains(file) } }

  /// Runs a read from a folder, and remembers if it was forbidden.
  func inFolder<Value>(_ file: String, _ read: () throws(DiskError) -> Value) throws(DiskError)
    -> Value
  {
    do { return try read() } catch {
      throw [EACCES, EPERM].contains(error.code) ? note(error, of: file) : error
    }
  }

  /// Runs a read from a bucket, and remembers its failure unless the object does not exist.
  func inBucket<Value>(_ file: String, _ read: () throws(BucketError) -> Value) throws(DiskError)
    -> Value
  {
    if let (error, until) = state.withLock({ $0.pause }), Instant.now < until {
      throw note(.remote(error), of: file)
    }
    do {
      let value = try read()
      state.withLock { $0.outages = 0 }
      return value
    } catch {
      if error.kind == .missing { throw .missing(path: file) }
      state.withLock {
        $0.outages = error.kind == .unavailable ? $0.outages + 1 : 0
        if $0.outages >= Self.outageLimit { $0.pause = (error, Instant.now + Self.pause) }
      }
      throw note(.remote(error), of: file)
    }
  }

  private func note(_ error: DiskError, of file: String) -> DiskError {
    state.withLock {
      $0.files.insert(file)
      $0.first = $0.first ?? error
    }
    return error
  }
}
