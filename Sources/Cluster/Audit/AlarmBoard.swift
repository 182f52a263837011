import Base
import Messages
import RPC

/// The alarms of a daemon. Each alarm stays open until a person acknowledges it.
///
/// Its file has two slots of a fixed size, which are overwritten in turn. So a change needs no free
/// space, and a torn write leaves the other slot (docs/formats/audit.md#open-alarms).
public final class AlarmBoard: Sendable {
  private struct State {
    /// Invariant: each action has at most one open and one acknowledged entry.
    var alarms: [RaisedAlarm] = []
    /// The newest slot of the file, or nil until the file has been read.
    var saved: Slot?
    var isHeldByCluster = false
  }

  private struct Slot {
    var serial: UInt64 = 0
    var alarms: [RaisedAlarm] = []
  }

  /// The size of one slot. Actions are constants, and no daemon has enough of them to fill a slot.
  static let slotBytes = 32 << 10
  private static let headerBytes = 16
  private static let shownDays = 30

  private let folder: AuditFolder
  private let clock: any Clock
  private let state = Locked(State())
  private let writing = BlockingQueue()

  private var path: String { folder.path + "/alarms" }

  init(_ folder: AuditFolder, clock: any Clock) {
    self.folder = folder
    self.clock = clock
  }

  public var open: [RaisedAlarm] { state.withLock { $0.alarms.filter(\.isOpen) } }

  /// The open alarms, and the alarms that were acknowledged in the last 30 days. The latter are
  /// shown because an attacker may have acknowledged them.
  public var shown: [RaisedAlarm] { recent(days: Self.shownDays) }

  /// Returns the open alarms, and the alarms that were acknowledged in the last `days` days. An
  /// open alarm comes after the acknowledged one with the same action.
  func recent(days: Int) -> [RaisedAlarm] {
    let now = clock.wallTime()
    let period = Duration.days(days)
    return state.withLock { $0.alarms }.filter {
      $0.isOpen || Timestamp(milliseconds: $0.acknowledgedAtMilliseconds) + period > now
    }
  }

  /// Whether expiry must pause because an alarm about loss is open, here or elsewhere in the
  /// cluster. Also true until the file has been read, because the file may have such an alarm.
  var holdsExpiry: Bool {
    state.withLock {
      $0.saved == nil || $0.isHeldByCluster || $0.alarms.contains { $0.isOpen && $0.isLoss }
    }
  }

  /// Notes from the KCE's bulletin whether any daemon has an open alarm about a loss of data. While
  /// one has, deleted data must not be destroyed for good.
  public func follow(_ bulletin: Bulletin) {
    state.withLock { $0.isHeldByCluster = bulletin.holdsExpiry }
  }

  /// Opens an alarm in memory. ``save()`` makes it durable.
  func raise(_ action: String, detail: String, isLoss: Bool = false) {
    let now = clock.wallMilliseconds()
    let alarm = RaisedAlarm(
      action: action, detail: detail.shortened(toBytes: 300), atMilliseconds: now,
      firstAtMilliseconds: now, count: 1, isLoss: isLoss)
    state.withLock { $0.alarms.open(alarm) }
  }

  /// Closes the open alarms that have not changed since the person saw them, and returns them.
  func close(_ seen: [RaisedAlarm], by person: String) -> [RaisedAlarm] {
    let now = clock.wallMilliseconds()
    return state.withLock { state in
      var closed = state.alarms.filter { $0.isOpen && seen.contains($0) }
      for index in closed.indices {
        closed[index].acknowledgedBy = person
        closed[index].acknowledgedAtMilliseconds = now
      }
      let actions = closed.map(\.action)
      state.alarms = state.alarms.filter { !actions.contains($0.action) } + closed
      return closed
    }
  }

  /// Reads the file at the first call, and writes it if an alarm has changed.
  func save() async throws {
    if state.withLock({ $0.saved?.alarms == $0.alarms && $0.saved?.serial != 0 }) { return }
    try await writing.run { [self] in
      let saved = try state.withLock { $0.saved } ?? load()
      let next = Slot(serial: saved.serial + 1, alarms: state.withLock { $0.alarms })
      guard saved.serial == 0 || next.alarms != saved.alarms else { return }
      try write(next)
      state.withLock { $0.saved = next }
    }
  }

  private func load() throws -> Slot {
    var newest = Slot()
    if try folder.disk.contains(path) {
      let file = try folder.disk.open(path, mode: .readOnly)
      for offset in [0, UInt64(Self.slotBytes)] {
        let slot = Self.slot(in: try file.read(at: offset, count: Self.slotBytes))
        if let slot, slot.serial > newest.serial { newest = slot }
      }
      if newest.serial == 0 {
        raise("alarms lost", detail: "\(path) is damaged; the audit has all alarms", isLoss: true)
      }
    }
    state.withLock { state in
      for alarm in exchange(&state.alarms, with: newest.alarms) where alarm.isOpen {
        state.alarms.open(alarm)
      }
      state.saved = newest
    }
    return newest
  }

  private static func slot(in bytes: [UInt8]) -> Slot? {
    guard bytes.count == slotBytes,
      UInt32(bigEndian: bytes, at: 0) == Checksum.crc32c(Array(bytes[4...])),
      let serial = UInt64(bigEndian: bytes, at: 4), serial < .max,
      let count = UInt32(bigEndian: bytes, at: 12),
      let list = try? RaisedAlarms(decoding: Array(bytes[headerBytes...].prefix(Int(count))))
    else { return nil }
    return Slot(serial: serial, alarms: list.alarms)
  }

  private func write(_ slot: Slot) throws {
    let list = RaisedAlarms(alarms: slot.alarms).encoded()
    let padding = Self.slotBytes - Self.headerBytes - list.count
    guard padding >= 0 else { throw RPCError(.internalError, "the alarms do not fit \(path)") }
    var body: [UInt8] = []
    body.append(bigEndian: slot.serial)
    body.append(bigEndian: UInt32(list.count))
    body += list + [UInt8](repeating: 0, count: padding)
    var bytes: [UInt8] = []
    bytes.append(bigEndian: Checksum.crc32c(body))
    bytes += body
    guard slot.serial > 1, try folder.disk.contains(path) else {
      try folder.disk.createDirectories(folder.path)
      return try folder.disk.write(bytes + bytes, to: path)
    }
    let file = try folder.disk.open(path, mode: .readWrite)
    try file.write(bytes, at: slot.serial % 2 * UInt64(Self.slotBytes))
    try file.synchronizeData()
  }
}

extension RaisedAlarm {
  public var isOpen: Bool { acknowledgedBy.isEmpty }
}

extension [RaisedAlarm] {
  /// Adds an alarm, and merges it with the open alarm of the same action if there is one.
  fileprivate mutating func open(_ alarm: RaisedAlarm) {
    var alarm = alarm
    if let index = firstIndex(where: { $0.isOpen && $0.action == alarm.action }) {
      let earlier = remove(at: index)
      alarm.firstAtMilliseconds = earlier.firstAtMilliseconds
      alarm.count = alarm.count.addingClamped(earlier.count)
      alarm.isLoss = alarm.isLoss || earlier.isLoss
    }
    append(alarm)
  }
}
