import Glibc

/// Limits on the work of an owner's daemon.
public struct ImageOwnerLimits: Sendable {
  /// Size of the largest file that is held in memory, in bytes.
  public var wholeFileBytes = 256 << 20
  /// Where the encrypted copies of larger files wait.
  public var spoolFolder = "/var/tmp"
  /// Number of processors. The places for uploads and readers follow from it.
  public var workers = max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))
  /// Number of uploads that may wait. Further uploads are refused.
  public var queueLimit = 256
  /// Number of files that a gateway, or a person through the web server, may remove or replace in
  /// a day.
  public var removalsPerDay = 2000
  /// Number of files that re-coding may fetch from the masters in a second.
  public var recodePerSecond = 50

  /// Files wait this long for the next one of their series.
  var seriesPause = Duration.seconds(2)

  /// The small objects of a series are merged when it has got none for this long.
  var quietTime = Duration.seconds(600)

  public init() {}

  /// Number of uploads in progress. While some are encrypted, others are transferred.
  /// The minimum leaves places beside a gateway and an uploader that each send four bombs.
  var filesInWork: Int { max(16, workers * 4) }

  /// Limit for files that arrive or are prepared. Decoded pictures are in the readers.
  var memoryBytes: Int { max(1 << 30, Self.memoryBytes(ofFile: wholeFileBytes)) }

  /// Limit for the files that wait for their object, and for its encrypted form.
  var waitingBytes: Int { max(768 << 20, 3 * wholeFileBytes) }

  /// Memory for the file, its pseudonymised form and its encrypted form during an upload.
  static func memoryBytes(ofFile sizeBytes: Int) -> Int { 3 * sizeBytes + (1 << 20) }
}
