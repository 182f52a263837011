import Base
import SegmentStore

/// A clock that advances only while this slave runs. Neither a wrong date nor a long time without
/// power lets a deletion expire.
///
/// A crash sets it back to the last saved value, which only delays the expiry.
final class RunningClock: Sendable {
  private let clock: any Clock
  private let startSeconds: UInt64
  private let start: Instant

  /// Continues from the time that was saved in the store. Blocks on the disk.
  ///
  /// - Parameter lastDeletion: the latest time in the trash.
  init(in store: SegmentStore, lastDeletion: UInt64?, clock: any Clock) {
    let saved = store.note().flatMap { UInt64(bigEndian: $0, at: 0) }
    // A new disk starts from the date, so that it is not years behind the one that it replaces.
    let known = [saved, lastDeletion].compactMap { $0 }.max() ?? clock.wallMilliseconds() / 1000
    self.clock = clock
    startSeconds = min(max(1, known), 1 << 60)
    start = clock.now
  }

  var seconds: UInt64 {
    startSeconds + (clock.now - start).wholeMilliseconds / 1000
  }

  func save(in store: SegmentStore) async throws {
    var note: [UInt8] = []
    note.append(bigEndian: seconds)
    try await store.save(note: note)
  }
}
