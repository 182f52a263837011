import Base
import ImagePipeline
import Messages
import RPC

/// The files of a `Store` stream that wait for others of their series. Methods return the groups
/// that must be stored now, each as one object.
struct WaitingFiles {
  private struct Kind: Hashable {
    let metadata: [UInt8]
    let collection: String
  }

  private struct Group {
    var files: [Arrival] = []
    var bytes = 0
    /// The value of `arrivals` when the group's latest file arrived.
    var latest = 0
    let start = Instant.now
  }

  private static let objectBytes = 64 << 20
  /// The size of all waiting files. It exceeds that of an object, because senders that mix series
  /// need several groups.
  private static let maximumBytes = 96 << 20
  private static let maximumFiles = 2048
  /// The longest wait of a group, in multiples of the pause. It bounds how long a slow sender waits
  /// for an answer and holds memory.
  private static let longestWaitInPauses = 15

  private var groups: [Kind: Group] = [:]
  private var arrivals = 0
  private var lastArrival = Instant.now
  private(set) var hasEnded = false

  /// Adds a file to its group, and returns the groups that must be stored now.
  ///
  /// - Parameter kind: the file's ``PreparedFile/kind``. If it is nil, the file is stored alone.
  mutating func add(_ arrival: Arrival, of kind: [UInt8]?, isMemoryShort: Bool) -> [[Arrival]] {
    arrivals += 1
    lastArrival = .now
    let size = arrival.file.memoryBytes
    guard let kind, size < Self.objectBytes else { return [[arrival]] }
    let key = Kind(metadata: kind, collection: arrival.slot.header.collection)
    var closed = (groups[key]?.bytes ?? 0) + size > Self.objectBytes ? take([key]) : []
    groups[key, default: Group()].files.append(arrival)
    groups[key]?.bytes += size
    groups[key]?.latest = arrivals
    if groups[key]?.files.count == ObjectLimits.files { closed += take([key]) }
    let limit = isMemoryShort ? Self.maximumBytes / 6 : Self.maximumBytes
    while groups.count > 64 || groups.values.reduce(0, { $0 + $1.bytes }) > limit
      || groups.values.reduce(0, { $0 + $1.files.count }) > Self.maximumFiles,
      let stalest = groups.min(by: { $0.value.latest < $1.value.latest })?.key
    {
      closed += take([stalest])
    }
    return closed
  }

  /// Takes all groups if no file has arrived during `pause`, and otherwise those that are too old.
  mutating func take(idleFor pause: Duration) -> [[Arrival]] {
    let now = Instant.now
    let due = groups.filter {
      now - lastArrival >= pause || now - $0.value.start >= pause * Self.longestWaitInPauses
    }
    return take(Array(due.keys))
  }

  mutating func end() -> [[Arrival]] {
    hasEnded = true
    return take(Array(groups.keys))
  }

  /// Takes these groups in the order of the stream, so that the later of two copies of an instance
  /// is stored later.
  private mutating func take(_ keys: [Kind]) -> [[Arrival]] {
    keys.compactMap {
      groups.removeValue(forKey: $0)?.files.sorted { $0.slot.index < $1.slot.index }
    }
    .sorted { $0[0].slot.index < $1[0].slot.index }
  }
}

/// A file that is ready to be sealed.
struct Arrival: Sendable {
  let slot: FileSlot
  let file: PreparedFile
  let memory: AdmissionPass
  /// Makes background work yield as long as this value exists.
  let activity: UploadActivity.Token
}
