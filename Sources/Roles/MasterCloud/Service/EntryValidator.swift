import Base
import Consensus
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Raft

/// Keeps entries that no honest master writes out of this master's log (docs/design/trust.md).
///
/// The other two voters may commit such an entry. Then this master falls behind, and raises an
/// alarm.
final class EntryValidator: Sendable {
  private static let macBytes = 16
  private static let dateTolerance = Duration.hours(1)
  /// The time in which a standby catches up, or learns from the voters that it lags.
  private static let standbyLag = Duration.seconds(60)

  private let keys: KeySource
  private let bulletin: Locked<Bulletin?>
  private let undoDays: Int
  private let audit: (any AuditTrail)?
  private let clock: any Clock
  private let applied: @Sendable () async throws -> AppliedTime
  private let running = Locked(RunningTimeLimit())
  private let dateAlarmMinute = Locked<UInt64?>(nil)
  private let refusal = Locked<(text: String, at: Instant)?>(nil)
  /// The last entry that the keys did not explain, and when it first came.
  private let doubt = Locked<(index: Index, since: Instant)?>(nil)

  init(
    keys: KeySource, bulletin: Locked<Bulletin?>, undoDays: Int, audit: (any AuditTrail)?,
    clock: any Clock = Runtime.clock,
    applied: @escaping @Sendable () async throws -> AppliedTime
  ) {
    self.applied = applied
    self.keys = keys
    self.bulletin = bulletin
    self.undoDays = undoDays
    self.audit = audit
    self.clock = clock
  }

  /// The reason why an entry was refused within the last hour, or empty if none was.
  var alarm: String {
    let last = refusal.withLock { $0 }
    guard let last, clock.now < last.at + Duration.seconds(3600) else { return "" }
    return last.text
  }

  /// Returns the MAC of a log entry: the version of K_rEK, and an HMAC under that key. The witness
  /// has no keys, so it cannot forge one. The result is empty if the ring lacks the key.
  static func mac(_ entry: Entry, at index: Index, _ ring: KeyRing, version: UInt32? = nil)
    -> [UInt8]
  {
    guard let version = version ?? ring.current(.threshold)?.version,
      let secret = ring.key(.threshold, version: version)
    else { return [] }
    var key = secret.withBytes {
      HKDF.derive(salt: [], inputKeyMaterial: $0, info: "SFMedIR/log-entry/1", byteCount: 32)
    }
    defer { zero(&key) }
    var mac = [UInt8]()
    var position = [UInt8]()
    mac.append(bigEndian: version)
    position.append(bigEndian: index)
    let bytes = EntryCodec.encode([Entry(term: entry.term, payload: entry.payload)])
    return mac + hmacSHA256(key: key, parts: [position, bytes]).prefix(macBytes)
  }

  func check(_ append: Message.Append, from sender: Identity) async throws {
    for (entry, index) in zip(append.entries, (append.previous.index + 1)...) {
      guard let fault = try await fault(of: entry, at: index, from: sender) else { continue }
      let text = "\(sender.node) sent entry \(index), which \(fault); see the runbook voter-stolen"
      if alarm.isEmpty {
        refusal.withLock { $0 = (text, clock.now) }
        try? await audit?.record(
          AuditEvent(action: "forged entry", detail: text, isAlarm: true, isLoss: true))
      }
      throw RPCError(.forgedEntry, text)
    }
  }

  /// Whether a key is retired, or was so once. A restore can revive a key before this master gets
  /// the entry.
  private func wasRetired(_ key: KeyID) -> Bool {
    keys.ring.retired.contains(key) || keys.ring.closed.contains { $0.id == key && $0.revivals > 0 }
  }

  /// Throws UNAVAILABLE while an entry that contradicts this master's keys may be explained by a
  /// standby KCE, which has not heard of a rotation or a retirement yet.
  private func allowForStandby(at index: Index) throws(RPCError) {
    let directory = bulletin.withLock { $0?.directory } ?? []
    guard directory.count(where: { $0.role == Role.keyControl.rawValue }) > 1 else { return }
    let now = clock.now
    let since = doubt.withLock { doubt in
      if let doubt, doubt.index == index { return doubt.since }
      doubt = (index, now)
      return now
    }
    guard now < since + Self.standbyLag else { return }
    throw RPCError(.keysNotFresh, "entry \(index) needs later keys than this master has got")
  }

  private func runningLimit() async throws -> RunningTime {
    let time = try await applied()
    return running.withLock { $0.limit(after: time, on: clock) }
  }

  private func hasExpired(_ until: RunningTime) async throws -> Bool {
    let limit = try await runningLimit()
    return until <= limit - Duration.days(undoDays)
  }

  /// Raises an alarm if the date of a command is implausible, because all times of the state come
  /// from these dates. A wrong date destroys nothing, so the entry is accepted.
  private func checkDate(of command: LogCommand, at index: Index, from sender: Identity)
    async throws
  {
    let date = Timestamp(milliseconds: command.proposedAtMilliseconds)
    let now = clock.wallTime()
    guard command.command != nil, date.distance(to: now) > Self.dateTolerance else { return }
    if date < now {
      // This master may have been away, but even old entries are in the order of their dates.
      let last = try await applied()
      guard index > last.index, date + Self.dateTolerance < last.date else { return }
    }
    let minute = clock.monotonicNanoseconds() / 60_000_000_000
    guard dateAlarmMinute.withLock({ exchange(&$0, with: minute) }) != minute else { return }
    let detail =
      "\(sender.node) sent entry \(index) with a date in the \(date < now ? "past" : "future");"
      + " compare the masters' clocks, and if they agree see the runbook voter-stolen"
    try? await audit?.record(AuditEvent(action: "wrong date", detail: detail, isAlarm: true))
  }

  private func fault(of entry: Entry, at index: Index, from sender: Identity) async throws
    -> String?
  {
    if entry.payload == .nothing { return nil }
    if sender.role != .master {
      guard let version = UInt32(bigEndian: entry.mac, at: 0) else { return "no master wrote" }
      let ring = try await keys.ring(meeting: [.key(.threshold, version: version)])
      if ring.key(.threshold, version: version) == nil { try allowForStandby(at: index) }
      guard constantTimeEqual(entry.mac, Self.mac(entry, at: index, ring, version: version)) else {
        return "no master wrote"
      }
    }
    guard case .command(let bytes) = entry.payload else { return nil }
    // A group has no command that destroys data, so only its dates need a check.
    let commands = CommandGroup.decode(bytes) ?? (try? [LogCommand(decoding: bytes)]) ?? []
    guard let command = commands.first else { return nil }
    // Make the first estimate now. A false date in this entry would otherwise loosen it.
    if running.withLock({ $0.isUnknown }) { _ = try await runningLimit() }
    for command in commands { try await checkDate(of: command, at: index, from: sender) }
    if case .tick(let tick) = command.command {
      return try await tick.runningMilliseconds <= runningLimit().milliseconds
        ? nil : "advances the running time faster than this master's clock"
    }
    if case .forgetHistory(let forget) = command.command {
      if let key = forget.retiredKey?.id, !wasRetired(key) {
        try await keys.refresh()
        guard wasRetired(key) else {
          try allowForStandby(at: index)
          return "deletes the history under a key that is not retired"
        }
      }
      return try await hasExpired(RunningTime(milliseconds: forget.replacedUntilMilliseconds))
        ? nil : "deletes history before this master's undo_days have passed"
    }
    if case .keepAudit(let keep) = command.command {
      return keep.expiredBeforeMilliseconds <= clock.wallMilliseconds()
        ? nil : "drops audit entries before they have expired"
    }
    guard case .eraseFiles(let erase) = command.command else { return nil }
    if let order = erase.order {
      return bulletin.withLock({ $0 }).map(order.isSigned(byAuthorityOf:)) == true
        ? nil : "erases files without the officers' signatures"
    }
    return try await hasExpired(RunningTime(milliseconds: erase.removedUntilMilliseconds))
      ? nil : "erases removed files before this master's undo_days have passed"
  }
}
