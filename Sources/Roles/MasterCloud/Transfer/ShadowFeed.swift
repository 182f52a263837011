import Base
import RPC
import Shadows

/// Splits an image while its shadows are sent.
///
/// The fastest slave sets the pace, so a slow one delays no other. The master holds only the pieces
/// that a slave has not taken yet.
actor ShadowFeed {
  nonisolated let bodyByteCount: Int
  /// The tags of all shadows; nil until one of them was taken completely.
  private(set) var tags: [[UInt8]]?
  private let splitter: ShadowSplitter
  /// The waiting pieces of each shadow; nil after ``close(_:)``.
  private(set) var waiting: [[[UInt8]]?]
  /// Invariant: only this task uses the splitter.
  private var splitting: Task<Void, any Error>?

  init(_ splitter: ShadowSplitter) {
    self.splitter = splitter
    bodyByteCount = splitter.bodyByteCount
    waiting = splitter.headers.map { _ in [] }
  }

  /// The body of shadow `offset` + 1. It can be read once.
  nonisolated func body(_ offset: Int) -> ShadowBody {
    ShadowBody(byteCount: bodyByteCount) { try await self.nextPieces(offset) }
  }

  /// Drops the rest of a shadow whose write has failed.
  func close(_ offset: Int) { waiting[offset] = nil }

  private func nextPieces(_ offset: Int) async throws -> [[UInt8]] {
    while waiting[offset]?.isEmpty == true && tags == nil {
      if splitting == nil { splitting = Task { try await splitMore() } }
      try await splitting?.value
    }
    defer { waiting[offset]?.removeAll() }
    return waiting[offset] ?? []
  }

  private func splitMore() async throws {
    defer { splitting = nil }
    let steps = try await offload { [splitter] in
      let end = splitter.position + ShadowBody.batchBytes
      var steps: [[[UInt8]]] = []
      while splitter.position < end, let pieces = try splitter.next() { steps.append(pieces) }
      return steps
    }
    for offset in waiting.indices { waiting[offset]? += steps.map { $0[offset] } }
    if splitter.position == bodyByteCount { tags = splitter.finish() }
  }
}
