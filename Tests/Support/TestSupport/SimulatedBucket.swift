import Base

/// A bucket with versions, in memory. Each call can fail, before or after its effect.
public final class SimulatedBucket: Bucket {
  public struct State: Sendable {
    /// The oldest first.
    public var objects: [(key: String, id: Int, bytes: [UInt8])] = []
    public var calls: UInt64 = 0
    /// All calls from this number on fail. The first of them has its effect.
    public var failsFrom = UInt64.max
    public var lockedUntil: String?
    /// The ends of extended locks, by key.
    public var extensions: [String: UInt64] = [:]
    public var ignoresDeletions = false
    public var damagesUploads = false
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

  public func put(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError)
  {
    guard var bytes = try? file.read(at: range.lowerBound, count: range.count) else {
      throw BucketError(.unavailable, name, "the file cannot be read")
    }
    try call { state in
      if state.damagesUploads, key != "owner" { bytes[bytes.count / 2] ^= 1 }
      state.objects.append((key, Int(state.calls), bytes))
    }
  }

  public func read(_ key: String, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64)
    throws(BucketError) -> Int
  {
    BytesFile(try object(key)).read(into: buffer, at: offset)
  }

  public func stream(
    _ key: String, maximumBytes: UInt64, _ receive: (UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(BucketError) -> UInt64 {
    let bytes = try object(key)
    guard bytes.count <= maximumBytes, bytes.withUnsafeBytes({ receive($0, 0) }) else {
      throw BucketError(.unavailable, name, "the response is not the expected one")
    }
    return UInt64(bytes.count)
  }

  public func versions() throws(BucketError) -> [ObjectVersion] {
    try call { state in
      let current = Dictionary(state.objects.map { ($0.key, $0.id) }) { $1 }
      return state.objects.map {
        ObjectVersion(
          key: $0.key, id: "\($0.id)", sizeBytes: UInt64($0.bytes.count),
          isCurrent: current[$0.key] == $0.id)
      }
    }
  }

  public func remove(_ version: ObjectVersion) throws(BucketError) {
    let lock = try call { state in
      if state.lockedUntil == nil, !state.ignoresDeletions {
        state.objects.removeAll { "\($0.id)" == version.id }
      }
      return state.lockedUntil
    }
    if let lock { throw BucketError(.locked(until: lock), name, "\(version.key) is locked") }
  }

  public func extendLock(of version: ObjectVersion, until: Timestamp) throws(BucketError)
    -> Bool
  {
    try call { state in
      if state.lockedUntil == nil { return false }
      state.extensions[version.key] = max(state.extensions[version.key] ?? 0, until.milliseconds)
      return true
    }
  }

  public func interrupt() {}

  private func object(_ key: String) throws(BucketError) -> [UInt8] {
    guard let bytes = try call({ $0.objects.last { $0.key == key }?.bytes }) else {
      throw BucketError(.missing, name, "no such key")
    }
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
