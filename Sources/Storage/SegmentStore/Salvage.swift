import Base

extension SegmentStore {
  /// Reads what the disk has at a range of a key's payload, also if the record is damaged. Pages
  /// that cannot be read are zeros. The caller must verify the bytes.
  ///
  /// - Returns: at most the first ``pieceSizeBytes`` of the range, or nil if the key or the range
  ///   does not exist.
  public func salvage(key: [UInt8], range: Range<Int>) async throws(SegmentStoreError) -> [UInt8]? {
    let found = shared.withLock { state in
      state.index[key].map { (location: $0.location, segment: state.segment(of: $0)) }
    }
    guard let (location, segment) = found, range.upperBound <= location.payloadSizeBytes else {
      return nil
    }
    let count = min(range.count, Self.pieceSizeBytes)
    let start = location.offsetBytes + UInt64(RecordHeader.sizeBytes + key.count + range.lowerBound)
    return try await (segment.file.isLocal ? readers : remoteReaders).run {
      () throws(SegmentStoreError) -> [UInt8] in
      let window = SegmentWindow(
        file: segment.file, sizeBytes: start + UInt64(count), capacityBytes: max(1, count))
      let bytes = Array(window.bytes(at: start, count: count))
      if let outage = window.outage { throw SegmentStoreError(outage) }
      return bytes
    }
  }
}
