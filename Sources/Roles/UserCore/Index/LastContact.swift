import Base
import Messages

/// The time at which the index last had all changes. A file keeps it for a restart during an
/// outage: the time, the log index and their CRC-32C, in network byte order.
final class LastContact: Sendable {
  private struct State {
    var time: Timestamp?
    /// The log index from the file. An index before this position is an older copy, for which the
    /// time does not hold.
    var leastIndex: UInt64 = 0
    var nextWrite = Instant.now
  }

  private let path: String?
  private let state = Locked(State())

  private static let writeInterval = Duration.seconds(60)

  init(path: String?) { self.path = path }

  /// Returns when an index at this position last had all changes, or nil if that is unknown.
  func time(at position: ChangePosition) -> Timestamp? {
    state.withLock { position.index >= $0.leastIndex ? $0.time : nil }
  }

  func load() async {
    guard let path, let bytes = await blocking({ try? Runtime.disk.read(path, maximumBytes: 20) }),
      let time = UInt64(bigEndian: bytes, at: 0), let index = UInt64(bigEndian: bytes, at: 8),
      UInt32(bigEndian: bytes, at: 16) == Checksum.crc32c(Array(bytes[..<16]))
    else { return }
    state.withLock { $0 = State(time: Timestamp(nonzero: time), leastIndex: index) }
  }

  func note(_ time: Timestamp, at position: ChangePosition) async {
    let isDue = state.withLock { state in
      state.time = time
      state.leastIndex = 0
      guard state.nextWrite <= .now else { return false }
      state.nextWrite = .now + Self.writeInterval
      return true
    }
    guard isDue, let path else { return }
    var bytes: [UInt8] = []
    bytes.append(bigEndian: time.milliseconds)
    bytes.append(bigEndian: position.index)
    bytes.append(bigEndian: Checksum.crc32c(bytes))
    await blocking { [bytes] in _ = try? Runtime.disk.write(bytes, to: path) }
  }
}
