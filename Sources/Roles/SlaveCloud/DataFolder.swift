import Base
import Messages
import RPC

/// The folder of a slave's stores: whether it is still in its place, and has room.
struct DataFolder: Sendable {
  let node: String
  let path: String
  let disk: any Disk
  let stores: [ReopenableStore]
  /// The free space below which the slave gets no shadows of new objects.
  let reserveBytes: UInt64
  /// The calls that arrive together wake one thread, and not one each.
  let questions = BlockingQueue()

  /// Returns the free space of the disk, or nil if it is unknown.
  ///
  /// Throws `StorageFailed` if a store has lost its folder.
  func freeSpaceBytes() async throws(RPCError) -> UInt64? {
    let (lost, free) = await questions.run {
      (stores.first { $0.hasLostFolder() }?.directory, try? disk.freeSpaceBytes(path))
    }
    guard let lost else { return free }
    throw RPCError(
      .storageFailed,
      "\(node): \(lost) is gone or was replaced; bring it back, or restart the slave")
  }

  /// Throws `StorageFailed` while the disk refuses all reads.
  func checkReads() async throws(RPCError) {
    for segments in stores {
      guard let failure = await segments.store.lastingReadFailure() else { continue }
      throw RPCError(.storageFailed, "\(node): \(failure); repair the disk, or replace the slave")
    }
  }

  /// Refuses a shadow or a block before its bytes arrive if the folder is gone, or the disk is
  /// nearly full. A write that runs out of space would make the whole store read-only.
  func checkRoom(for bytes: UInt64, isJournal: Bool = false) async throws(RPCError) {
    // Removals and objections must still work on a slave that takes no more shadows.
    let reserve = reserveBytes / (isJournal ? 8 : 2)
    let (needed, overflow) = bytes.addingReportingOverflow(reserve)
    guard let free = try await freeSpaceBytes(), overflow || free < needed else { return }
    throw RPCError(
      .diskNearlyFull, "\(node): disk is nearly full (\(free) bytes free, \(reserve) reserved)")
  }
}
