import Base
import ImagePipeline
import Messages
import RPC

/// Makes the middle slice of a series searchable, however its files were grouped into objects
/// (docs/design/geometry.md).
struct MiddleSlices: Sendable {
  /// The series that have got a further object, with the number of failed attempts.
  private let waiting = Locked<[SeriesID: Int]>([:])

  private static let maximumWaiting = 100_000
  private static let maximumAttempts = 5

  func noteGrowth(of series: SeriesID) {
    waiting.withLock { if $0.count < Self.maximumWaiting { $0[series] = 0 } }
  }

  /// Tries each waiting series once. Meanwhile the neighbours of its middle stand for it.
  func describe(at owner: ImageOwner) async throws {
    for series in waiting.withLock({ Array($0.keys) }) {
      let failures = waiting.withLock { $0.removeValue(forKey: series) } ?? 0
      do { try await describe(series, at: owner, isRetry: failures > 0) } catch {
        try Task.checkCancellation()
        if failures + 1 < Self.maximumAttempts {
          waiting.withLock { $0[series] = failures + 1 }
        } else {
          owner.logger.warning(
            "the middle slice of a series cannot be made searchable",
            metadata: ["series": "\(series)", "reason": "\(error)"])
        }
      }
    }
  }

  private func describe(_ series: SeriesID, at owner: ImageOwner, isRetry: Bool) async throws {
    let objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    let middle = KeySlices.undescribedMiddle(among: objects)
    if let (object, file) = middle {
      try await owner.yieldToUploads()
      let change = try await owner.coder(of: object)
        .describing(file, by: owner.models.model, keys: owner.keys.ring)
      guard try await owner.setCodes([change]) > 0 else {
        throw RPCError(
          .aborted, "its object has changed, is full, or has the codes of another model")
      }
    }
    guard middle != nil || isRetry, let encoder = owner.models.encoder else { return }
    // The series may have left the backlog of embeddings already.
    _ = try await EmbeddingPass(owner: owner, encoder: encoder).run(objects.prefix(1).map(\.record))
  }
}
