import Base
import Messages
import RPC

/// A call whose reply has items, such as files or frames, each as a header and its raw bytes. If
/// the call breaks off inside an item, a new one goes on at the same byte.
///
/// A daemon ends a call whose reader pauses, because it holds memory, and each call has a deadline.
/// The doors wait longer for their clients. One task uses this object at a time.
package final class ResumingCall<Request: WireMessage, Header: WireMessage>: @unchecked Sendable {
  /// Begins a call at the item with this index, and receives that item's header.
  typealias Open = @Sendable (Int) async throws -> (ClientCall<Request, Header>, Header)

  private let open: Open
  private let isSameItem: @Sendable (Header, Header) -> Bool
  private var call: ClientCall<Request, Header>
  /// The header of the present item.
  private(set) var header: Header
  private var item = 0
  /// The bytes of the present item that were passed on.
  private var passedBytes = 0
  /// The bytes of the present item that the present call has delivered. Invariant: at most
  /// `passedBytes`.
  private var receivedBytes = 0
  /// Whether the present call is a repetition that has not brought anything new yet.
  private var isStuck = false

  /// - Parameter isSameItem: whether two headers announce the same bytes.
  init(isSameItem: @escaping @Sendable (Header, Header) -> Bool, open: @escaping Open) async throws
  {
    let first = try await open(0)
    call = first.0
    header = first.1
    self.open = open
    self.isSameItem = isSameItem
  }

  /// The event loop on which the bytes arrive.
  package var executor: any TaskExecutor { call.executor }

  package func cancel() { call.cancel() }

  /// Receives the header of the next item. Returns nil if the reply has ended or broken off; the
  /// caller then asks for the items that it lacks.
  package func nextHeader() async throws -> Header? {
    let next: Header?
    do { next = try await call.receiveMessage() } catch {
      guard error.isInterruption else { throw error }
      return nil
    }
    guard let next else { return nil }
    header = next
    item += 1
    passedBytes = 0
    receivedBytes = 0
    return next
  }

  /// Waits for the end of the call, and throws its error. Without this wait, the audit would record
  /// a cancelled call.
  package func finish() async throws {
    guard try await call.receive() == nil else {
      throw RPCError(.internalError, "got more data than announced")
    }
  }

  /// Returns the next piece of the present item, of which `leftBytes` are still missing.
  package func piece(of leftBytes: UInt64) async throws -> [UInt8] {
    while true {
      var received: [UInt8]?
      do {
        if case .bulk(let bytes)? = try await call.receive() { received = bytes }
      } catch {
        try await resume(after: error)
        continue
      }
      let known = passedBytes - receivedBytes
      guard var piece = received, UInt64(max(0, piece.count - known)) <= leftBytes else {
        throw RPCError(.dataLoss, "the reply does not have the announced size")
      }
      receivedBytes += piece.count
      if piece.count <= known { continue }
      if known > 0 { piece.removeFirst(known) }
      passedBytes = receivedBytes
      isStuck = false
      return piece
    }
  }

  /// Returns the rest of the present item, which has `count` bytes. They must fit into memory.
  package func rest(count: UInt64) async throws -> [UInt8] {
    if receivedBytes == passedBytes {
      do {
        // This saves a copy.
        let bytes = try await call.receiveBulk(count: count, maximum: .max)
        passedBytes += bytes.count
        receivedBytes = passedBytes
        isStuck = false
        return bytes
      } catch { try await resume(after: error) }
    }
    var bytes: [UInt8] = []
    try await copy(count: count) { bytes += $0 }
    return bytes
  }

  /// Passes the rest of the present item, `count` bytes, to `write`, and leaves the call open.
  package func copy(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
    var left = count
    while left > 0 {
      let bytes = try await piece(of: left)
      left -= UInt64(bytes.count)
      try await write(bytes)
    }
  }

  /// Passes the rest of the last item, `count` bytes, to `write`, and ends the call.
  package func relay(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
    defer { cancel() }
    try await copy(count: count, to: write)
    try? await finish()
  }

  /// Returns the rest of the last item, `count` bytes, and ends the call.
  package func collect(count: UInt64) async throws -> [UInt8] {
    defer { cancel() }
    return try await withTaskExecutorPreference(executor) {
      let bytes = try await rest(count: count)
      try? await finish()
      return bytes
    }
  }

  /// Asks for the present item again, or throws `error` if that cannot help. The daemon decides
  /// anew whether the caller may have the item.
  private func resume(after error: any Error) async throws {
    guard (error as? RPCError)?.isInterruption == true, !isStuck else { throw error }
    isStuck = true
    call.cancel()
    let (next, announced) = try await open(item)
    guard isSameItem(announced, header) else {
      next.cancel()
      throw RPCError(.dataLoss, "the file has changed during its download")
    }
    call = next
    receivedBytes = 0
  }
}

extension RPCError {
  /// Whether a reply has broken off for a cause that a new call does not have: its reader was slow,
  /// or its daemon was lost.
  var isInterruption: Bool {
    reason == .slowReader || code == .deadlineExceeded || code == .unavailable && !isAnswer
  }
}
