import Base
import Messages

/// The shadows that were deleted last, so that each master can check what the others delete.
struct RecentDeletions {
  private let capacity: Int
  /// Random bytes that distinguish the positions of this process from those of an earlier one.
  private let instance = Runtime.entropy.bytes(8)
  private var names: [[UInt8]] = []
  /// The number of deletions before the first name.
  private var forgotten: UInt64 = 0
  /// The value of `forgotten` at the last call of ``claimAudit()``.
  private var audited: UInt64 = 0

  init(capacity: Int = 200_000) { self.capacity = capacity }

  mutating func add(_ deleted: some Sequence<[UInt8]>) {
    names += deleted.filter { $0.count == SlaveService.nameBytes }
    guard names.count > capacity else { return }
    let count = names.count - capacity / 2
    names.removeFirst(count)
    forgotten += UInt64(count)
  }

  /// Returns whether deletions were forgotten since the last call. One audit covers all of them.
  mutating func claimAudit() -> Bool {
    let isNeeded = audited < forgotten
    audited = forgotten
    return isNeeded
  }

  func page(after position: [UInt8], limit: Int) -> ListShadowsReply {
    let seen = position.starts(with: instance) ? UInt64(bigEndian: position, at: 8) ?? 0 : 0
    let page = names.dropFirst(Int(clamping: seen - min(seen, forgotten))).prefix(limit)
    var reply = ListShadowsReply(
      names: Array(page), more: page.endIndex < names.count, position: instance,
      hasGap: seen < forgotten)
    reply.position.append(bigEndian: forgotten + UInt64(page.endIndex))
    return reply
  }
}
