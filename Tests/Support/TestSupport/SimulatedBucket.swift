import Base

/// A bucket with versions, in memory. Each call can fail, before or after its effect.
public final class SimulatedBucket: Bucket {
  public struct State: Sendable {
    /// The oldest first.
    public var objects: [(key: String, id: Int, bytes: [UInt8])] = []
    /// The ids of the entries in `objects` that are delete markers.
    public var markers: Set<Int> = []
    public var calls: UInt64 = 0
    /// All calls from this number on fail. The first of them has its effect.
    public var failsFrom = UInt64.max
    /// The end of the lock of each object; nil if the bucket has no Object Lock.
    public var lockedUntil: Timestamp?
    public var rule = LockRule(mode: "COMPLIANCE", days: 1)
    /// The ends of extended locks, by key.
    public var extensions: [String: UInt64] = [:]
    /// The keys whose locks cannot be extended.
    public var stuck: Set<String> = []
    /// The ends of the keys that the credentials may not read.
    public var forbidden: [String] = []
    /// Runs before each read of a range.
    public var beforeRead: @Sendable () -> Void = {}
    /// Runs before each deletion.
    public var beforeRemoval: @Sendable (ObjectVersion) -> Void = { _ in }
    public var ignoresDeletions = false
    public var damagesUploads = false
    /// Whether each upload gets another digest, as with SSE-KMS.
    public var hasOpaqueDigests = false
  }

  public let name = "simulated"
  public let state: Locked<State>

  public convenience init() { self.init(State()) }

  private init(_ state: State) { self.state = Locked(state) }

  public var requests: UInt64 { state.withLock { $0.calls } }
  public var keys: [String] { state.withLock { $0.objects.map(\.key) } }

  /// A working bucket with the same objects.
  public func copy() -> SimulatedBucket {
    var copy = state.withLock { $0 }
    copy.failsFrom = .max
    return SimulatedBucket(copy)
  }

  public func contains(_ bytes: [UInt8]) -> Bool {
    state.withLock { $0.objects.contains { $0.bytes.firstRange(of: bytes) != nil } }
  }

  /// Puts a delete marker on top of an object.
  public func hide(_ key: String) {
    state.withLock {
      $0.calls += 1
      $0.objects.append((key, Int($0.calls), []))
      $0.markers.insert(Int($0.calls))
      $0.calls += 1
    }
  }

  @discardableResult
  public func put(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError) -> String?
  {
    guard var bytes = try? file.read(at: range.lowerBound, count: range.count) else {
      throw BucketError(.unavailable, name, "the file cannot be read")
    }
    return try call { state in
      if state.damagesUploads, key != "owner" { bytes[bytes.count / 2] ^= 1 }
      state.objects.append((key, Int(state.calls), bytes))
      return "\(state.calls)"
    }
  }

  public func read(
    _ key: String, version: String?, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
  ) throws(BucketError) -> Int {
    state.withLock { $0.beforeRead }()
    return BytesFile(try object(key, version)).read(into: buffer, at: offset)
  }

  public func stream(
    _ key: String, version: String?, maximumBytes: UInt64,
    _ receive: (UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(BucketError) -> UInt64 {
    let bytes = try object(key, version)
    guard bytes.count <= maximumBytes else { throw BucketError(.oversized, name, "too large") }
    guard bytes.withUnsafeBytes({ receive($0, 0) }) else {
      throw BucketError(.unavailable, name, "the response is not the expected one")
    }
    return UInt64(bytes.count)
  }

  public func versions(startingWith start: String) throws(BucketError) -> [ObjectVersion] {
    try call { state in
      let current = Dictionary(state.objects.map { ($0.key, $0.id) }) { $1 }
      return state.objects.filter { $0.key.hasPrefix(start) }.sorted { $0.key < $1.key }.map {
        let isMarker = state.markers.contains($0.id)
        return ObjectVersion(
          key: $0.key, id: "\($0.id)", sizeBytes: UInt64($0.bytes.count),
          isCurrent: current[$0.key] == $0.id && !isMarker, isDeleteMarker: isMarker,
          digest: state.hasOpaqueDigests ? "\($0.id)" : sha256($0.bytes).hex)
      }
    }
  }

  public func remove(_ version: ObjectVersion) throws(BucketError) {
    state.withLock { $0.beforeRemoval }(version)
    let lock = try call { state in
      let lock = version.isDeleteMarker ? nil : state.lockedUntil
      if lock == nil, !state.ignoresDeletions {
        state.objects.removeAll { "\($0.id)" == version.id }
      }
      return lock
    }
    if let lock { throw BucketError(.locked(until: lock), name, "\(version.key) is locked") }
  }

  public func lockRule() throws(BucketError) -> LockRule? {
    try call { $0.lockedUntil == nil ? nil : $0.rule }
  }

  public func retention(of version: ObjectVersion) throws(BucketError) -> Retention? {
    try call { state in
      let end = state.extensions[version.key].map { Timestamp(milliseconds: $0) }
      return (end ?? (state.rule.days > 0 ? state.lockedUntil : nil)).map {
        Retention(mode: "COMPLIANCE", end: $0)
      }
    }
  }

  public func setRetention(of version: ObjectVersion, to retention: Retention) throws(BucketError) {
    let isDone = try call { state in
      if state.stuck.contains(version.key) { return false }
      state.extensions[version.key] = retention.end.milliseconds
      return true
    }
    if !isDone { throw BucketError(.unavailable, name, "it answers 500") }
  }

  public func interrupt() {}

  private func object(_ key: String, _ version: String?) throws(BucketError) -> [UInt8] {
    if state.withLock({ $0.forbidden.contains(where: key.hasSuffix) }) {
      throw BucketError(.refused, name, "it answers 403")
    }
    let bytes = try call { state in
      let found = state.objects.last { $0.key == key && (version ?? "\($0.id)") == "\($0.id)" }
      return found.flatMap { state.markers.contains($0.id) ? nil : $0.bytes }
    }
    guard let bytes else { throw BucketError(.missing, name, "no such key") }
    return bytes
  }

  private func call<Value>(_ effect: (inout State) -> Value) throws(BucketError) -> Value {
    try state.withLock { state throws(BucketError) in
      defer { state.calls += 1 }
      if state.calls < state.failsFrom { return effect(&state) }
      if state.calls == state.failsFrom { _ = effect(&state) }
      throw BucketError(.unavailable, name, "it answers 503")
    }
  }
}
