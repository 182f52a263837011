import Base

/// The caller that waits for a write. The writer answers each exactly once.
enum WriteCompletion: Sendable {
  case location(@Sendable (Result<RecordLocation, SegmentStoreError>) -> Void)
  case existed(CheckedContinuation<Result<Bool, SegmentStoreError>, Never>)
  case part(GroupCompletion)
  case dropped(@Sendable (Result<Int, SegmentStoreError>) -> Void)
  case rolled(@Sendable (SegmentStoreError?) -> Void)
  case replaced(ReplacementOutcome)

  func fail(_ error: SegmentStoreError) {
    switch self {
    case .location(let answer): answer(.failure(error))
    case .existed(let continuation): continuation.resume(returning: .failure(error))
    case .part(let group): group.finishPart(.failure(error))
    case .dropped(let answer): answer(.failure(error))
    case .rolled(let answer): answer(error)
    case .replaced(let outcome): outcome.set(.failure(error))
    }
  }
}

/// Collects the answers for records that one call appended. Once queued, only the writer
/// uses it.
final class GroupCompletion: @unchecked Sendable {
  private var locations: [RecordLocation] = []
  private var failure: SegmentStoreError?
  private var remaining: Int
  private let continuation: CheckedContinuation<Result<[RecordLocation], SegmentStoreError>, Never>

  init(
    count: Int,
    continuation: CheckedContinuation<Result<[RecordLocation], SegmentStoreError>, Never>
  ) {
    remaining = count
    self.continuation = continuation
  }

  func finishPart(_ result: Result<RecordLocation, SegmentStoreError>) {
    switch result {
    case .success(let location): locations.append(location)
    case .failure(let error): failure = failure ?? error
    }
    assert(remaining > 0, "a write is answered, but \(remaining) are waiting")
    remaining -= 1
    if remaining == 0 {
      continuation.resume(returning: failure.map { .failure($0) } ?? .success(locations))
    }
  }
}

/// Tells the compaction thread whether the compacted segment replaced its sources.
final class ReplacementOutcome: Sendable {
  private let result = Monitor<Result<Bool, SegmentStoreError>?>(nil)

  func set(_ outcome: Result<Bool, SegmentStoreError>) {
    result.withLockSignalling { $0 = outcome }
  }

  /// Blocks until the writer has answered. Returns false if a source was removed in the meantime.
  func wait() throws(SegmentStoreError) -> Bool { try result.wait { $0 }.get() }
}

/// One unit of work for the writer.
struct PendingWrite: Sendable {
  enum Action: Sendable {
    case append(key: [UInt8], payload: [UInt8], payloadChecksum: UInt32)
    case delete(key: [UInt8])
    case roll
    case dropSegments(throughSequence: UInt64)
    case replaceSegments(CompactedSegment)
  }

  let action: Action
  let completion: WriteCompletion

  var changesSegments: Bool {
    switch action {
    case .append, .delete: false
    case .roll, .dropSegments, .replaceSegments: true
    }
  }

  var payloadSizeBytes: Int {
    if case .append(_, let payload, _) = action { payload.count } else { 0 }
  }

  /// The size of the record to write. For a delete this is an upper bound: if the key does not
  /// exist, no tombstone is written.
  var recordSizeBytes: UInt64 {
    switch action {
    case .append(let key, let payload, _):
      UInt64(RecordHeader.sizeBytes + key.count + payload.count)
    case .delete(let key): UInt64(RecordHeader.sizeBytes + key.count)
    case .roll, .dropSegments, .replaceSegments: 0
    }
  }
}

/// The writes that wait for the writer.
///
/// Limits the number and the bytes of all accepted writes that are not answered yet. Refuses at
/// once what exceeds the limits.
struct WriteQueue {
  enum Step {
    case write([PendingWrite])
    case rest
    case finish
  }

  /// Whether the writer will ask for its next step without being started. It stays true after
  /// `finish`, so that the store closes once.
  var isAwake = false
  /// The accepted writes without an answer. Invariant: they are in `incoming` or in the writer's
  /// backlog, and `waitingBytes` is the size of their payloads.
  private(set) var waitingWrites = 0
  private var waitingBytes = 0
  private var incoming: [PendingWrite] = []
  private(set) var isClosing = false
  private(set) var hasEnded = false
  private var endWaiters: [CheckedContinuation<Void, Never>] = []

  var isEmpty: Bool { incoming.isEmpty }

  /// Accepts all of the writes or none. Returns the reason for a refusal.
  mutating func accept(
    _ writes: [PendingWrite], _ configuration: SegmentStoreConfiguration
  ) -> SegmentStoreError? {
    if isClosing { return .closed }
    let bytes = writes.reduce(0) { $0 + $1.payloadSizeBytes }
    let fits =
      waitingWrites + writes.count <= configuration.maximumWaitingWrites
      && waitingBytes + bytes <= configuration.maximumWaitingWriteBytes
    guard fits || (waitingWrites == 0 && writes.count == 1) else { return .overloaded }
    waitingWrites += writes.count
    waitingBytes += bytes
    incoming += writes
    return nil
  }

  /// Returns what the writer must do next.
  ///
  /// - Parameter hasBacklog: whether the writer has writes left that it took earlier.
  mutating func next(hasBacklog: Bool) -> Step {
    if hasBacklog || !incoming.isEmpty { return .write(exchange(&incoming, with: [])) }
    assert(
      waitingWrites == 0 && waitingBytes == 0,
      "the writer has no work, but \(waitingWrites) writes with \(waitingBytes) bytes wait")
    if isClosing { return .finish }
    isAwake = false
    return .rest
  }

  mutating func answered(_ writes: ArraySlice<PendingWrite>) {
    waitingWrites -= writes.count
    waitingBytes -= writes.reduce(0) { $0 + $1.payloadSizeBytes }
    assert(
      waitingWrites >= 0 && waitingBytes >= 0,
      "\(waitingWrites) writes with \(waitingBytes) bytes wait")
  }

  mutating func close() { isClosing = true }

  /// Registers a continuation for the end of the writer. Returns false if it has
  /// ended.
  mutating func waitForEnd(_ waiter: CheckedContinuation<Void, Never>) -> Bool {
    if !hasEnded { endWaiters.append(waiter) }
    return !hasEnded
  }

  mutating func end() -> [CheckedContinuation<Void, Never>] {
    hasEnded = true
    defer { endWaiters = [] }
    return endWaiters
  }
}
