import Base

extension SegmentStore {
  /// The most bytes that one call of ``readFirst(of:)`` or ``readUnverified(key:range:)`` returns
  /// from the local disk. Callers read larger values in pieces, which bounds their memory.
  public static let pieceSizeBytes = 512 << 10
  /// The size of a piece that is read from a bucket, where each piece costs a request.
  private static let remotePieceSizeBytes = 4 << 20

  /// A request to read the payload that is stored under a key: all of it if `range` is nil, or else
  /// that range of bytes. The store's checksum covers only a whole payload, so the caller must
  /// verify a range.
  public typealias Wanted = (key: [UInt8], range: Range<Int>?)

  /// Reads the first payloads of `wanted` at once, and returns them in that order. The result may
  /// be shorter than `wanted`, or empty.
  ///
  /// It ends before the first payload that is missing or damaged, or that would bring the total
  /// above ``pieceSizeBytes`` (4 MiB from a bucket).
  public func readFirst(of wanted: some Sequence<Wanted>) async -> [[UInt8]] {
    var found = [RecordReader]()
    var bytes = 0
    for (key, range) in wanted {
      guard let reader = reader(for: key, range) else { break }
      bytes += RecordHeader.sizeBytes + (range?.count ?? reader.location.payloadSizeBytes)
      if bytes > Self.pieceSizeBytes(of: reader.segment) { break }
      found.append(reader)
    }
    if found.isEmpty { return [] }
    guard found.allSatisfy(\.segment.file.isLocal) else { return await readInParallel(found) }
    let payloads = try? await readers.run { [found] in
      var payloads: [[UInt8]] = []
      for reader in found {
        guard let payload = try? reader.read() else { break }
        payloads.append(payload)
      }
      return payloads
    }
    return payloads ?? []
  }

  /// Reads with one request for each whole payload, and for each run of adjacent ranges. A series
  /// has two ranges for each slice.
  private func readInParallel(_ found: [RecordReader]) async -> [[UInt8]] {
    var requests: [RecordReader] = []
    var places = [Int](repeating: 0, count: found.count)
    let starts = found.map { $0.range?.lowerBound ?? 0 }
    for at in found.indices.sorted(by: { starts[$0] < starts[$1] }) {
      let reader = found[at]
      if let range = reader.range,
        let place = requests.lastIndex(where: { $0.location == reader.location }),
        let run = requests[place].range, run.upperBound == range.lowerBound
      {
        requests[place].range = run.lowerBound..<range.upperBound
        places[at] = place
      } else {
        places[at] = requests.count
        requests.append(reader)
      }
    }
    let tasks = requests.map { reader in
      Task {
        try await jobs(for: reader.segment).run { () throws(SegmentStoreError) in
          try reader.read()
        }
      }
    }
    var answers: [[UInt8]?] = []
    for task in tasks { answers.append(try? await task.value) }
    var payloads: [[UInt8]] = []
    for (reader, place) in zip(found, places) {
      guard let answer = answers[place] else { break }
      let start = (reader.range?.lowerBound ?? 0) - (requests[place].range?.lowerBound ?? 0)
      payloads.append(reader.range.map { Array(answer[start...].prefix($0.count)) } ?? answer)
    }
    return payloads
  }

  /// Reads a range of a key's payload without checking its checksum, so the caller must verify the
  /// bytes. Returns at most the first ``pieceSizeBytes`` of the range (4 MiB from a bucket), or nil
  /// if the key or the range does not exist.
  public func readUnverified(key: [UInt8], range: Range<Int>) async throws(SegmentStoreError)
    -> [UInt8]?
  {
    guard let (location, segment) = try find(key), range.upperBound <= location.payloadSizeBytes
    else { return nil }
    let piece = range.prefix(Self.pieceSizeBytes(of: segment))
    return try await read(
      RecordReader(key: key, location: location, segment: segment, range: piece))
  }

  /// Returns the size of a key's payload, or nil if the key does not exist.
  public func payloadSizeBytes(ofKey key: [UInt8]) -> Int? {
    shared.withLock { $0.index[key]?.location.payloadSizeBytes }
  }

  /// Reads a record on a reader thread, and counts the damage that it finds.
  func read(_ reader: RecordReader) async throws(SegmentStoreError) -> [UInt8] {
    do throws(SegmentStoreError) {
      return try await jobs(for: reader.segment).run { () throws(SegmentStoreError) in
        try reader.read()
      }
    } catch {
      if case .damaged = error { shared.withLock { $0.damagedReads += 1 } }
      shared.withLock { $0.doubtsDisk = true }
      throw error
    }
  }

  /// Returns the disk's error if a read has failed, and the disk now refuses the start and the end
  /// of the newest segment too. A single unreadable file or sector is no such failure.
  public func lastingReadFailure() async -> DiskError? {
    guard let newest = shared.withLock({ $0.doubtsDisk ? $0.segments.last : nil }) else {
      return nil
    }
    return await blocking { [shared] in
      var failure: DiskError?
      for offset in [0, newest.sizeBytes - 1] {
        do throws(DiskError) {
          _ = try newest.file.read(at: offset, count: 1)
          shared.withLock { $0.doubtsDisk = false }
          return nil
        } catch { failure = error }
      }
      return failure
    }
  }

  private func reader(for key: [UInt8], _ range: Range<Int>?) -> RecordReader? {
    shared.withLock { state in
      guard let entry = state.index[key], state.damages[entry.location.sequence] == nil,
        range?.upperBound ?? 0 <= entry.location.payloadSizeBytes
      else { return nil }
      return RecordReader(
        key: key, location: entry.location, segment: state.segment(of: entry), range: range)
    }
  }

  private func jobs(for segment: Segment) -> StoreJobs {
    segment.file.isLocal ? readers : remoteReaders
  }

  private static func pieceSizeBytes(of segment: Segment) -> Int {
    segment.file.isLocal ? pieceSizeBytes : remotePieceSizeBytes
  }
}
