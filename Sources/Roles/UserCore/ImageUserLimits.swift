import Base
import Cases
import Glibc
import ImagePipeline

/// The limits on memory, cache size and concurrency in the daemon of an image user.
public struct ImageUserLimits: Sendable {
  /// The size of the largest query file, and of the largest stored file that is decrypted as a
  /// whole, in bytes.
  public var wholeFileBytes = 256 << 20
  /// The largest size of the cache on disk, in bytes. The value 0 turns the cache off.
  public var cacheBytes = 10 << 30
  /// The most bytes of new studies that are fetched into the cache at once, and again in each
  /// quarter of an hour. The value 0 turns that off.
  public var arrivalBytes = 1 << 30
  /// The number of processors to use. The limits on confined readers and on pictures that are
  /// decoded or drawn at once are derived from it.
  public var workers = max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))
  /// The number of calls that may wait for memory or a processor. Further calls are refused.
  public var queueLimit = 256

  /// The minimum of `memoryBytes`, which also allows two files of the largest size.
  package var leastMemoryBytes = 1 << 30
  /// The most new objects of old or undated studies that are fetched into the cache at once, and
  /// again in each quarter of an hour.
  package var pastArrivals = 500
  /// The time for which a query waits for the masters' latest changes.
  package var catchUpTimeout = Duration.seconds(5)

  public init() {}

  /// Number of results of a query that are decrypted or sent at the same time.
  package static let resultsInWork = 3
  /// The time for which the index serves without a leading master.
  static let outageMilliseconds = Outage.longest.wholeNanoseconds / 1_000_000
  /// Largest number of results in a request.
  package static let maximumCount: UInt32 = 1000

  /// Limit for queries, encrypted files and originals in memory, over all calls.
  package var memoryBytes: Int { max(leastMemoryBytes, 4 * wholeFileBytes) }
}
