import Base
import Messages
import RPC
import Shadows

/// The encrypted object of an upload. Its first window is in memory, and the rest arrives while it
/// is split.
final class ArrivingObject: Sendable {
  let byteCount: Int
  private let start: [UInt8]
  private let rest: BulkReader?
  private let memory: AdmissionPass?
  private let lastMac: [UInt8]
  /// The last bytes that have arrived; nil before any of the rest was asked for.
  private let tail = Locked<[UInt8]?>(nil)

  /// Receives the first window. Call ``release()`` at the end.
  init(
    of record: ObjectRecord, from call: ServerCall<PutObjectHeader, PutObjectReply>,
    entering gate: AdmissionGate
  ) async throws {
    byteCount = Int(record.sealedBytes)
    lastMac = record.lastMac
    if byteCount <= StripeLayout.windowBytes {
      (start, memory) = try await call.receiveBulk(
        count: record.sealedBytes, maximum: byteCount, entering: gate, workBytes: byteCount)
      rest = nil
      try checkSeal(start)
    } else {
      let reader = call.bulkReader(count: byteCount)
      // Read the first bytes before reserving memory, so that a mere announcement holds none.
      let first = try await reader.next(4096)
      memory = try await gate.enter(
        sizeBytes: min(byteCount, StripeLayout.windowBytes + ShadowFeed.backlogBytes),
        for: call.context.caller)
      start = first + (try await reader.next(StripeLayout.windowBytes - first.count))
      rest = reader
    }
  }

  /// Wraps an object that is in memory already.
  init(_ bytes: [UInt8]) {
    byteCount = bytes.count
    lastMac = Self.end(of: bytes)
    start = bytes
    memory = nil
    rest = nil
  }

  func release() { memory?.leave() }

  var isInMemory: Bool { rest == nil }
  /// Whether another attempt can read the object from its start.
  var canRepeat: Bool { tail.withLock { $0 == nil } }

  /// Returns a range of the object's bytes. Ask for the ranges in order, one at a time.
  func bytes(_ range: Range<Int>) async throws -> ArraySlice<UInt8> {
    guard let rest, range.upperBound > start.count else { return start[range] }
    let before = tail.withLock { exchange(&$0, with: []) } ?? Self.end(of: start)
    let known = start[min(start.count, range.lowerBound)...]
    let bytes = try await rest.next(range.count - known.count)
    tail.withLock { $0 = Self.end(of: before + Self.end(of: bytes)) }
    if rest.remaining == 0 { try checkSeal(before + Self.end(of: bytes)) }
    return known.isEmpty ? bytes[...] : known + bytes
  }

  /// Returns the MAC at the end of encrypted bytes.
  static func end(of bytes: [UInt8]) -> [UInt8] {
    Array(bytes[max(0, bytes.count - AES256GCM.macBytes)...])
  }

  private func checkSeal(_ last: [UInt8]) throws(RPCError) {
    guard Self.end(of: last) == lastMac else {
      throw RPCError(.sealMismatch, "the object's seal differs from the one in its record")
    }
  }
}
