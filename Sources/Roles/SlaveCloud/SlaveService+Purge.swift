import SegmentStore

extension SlaveService {
  /// Removes from the slave's files the bytes of all shadows and journal blocks whose deletion can
  /// no longer be undone. Those that were deleted within the undo period (the setting `undo_days`)
  /// stay.
  ///
  /// Throws if the store is read-only or has no space for a compaction.
  ///
  /// - Parameter logIndex: Ignored, because a slave has no log.
  /// - Returns: A message for the operator about each file that may still contain such bytes.
  public func purge(through logIndex: UInt64) async throws -> [String] {
    try await purge(maintenance, in: "")
      + purge(journalMaintenance, in: StoreCopy.journalFolder + "/")
  }

  private func purge(_ maintenance: SegmentMaintenance, in folder: String) async throws -> [String]
  {
    do {
      let result = try await maintenance.segments.store.purge(
        maximumBytesPerSecond: maintenance.configuration.compactionBytesPerSecond)
      let damaged = result.damagedFiles.map {
        "\(node): \(folder)\($0) is damaged and may"
          + " contain deleted shadows; repair or replace the slave"
      }
      let unknown = result.unknownFiles.map {
        "\(node): \(folder)\($0) is not part of the store and may"
          + " contain deleted shadows; delete it"
      }
      return damaged + unknown + result.bucketRemarks.map { "\(node): \($0)" }
    } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
  }
}
