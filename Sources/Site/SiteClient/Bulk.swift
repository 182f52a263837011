import Messages
import RPC

/// The raw bytes that follow a request, such as the file of a query.
package struct Bulk {
  package typealias Write = ([UInt8]) async throws -> Void

  let isRepeatable: Bool
  private let produce: (Write) async throws -> Void

  /// Creates bytes that can be sent again.
  ///
  /// - Parameter produce: passes all pieces to its argument, each time that it runs.
  package init(_ produce: @escaping (Write) async throws -> Void) {
    isRepeatable = true
    self.produce = produce
  }

  package init(bytes: [UInt8]) { self.init { try await $0(bytes) } }

  /// Creates bytes that can be read only once, such as the body of a request.
  ///
  /// - Parameter next: returns the next piece, or nil at the end.
  package init(once next: @escaping () async throws -> [UInt8]?) {
    isRepeatable = false
    produce = { write in
      while let piece = try await next() { try await write(piece) }
    }
  }

  /// Sends the bytes, and ends the request.
  package func send<Request, Reply>(over call: ClientCall<Request, Reply>) async throws {
    do { try await produce { try await call.send(bulk: $0) } } catch {
      call.cancel()
      throw error
    }
    try await call.finishSending()
  }
}

extension ClientCall {
  /// Sends a whole request.
  func send(_ request: Request, followedBy bulk: Bulk?) async throws {
    guard let bulk else { return try await sendLast(request) }
    try await send(request)
    try await bulk.send(over: self)
  }

  /// Receives the message that precedes the raw bytes of a reply. Throws if the reply is empty.
  package func header() async throws -> Reply {
    guard let header = try await receiveMessage() else {
      throw RPCError(.dataLoss, "the reply is empty")
    }
    return header
  }

  /// Passes exactly `count` raw bytes of the reply to `write`, and leaves the call open.
  package func copy(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
    var left = count
    while left > 0 {
      guard case .bulk(let piece) = try await receive(), piece.count <= left else {
        throw RPCError(.dataLoss, "the reply does not have the announced \(count) bytes")
      }
      left -= UInt64(piece.count)
      try await write(piece)
    }
  }
}
