import Glibc

/// The limits on memory, concurrency and removals in the daemon of an image owner.
public struct ImageOwnerLimits: Sendable {
  /// The size of the largest uploaded file that is held in memory, in bytes. Larger files wait on
  /// disk, encrypted, until they are stored.
  public var wholeFileBytes = 256 << 20
  /// The folder in which uploaded files above `wholeFileBytes` wait, encrypted, until they are
  /// stored.
  public var spoolFolder = "/var/tmp"
  /// The folder that names the series whose key slices must be chosen again, or nil if a restart
  /// may forget them.
  public var slicesFolder: String?
  /// The number of processors to use. The limits on concurrent uploads and on confined readers are
  /// derived from it.
  public var workers = max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))
  /// The number of uploaded files that may wait for memory and a processor. Further files are
  /// refused.
  public var queueLimit = 256
  /// The number of files that a gateway, or a person through the web server, may remove or replace
  /// in a day. It also limits the final reports and patients that such a person, or an HL7 sender,
  /// may change in a day.
  public var removalsPerDay = 2000
  /// The highest rate at which the background job computes new hash codes for stored objects after
  /// a change of the model, in objects per second.
  public var recodePerSecond = 50

  /// The time for which files wait for the next file of their series before they are stored.
  package var seriesPause = Duration.seconds(2)

  /// The time without a new object after which the small objects of a series are merged.
  package var quietTime = Duration.seconds(600)

  /// The memory for stored files that wait for their embeddings or the check of their pixels.
  var recentBytes = 256 << 20

  public init() {}

  /// The number of uploads in progress. While some are encrypted, others are transferred. The
  /// minimum leaves room even if a gateway and an uploader each send four decompression bombs.
  package var filesInWork: Int { max(16, workers * 4) }

  /// The memory for files that arrive or are prepared. Decoded pictures are in the readers.
  var memoryBytes: Int { max(1 << 30, Self.memoryBytes(ofFile: wholeFileBytes)) }

  /// The memory for files that wait to be grouped into an object, and for the encrypted object.
  var waitingBytes: Int { max(768 << 20, 3 * wholeFileBytes) }

  /// Returns the memory that an upload needs for a file and its pseudonymised and encrypted forms.
  static func memoryBytes(ofFile sizeBytes: Int) -> Int { 3 * sizeBytes + (1 << 20) }
}
