import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import UserCore

/// Answers `SyncSettings`. The values mean nothing to this daemon.
final class SettingRows: Sendable {
  private let rows: ValueRows
  /// The rows of the last read, to detect replays. A replayed row could bring back a revoked token.
  private let lastRead = Locked<[PlainRow]>([])

  static let maximumCount = 4096
  private static let maximumValueBytes = 8 << 10
  /// The number of settings that fit into one commit, and into one message.
  private static let batchCount = 48

  init(_ rows: ValueRows) { self.rows = rows }

  func serve(_ settings: [SiteSetting], _ call: ServerCall<SiteSettings, SiteSettings>) async throws
  {
    guard settings.count <= Self.maximumCount,
      settings.allSatisfy({
        $0.id.count == ObjectLimits.tokenBytes && $0.value.count <= Self.maximumValueBytes
      })
    else {
      throw RPCError(
        .invalidArgument,
        "a call has at most \(Self.maximumCount) settings, each with an id of 16 bytes and a "
          + "value of at most \(Self.maximumValueBytes)")
    }
    let values = Dictionary(settings.map { ($0.id, $0.value) }) { $1 }
    let all = try await rows.retryingConflicts { try await commit(values, call.context) }
      .filter { !$0.content.value.isEmpty }.map {
        SiteSetting(id: $0.name.id, value: $0.content.value)
      }
    for start in stride(from: 0, to: max(1, all.count), by: Self.batchCount) {
      try await call.send(SiteSettings(settings: Array(all[start...].prefix(Self.batchCount))))
    }
  }

  /// Writes the values that differ, and returns all rows.
  private func commit(_ values: [[UInt8]: [UInt8]], _ context: CallContext) async throws
    -> [PlainRow]
  {
    let present = try await read(context)
    let byID = Dictionary(present.map { ($0.name.id, $0) }) { $1 }
    let changes = values.map { (row: byID[$0] ?? PlainRow(RowName(.setting, $0)), value: $1) }
      .filter { $0.row.content.value != $0.value }
    if changes.isEmpty { return present }
    let deleted = changes.count { $0.value.isEmpty }
    let growth = changes.count { $0.row.content.value.isEmpty } - deleted
    guard growth <= max(0, Self.maximumCount - present.count { !$0.content.value.isEmpty }) else {
      throw RPCError(
        .failedPrecondition, "a site can have \(Self.maximumCount) settings and tokens")
    }
    context.audit(detail: "\(changes.count - deleted) set, \(deleted) deleted")
    for start in stride(from: 0, to: changes.count, by: Self.batchCount) {
      try await rows.write(
        Array(changes[start...].prefix(Self.batchCount)), by: context.identity.node, context)
    }
    return try await read(context)
  }

  private func read(_ context: CallContext) async throws -> [PlainRow] {
    let earlier = lastRead.withLock { $0 }
    let present = try await rows.all(context)
    let versions = Dictionary(present.map { ($0.name, $0.version) }, uniquingKeysWith: min)
    // Masters drop a deleted row after a while, so an absent one is no replay.
    if let row = earlier.first(where: { versions[$0.name] ?? .max < $0.version }) {
      rows.noteReplay(of: row.name)
    }
    lastRead.withLock { $0 = present }
    return present
  }
}
