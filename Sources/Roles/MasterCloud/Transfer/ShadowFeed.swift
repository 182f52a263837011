import Base
import RPC
import Shadows

/// Splits an object while its shadows are sent.
///
/// The fastest slave sets the pace until another one has a full backlog. The feed then waits for
/// that slave, and drops it if it stalls.
actor ShadowFeed {
  /// The bytes of the object that are split in one step on a compute thread.
  private static let stepBytes = 1 << 20
  private static let backlogSteps = 6
  /// The number of the object's bytes whose shadows may wait for a slow slave.
  static let backlogBytes = backlogSteps * stepBytes

  /// How long a slave with a full backlog may take no piece.
  struct StallTimeouts {
    var ifDispensable = Duration.seconds(3)
    var atMost = Duration.seconds(30)
  }

  /// The offsets of the shadows that were dropped.
  nonisolated let dropped: AsyncStream<Int>
  /// The error that has kept the object from arriving. No slave is to blame then.
  private(set) var failure: (any Error)?
  /// The waiting pieces of each shadow; nil after ``close(_:)``. Invariant: at most `backlogSteps`.
  private(set) var waiting: [[[UInt8]]?]

  private let codec: ShadowCodec
  private let read: @Sendable (Range<Int>) async throws -> ArraySlice<UInt8>
  private let isDispensable: @Sendable (Set<Int>) -> Bool
  private let stallTimeouts: StallTimeouts
  private let drop: AsyncStream<Int>.Continuation
  private let room = Wakeup()
  private var unsplit: Range<Int>
  /// The task that splits the next step. Invariant: only this task reads the object.
  private var splitting: Task<Void, Never>?

  /// Creates a feed that gets the object's bytes from `read`.
  ///
  /// - Parameter isDispensable: whether the upload can do without the shadows at these offsets.
  init(
    _ codec: ShadowCodec, shadowCount: Int, stallTimeouts: StallTimeouts = StallTimeouts(),
    read: @escaping @Sendable (Range<Int>) async throws -> ArraySlice<UInt8>,
    isDispensable: @escaping @Sendable (Set<Int>) -> Bool
  ) {
    self.codec = codec
    self.read = read
    self.isDispensable = isDispensable
    self.stallTimeouts = stallTimeouts
    unsplit = codec.layout.stripes
    waiting = Array(repeating: [], count: shadowCount)
    (dropped, drop) = AsyncStream.makeStream()
  }

  /// The body of shadow `offset` + 1. It can be read once.
  nonisolated func body(_ offset: Int) -> ShadowBody {
    ShadowBody(byteCount: codec.layout.bodyByteCount) { try await self.nextPiece(offset) }
  }

  /// Drops the rest of a shadow whose write has failed.
  func close(_ offset: Int) {
    waiting[offset] = nil
    room.signal()
  }

  /// Ends all waiting for slaves.
  func closeAll() { for offset in waiting.indices { close(offset) } }

  private func nextPiece(_ offset: Int) async throws -> [UInt8] {
    while waiting[offset]?.isEmpty == true, failure == nil {
      precondition(!unsplit.isEmpty, "shadow \(offset + 1) is complete")
      if splitting == nil { splitting = Task { await splitMore() } }
      await splitting?.value
    }
    if let failure { throw failure }
    guard let piece = waiting[offset]?.removeFirst() else { throw RPCError.slowSlave }
    room.signal()
    return piece
  }

  private func splitMore() async {
    defer { splitting = nil }
    await waitForRoom()
    guard waiting.contains(where: { $0 != nil }) else { return }
    let stripes = codec.layout.first(Self.stepBytes, of: unsplit)
    let count = waiting.count
    do {
      let bytes = try await read(codec.layout.secretRange(of: stripes))
      let shadows = try await compute(sizeBytes: bytes.count) { [codec] in
        codec.split(bytes, stripes: stripes, shadowCount: count, entropy: Runtime.entropy)
      }
      for offset in waiting.indices {
        let backlog = waiting[offset]?.count ?? 0
        assert(backlog < Self.backlogSteps, "\(backlog) pieces of shadow \(offset + 1) wait")
        waiting[offset]?.append(shadows[offset].body)
      }
      unsplit = unsplit.dropFirst(stripes.count)
    } catch { failure = error }
  }

  private func waitForRoom() async {
    let began = Instant.now
    while let late = waiting.firstIndex(where: { $0?.count ?? 0 >= Self.backlogSteps }) {
      let lost = Set(waiting.indices.filter { waiting[$0] == nil } + [late])
      let limit = isDispensable(lost) ? stallTimeouts.ifDispensable : stallTimeouts.atMost
      let left = limit - (.now - began)
      if left > .zero {
        await room.wait(atMost: left, on: Runtime.clock)
      } else {
        close(late)
        drop.yield(late)
      }
    }
  }
}

extension RPCError {
  static let slowSlave = RPCError(.slowSlave, "much slower than the other slaves")
}
