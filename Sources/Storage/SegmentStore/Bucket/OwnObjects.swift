import Base

/// The versions in a bucket, and which of them the slave has written.
///
/// A slave writes each segment under a new random name. So the oldest version of such a key is the
/// slave's own, and all that lies on top of it is a repeated request or somebody else's work.
struct BucketListing {
  let all: [ObjectVersion]
  /// The versions that have bytes, by key, the oldest first.
  let readable: [String: [ObjectVersion]]

  init(_ all: [ObjectVersion]) {
    self.all = all
    readable = Dictionary(grouping: all.filter(\.isReadable), by: \.key)
  }

  func own(_ key: String) -> ObjectVersion? { readable[key]?.first }

  /// The uploads whose segments the bucket has, hidden or not.
  var segments: [(name: ObjectName, version: ObjectVersion)] {
    readable.compactMap { key, versions in
      ObjectName(key: key).flatMap { $0.segmentKey == key ? ($0, versions[0]) : nil }
    }
  }
}

/// Reads the segments and marks that a slave has written, whatever lies on top of them.
final class OwnObjects: Sendable {
  private struct State {
    /// The slave's version of each segment, by key.
    var segments: [String: ObjectVersion] = [:]
    /// The versions of each mark that has others besides the current one.
    var marks: [String: [ObjectVersion]] = [:]
    /// For each version that lies on top of a segment, whether it has the segment's bytes.
    var repetitions: [ObjectVersion: Bool] = [:]
    var namesVersions: Bool
    var hasMetHidden = false
  }

  private let bucket: any Bucket
  private let state: Locked<State>

  /// How many versions of a mark are tried.
  private static let markAttempts = 8

  /// Creates the access to the objects of a bucket.
  ///
  /// - Parameter namesVersions: whether a read names its version even if that was the current one.
  ///   A later overwrite then has no effect.
  init(_ bucket: any Bucket, namesVersions: Bool) {
    self.bucket = bucket
    state = Locked(State(namesVersions: namesVersions))
  }

  /// Lists the bucket, and remembers the slave's versions.
  func list() throws(BucketError) -> BucketListing {
    let listing = BucketListing(try bucket.versions())
    let segments = Dictionary(listing.segments.map { ($0.version.key, $0.version) }) { $1 }
    let marks = listing.readable.filter {
      !$0.value[0].isCurrent && ObjectName(key: $0.key)?.markKey == $0.key
    }
    state.withLock {
      $0.segments = segments
      $0.marks = marks
    }
    return listing
  }

  /// Returns the keys of these uploads that somebody has deleted or overwritten, while the bucket
  /// still has the slave's version. The slave itself may store a mark again with other bytes.
  func hiddenKeys(of names: [ObjectName], in listing: BucketListing) throws -> [String] {
    try names.flatMap { name in
      try [name.segmentKey, name.markKey].filter { key in
        guard let own = listing.own(key), let top = listing.readable[key]?.last else {
          return false
        }
        return try !top.isCurrent || key == name.segmentKey && !isRepetition(top, of: own)
      }
    }
  }

  /// Whether the current version of a key has the bytes of the slave's own version.
  private func isRepetition(_ top: ObjectVersion, of own: ObjectVersion) throws -> Bool {
    guard top.sizeBytes == own.sizeBytes else { return false }
    if top.digest == own.digest { return true }
    if let known = state.withLock({ $0.repetitions[top] }) { return known }
    // With SSE-KMS, each upload of the same bytes gets another ETag.
    var isSame = true
    var offset: UInt64 = 0
    while isSame, offset < own.sizeBytes {
      // An overwrite usually differs at once, so the first read is small.
      let count = Int(min(own.sizeBytes - offset, offset == 0 ? 4096 : 8 << 20))
      do throws(BucketError) {
        let ours = try bytes(of: own, at: offset, count: count)
        isSame = try bytes(of: top, at: offset, count: count) == ours
      } catch {
        guard error.kind == .refused || error.kind == .missing else { throw error }
        return false
      }
      offset += UInt64(count)
    }
    state.withLock { [isSame] in $0.repetitions[top] = isSame }
    return isSame
  }

  private func bytes(of version: ObjectVersion, at offset: UInt64, count: Int) throws(BucketError)
    -> [UInt8]
  {
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 1)
    defer { buffer.deallocate() }
    return Array(buffer.prefix(try read(version, into: buffer, at: offset)))
  }

  /// Remembers the version of a segment that was just uploaded.
  func remember(_ version: ObjectVersion) { state.withLock { $0.segments[version.key] = version } }

  func noteHidden() { state.withLock { $0.hasMetHidden = true } }

  /// Returns whether a read has met a hidden object since the last call.
  func takeHiddenNote() -> Bool { state.withLock { exchange(&$0.hasMetHidden, with: false) } }

  /// Reads a range of a segment, and returns the number of bytes.
  func read(_ key: String, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64)
    throws(BucketError) -> Int
  {
    if let known = state.withLock({ $0.segments[key] }) {
      do { return try read(known, into: buffer, at: offset) } catch {
        guard error.kind == .missing else { throw error }
      }
    }
    guard let own = BucketListing(try bucket.versions(startingWith: key)).own(key) else {
      throw BucketError(.missing, bucket.name, "\(key) does not exist")
    }
    remember(own)
    if !own.isCurrent { noteHidden() }
    return try read(own, into: buffer, at: offset)
  }

  private func read(
    _ version: ObjectVersion, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
  ) throws(BucketError) -> Int {
    // A bucket without versions calls each object's version "null".
    let namesVersion =
      !version.isCurrent || state.withLock { $0.namesVersions } && version.id != "null"
    let id = namesVersion ? version.id : nil
    do { return try bucket.read(version.key, version: id, into: buffer, at: offset) } catch {
      guard error.kind == .refused, id != nil, version.isCurrent else { throw error }
    }
    // Reading by id is a right of its own.
    let count = try bucket.read(version.key, version: nil, into: buffer, at: offset)
    state.withLock { $0.namesVersions = false }
    return count
  }

  /// Returns the oldest intact version of an upload's mark. If there is none, returns the oldest
  /// damaged one, or nil.
  func mark(of name: ObjectName) throws(BucketError) -> (bytes: [UInt8], isIntact: Bool)? {
    let known = state.withLock { $0.marks[name.markKey] } ?? []
    let ids = known.filter { !$0.isCurrent }.prefix(Self.markAttempts).map(\.id) + [nil]
    var damaged: [UInt8]?
    for id in ids {
      let found: [UInt8]?
      do {
        found = try bucket.contents(
          of: name.markKey, version: id, maximumBytes: HintBuilder.limitBytes + 1024)
      } catch {
        guard error.kind == .oversized else { throw error }
        found = []
      }
      guard let found else { continue }
      if Self.isIntact(found, as: name) { return (found, true) }
      damaged = damaged ?? found
    }
    return damaged.map { ($0, false) }
  }

  private static func isIntact(_ mark: [UInt8], as name: ObjectName) -> Bool {
    guard UploadRecord.decode(mark)?.name == name else { return false }
    if mark.count == UploadRecord.sizeBytes { return true }
    guard case .valid = HintFile.decode(Array(mark[UploadRecord.sizeBytes...])) else {
      return false
    }
    return true
  }
}

/// The number of requests that one job sends to a bucket at the same time.
let parallelRequests = 16

/// Runs a blocking request for each item, several at a time, and returns the results in order.
func inParallel<Item: Sendable, Value: Sendable>(
  _ items: [Item], _ request: @escaping @Sendable (Item) throws -> Value
) -> [Result<Value, any Error>] {
  let results = Monitor<[Int: Result<Value, any Error>]>([:])
  let queue = BlockingQueue(width: parallelRequests)
  for (place, item) in items.enumerated() {
    queue.submit {
      let result = Result { try request(item) }
      results.withLockSignalling { $0[place] = result }
    }
  }
  return items.indices.map { place in results.wait { $0[place] } }
}
