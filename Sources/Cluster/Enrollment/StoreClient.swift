import Base
import Messages
import RPC

/// Uploads many files to an owner's daemon over one `Store` stream, and matches each answer to its
/// file. `Item` is any value by which the caller recognizes a file, such as its path.
public final class StoreClient<Item: Sendable>: Sendable {
  private struct State {
    var nextIndex: UInt32 = 0
    var unanswered: [UInt32: Item] = [:]
  }

  private let call: ClientCall<StoreHeader, StoreReply>
  private let state = Locked(State())

  /// Creates a client that uploads files to an owner's daemon.
  ///
  /// - Parameter call: an open call of that daemon's method `Store`, on which nothing has been
  ///   sent.
  public init(_ call: ClientCall<StoreHeader, StoreReply>) { self.call = call }

  /// The files that were passed to `send`, and for which the owner's daemon has not answered, in
  /// the order of sending. The daemon may have stored them anyway; sending them again does no harm.
  public var unanswered: [Item] {
    state.withLock { $0.unanswered }.sorted { $0.key < $1.key }.map(\.value)
  }

  /// Sends files to the owner's daemon and reads its answers at the same time. Returns when every
  /// file has its answer.
  ///
  /// - Parameters:
  ///   - sending: calls `send` for one file after the other. If it throws, the answers for the
  ///     earlier files are still read.
  ///   - answered: gets one answer at a time. A ZIP or similar archive gets an answer for each file
  ///     in it, with an `innerPath`, and then one for the archive itself.
  public func run(
    sending: () async throws -> Void,
    answered: @escaping @Sendable (Item, StoreReply) async throws -> Void
  ) async throws {
    async let reading = readAnswers(answered)
    var sendingError: (any Error)?
    do { try await sending() } catch { sendingError = error }
    // If the call has failed, the reader knows why.
    try? await call.finishSending()
    let readingError = await reading
    if let sendingError, (sendingError as? RPCError)?.code != .cancelled { throw sendingError }
    if let error = readingError ?? sendingError { throw error }
    let missing = state.withLock { $0.unanswered.count }
    guard missing == 0 else {
      throw RPCError(.internalError, "the owner has left files without an answer: \(missing)")
    }
  }

  /// Sends one file to the owner's daemon. After an error no further file can be sent.
  ///
  /// - Parameters:
  ///   - item: the value by which the caller recognizes the file when its answer arrives.
  ///   - header: the description of the file. Its `fileBytes` must be the file's size.
  ///   - piece: returns the next bytes of the file, at least one and at most `limit`.
  public func send(
    _ item: Item, _ header: StoreHeader, piece: (_ limit: Int) async throws -> [UInt8]
  ) async throws {
    state.withLock { state in
      state.unanswered[state.nextIndex] = item
      state.nextIndex += 1
    }
    try await call.send(header)
    var remaining = header.fileBytes
    while remaining > 0 {
      let bytes = try await piece(Int(min(remaining, 1 << 20)))
      guard !bytes.isEmpty, bytes.count <= remaining else {
        throw RPCError(.invalidArgument, "a file has changed its size while it was sent")
      }
      try await call.send(bulk: bytes)
      remaining -= UInt64(bytes.count)
    }
  }

  /// Sends one file from memory, and sets the size in its header.
  public func send(_ item: Item, _ header: StoreHeader, bytes: [UInt8]) async throws {
    var header = header
    header.fileBytes = UInt64(bytes.count)
    try await send(item, header) { _ in bytes }
  }

  private func readAnswers(
    _ answered: @Sendable (Item, StoreReply) async throws -> Void
  ) async -> (any Error)? {
    do {
      while let reply = try await call.receiveMessage() {
        let item = state.withLock { state in
          reply.innerPath.isEmpty
            ? state.unanswered.removeValue(forKey: reply.index) : state.unanswered[reply.index]
        }
        guard let item else {
          throw RPCError(.internalError, "the owner's answer \(reply.index) belongs to no file")
        }
        try await answered(item, reply)
      }
      return nil
    } catch {
      call.cancel()
      return error
    }
  }
}
