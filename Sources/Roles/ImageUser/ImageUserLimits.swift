import Base
import Glibc
import ImagePipeline

/// Limits on the work of a user's daemon.
public struct ImageUserLimits: Sendable {
  /// Size of the largest query, and of the largest file that is opened as a whole, in bytes.
  public var wholeFileBytes = 256 << 20
  /// Size of the cache on disk. 0 turns it off.
  public var cacheBytes = 10 << 30
  /// Number of processors. The places for readers follow from it.
  public var workers = max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))
  /// Number of calls that may wait. Further calls are refused.
  public var queueLimit = 256

  /// Minimum memory for files. The actual limit also allows two files of the largest size.
  var leastMemoryBytes = 1 << 30
  /// How long a query waits for the masters' latest changes.
  var catchUpTimeout = Duration.seconds(5)

  public init() {}

  /// Number of results of a query that are decrypted or sent at the same time.
  static let resultsInWork = 3
  /// How long the index serves without a leading master.
  static let outageMilliseconds = MasterLink.longestOutage.wholeNanoseconds / 1_000_000
  /// Largest number of results in a request.
  static let maximumCount: UInt32 = 1000

  /// Limit for queries, encrypted files and originals in memory, over all calls.
  var memoryBytes: Int { max(leastMemoryBytes, 4 * wholeFileBytes) }
}
