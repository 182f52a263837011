import SegmentStore

extension SlaveService {
  /// Removes the bytes of all shadows that were deleted before the call from this slave's files.
  ///
  /// Throws if the store is read-only or has no space for a compaction.
  ///
  /// - Parameter logIndex: Ignored, because a slave has no log.
  /// - Returns: One sentence for each file that may still contain such bytes.
  public func purge(through logIndex: UInt64) async throws -> [String] {
    do {
      let result = try await maintenance.segments.store.purge(
        maximumBytesPerSecond: maintenance.configuration.compactionBytesPerSecond)
      let damaged = result.damagedFiles.map {
        "\(node): \($0) is damaged and may contain deleted shadows; repair or replace the slave"
      }
      let unknown = result.unknownFiles.map {
        "\(node): \($0) is not part of the store and may contain deleted shadows; delete it"
      }
      return damaged + unknown + result.bucketRemarks.map { "\(node): \($0)" }
    } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
  }
}
