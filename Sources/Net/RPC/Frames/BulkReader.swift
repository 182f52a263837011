/// Reads a stream of raw bytes whose length is announced, in portions of the caller's choice, so
/// that it need not fit into memory. Only one task at a time may use it.
public final class BulkReader: @unchecked Sendable {
  /// The number of announced bytes that ``next(_:)`` has not returned yet.
  public private(set) var remaining: Int
  private let piece: @Sendable () async throws -> [UInt8]?
  private let end: @Sendable () async throws -> Void
  private var rest: ArraySlice<UInt8> = []

  /// Creates a reader for a stream of a known length.
  ///
  /// - Parameters:
  ///   - count: the announced length of the stream, in bytes.
  ///   - piece: returns the next bytes of the stream, or nil at its end.
  ///   - end: a final check that may throw. It runs once, before ``next(_:)`` returns the last
  ///     bytes.
  public init(
    count: Int, piece: @escaping @Sendable () async throws -> [UInt8]?,
    end: @escaping @Sendable () async throws -> Void = {}
  ) {
    remaining = count
    self.piece = piece
    self.end = end
  }

  /// Returns the next `count` bytes, or all that remain if they are fewer. Throws INVALID_ARGUMENT
  /// if the stream turns out to be longer or shorter than its announced length.
  public func next(_ count: Int) async throws -> [UInt8] {
    let count = min(count, remaining)
    var bytes: [UInt8] = []
    while bytes.count < count {
      if rest.isEmpty {
        let missing = remaining - bytes.count
        guard let arrived = try await piece() else {
          throw RPCError(.invalidArgument, "\(missing) of the announced bytes are missing")
        }
        guard arrived.count <= missing else {
          throw RPCError(.invalidArgument, "more than the announced bytes arrived")
        }
        rest = arrived[...]
      }
      let taken = rest.prefix(count - bytes.count)
      bytes.reserveCapacity(count)
      bytes += taken
      rest = rest.dropFirst(taken.count)
    }
    remaining -= count
    if remaining == 0, count > 0 { try await end() }
    return bytes
  }
}
