import Base
import Messages
import SiteMessages

/// Counts and names the acknowledged objects that the owner has dropped.
///
/// It also remembers who has sent an object that was not kept. The archive may have another version
/// of the instance, and a commitment for that one would let the sender delete its own. An empty
/// file marks each such object, so that a restart forgets none.
final class UnkeptObjects: Sendable {
  private struct Key: Hashable {
    let title: String
    let instance: String
  }

  private struct State {
    var counts: [String: UInt64] = [:]
    var latest: [SpooledObject] = []
    /// The number of the last object of each sender and instance that was not kept.
    var marks: [Key: UInt64] = [:]
  }

  private let folder: String
  private let disk: any Disk
  private let state = Locked(State())

  private static let listed = 100
  /// How long a mark is kept. Senders ask for commitment within hours.
  private static let period = Duration.days(14)
  /// The reasons for which an object is dropped although its instance may be stored.
  private static let marked = [Reason.instanceReplaced, .instanceRemoved].map(\.rawValue)

  /// Reads the marks. Blocks on the disk.
  init(_ folder: String, disk: any Disk) throws {
    self.folder = folder
    self.disk = disk
    guard try disk.status(of: folder, followingLinks: true) != nil else { return }
    for name in try disk.listDirectory(folder).sorted() {
      let parts = name.split(separator: "_").map(String.init)
      guard parts.count == 3, let number = UInt64(parts[0]), let title = [UInt8](hex: parts[1])
      else { continue }
      let key = Key(title: String(decoding: title, as: UTF8.self), instance: parts[2])
      if let older = state.withLock({ $0.marks.updateValue(number, forKey: key) }) {
        try? disk.remove(path(key, older))
      }
    }
  }

  /// The number of dropped objects since the start, by the name of the reason.
  var counts: [DroppedCount] {
    state.withLock { $0.counts }.sorted { $0.key < $1.key }.map {
      DroppedCount(reasonName: $0.key, objects: $0.value)
    }
  }

  var latest: [SpooledObject] { state.withLock { $0.latest } }

  /// Whether the last object with this UID from this sender was not kept.
  func has(_ instanceUID: String, from title: String) -> Bool {
    let key = Key(title: title, instance: SpoolEntry.key(instanceUID))
    return state.withLock { $0.marks[key] != nil }
  }

  func count(_ entry: SpoolEntry, droppedBy reply: StoreReply) {
    let object = SpooledObject(
      number: entry.number, callingTitle: entry.title, fileBytes: entry.sizeBytes,
      reason: reply.dropped)
    state.withLock {
      $0.counts[reply.droppedReason, default: 0] += 1
      $0.latest = $0.latest.suffix(Self.listed - 1) + [object]
    }
  }

  /// Notes what has become of objects, before they leave the spool. Blocks on the disk.
  ///
  /// - Parameter replies: the owner's answers by the numbers of the objects. An object without one
  ///   was discarded.
  func record(_ entries: [SpoolEntry], _ replies: [UInt64: StoreReply]) throws {
    var hasMarked = false
    for entry in entries where entry.kind != .query {
      let key = Key(title: entry.title, instance: entry.instance)
      let older = state.withLock { $0.marks[key] }
      if entry.number < older ?? 0 { continue }
      if replies[entry.number].map({ Self.marked.contains($0.droppedReason) }) ?? true {
        if !exchange(&hasMarked, with: true) { try prepareFolder() }
        let path = path(key, entry.number)
        if try disk.status(of: path, followingLinks: false) == nil {
          _ = try disk.open(path, mode: .createNew)
        }
        state.withLock { $0.marks[key] = entry.number }
      } else if older != nil {
        state.withLock { $0.marks[key] = nil }
      }
      // A mark that returns after a crash only makes the sender repeat its object.
      if let older, state.withLock({ $0.marks[key] }) != older {
        try? disk.remove(path(key, older))
      }
    }
    if hasMarked { try disk.synchronizeDirectory(folder) }
  }

  /// Deletes the marks of erased objects. Blocks on the disk.
  func forget(_ entries: [SpoolEntry]) {
    for key in entries.map({ Key(title: $0.title, instance: $0.instance) }) {
      guard let number = state.withLock({ $0.marks.removeValue(forKey: key) }) else { continue }
      try? disk.remove(path(key, number))
    }
  }

  /// Creates the folder, and deletes the expired marks.
  private func prepareFolder() throws {
    try disk.createDirectories(folder)
    try disk.synchronizeDirectory(folder.parentFolder)
    let oldest = (Runtime.clock.wallTime() - Self.period).milliseconds
    for (key, number) in state.withLock({ $0.marks.filter { $0.value < oldest } }) {
      try? disk.remove(path(key, number))
      state.withLock { if $0.marks[key] == number { $0.marks[key] = nil } }
    }
  }

  private func path(_ key: Key, _ number: UInt64) -> String {
    "\(folder)/\(number)_\(Array(key.title.utf8).hex)_\(key.instance)"
  }
}
