import Messages
import SQLite

/// Detects that the state or the key store is an older copy.
extension StateMachine {
  func apply(_ accept: AcceptState) throws(DatabaseError) {
    let generation = max(try database.meta("generation"), Int64(clamping: accept.generation))
    try database.setMeta("generation", generation)
  }

  /// The cluster's keys as the key control entity signed them last; nil if they are unknown.
  func inventory() throws(DatabaseError) -> SignedInventory? {
    let bytes = try database.consensus("key_inventory")
    return bytes.isEmpty ? nil : try? SignedInventory(decoding: bytes)
  }

  func mark() throws(DatabaseError) -> MasterMark {
    let change = try lastChange()
    return MasterMark(
      generation: UInt64(try database.meta("generation")), appliedIndex: try appliedIndex(),
      changeIndex: change.index, changeHistory: change.history)
  }

  /// Whether the mark is from a state that has more than this one or has another history.
  func lacks(_ mark: MasterMark) throws(DatabaseError) -> Bool {
    let own = try self.mark()
    guard mark.generation == own.generation else { return mark.generation > own.generation }
    if mark.appliedIndex > own.appliedIndex || mark.changeIndex > own.changeIndex { return true }
    var oldest: Int64 = .max
    try database.query("SELECT coalesce(min(log_index), 0) FROM changes") {
      (row) throws(DatabaseError) in oldest = row.integer(0)
    }
    // Marks older than the stored changes cannot be compared.
    guard mark.changeIndex > 0, mark.changeIndex >= UInt64(oldest) else { return false }
    return try !continues(ChangeMark(index: mark.changeIndex, history: mark.changeHistory))
  }
}
