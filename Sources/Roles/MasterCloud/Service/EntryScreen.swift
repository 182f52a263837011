import Base
import Consensus
import Enrollment
import Keys
import Messages
import RPC
import Raft

/// Keeps entries that no honest master writes out of this master's log (docs/design/trust.md).
///
/// The other two voters may commit such an entry. Then this master falls behind, and raises an
/// alarm.
final class EntryScreen: Sendable {
  private static let macBytes = 16
  private static let hour: UInt64 = 3_600_000

  private let keys: KeySource
  private let bulletin: Locked<Bulletin?>
  private let undoDays: Int
  private let audit: (any AuditTrail)?
  private let clock: any Clock
  private let refusal = Locked<(text: String, atMilliseconds: UInt64)?>(nil)

  init(
    keys: KeySource, bulletin: Locked<Bulletin?>, undoDays: Int, audit: (any AuditTrail)?,
    clock: any Clock = Runtime.clock
  ) {
    (self.keys, self.bulletin, self.undoDays) = (keys, bulletin, undoDays)
    (self.audit, self.clock) = (audit, clock)
  }

  /// The refusal within the last hour; empty if there was none.
  var alarm: String {
    let last = refusal.withLock { $0 }
    return last.flatMap { $0.atMilliseconds + Self.hour > clock.wallMilliseconds() ? $0.text : nil }
      ?? ""
  }

  /// The version of K_rEK and an HMAC under it. The witness has no keys.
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
    var (mac, position) = ([UInt8](), [UInt8]())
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
        refusal.withLock { $0 = (text, clock.wallMilliseconds()) }
        try? await audit?.record(AuditEvent(action: "forged entry", detail: text, isAlarm: true))
      }
      throw RPCError(.forgedEntry, text)
    }
  }

  /// A restore can revive a key before this master gets the entry.
  private func wasRetired(_ key: KeyID) -> Bool {
    keys.ring.retired.contains(key) || keys.ring.closed.contains { $0.id == key && $0.revivals > 0 }
  }

  private func fault(of entry: Entry, at index: Index, from sender: Identity) async throws
    -> String?
  {
    if entry.payload == .nothing { return nil }
    if sender.role != .master {
      guard let version = UInt32(bigEndian: entry.mac, at: 0) else { return "no master wrote" }
      let ring = try await keys.ring(meeting: [.key(.threshold, version: version)])
      guard constantTimeEqual(entry.mac, Self.mac(entry, at: index, ring, version: version)) else {
        return "no master wrote"
      }
    }
    guard case .command(let bytes) = entry.payload, let command = try? LogCommand(decoding: bytes)
    else { return nil }
    let now = clock.wallMilliseconds()
    // Certificates keep honest clocks closer than this.
    if command.proposedAtMilliseconds > now + 30 * 24 * Self.hour { return "is from the future" }
    let expired = now + Self.hour - UInt64(undoDays) * 24 * Self.hour
    if case .forgetHistory(let forget) = command.command {
      if let key = forget.retiredKey?.id, !wasRetired(key) {
        try await keys.refresh()
        guard wasRetired(key) else { return "deletes the history under a key that is not retired" }
      }
      return forget.replacedUntilMilliseconds <= expired
        ? nil : "deletes history before this master's undo_days have passed"
    }
    guard case .eraseFiles(let erase) = command.command else { return nil }
    if let order = erase.order {
      return bulletin.withLock({ $0 }).map(order.isSigned(byAuthorityOf:)) == true
        ? nil : "erases files without the officers' signatures"
    }
    return erase.removedUntilMilliseconds <= expired
      ? nil : "erases removed files before this master's undo_days have passed"
  }
}
