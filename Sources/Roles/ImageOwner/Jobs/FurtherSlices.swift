import Base
import ImagePipeline
import Inference
import Messages
import RPC

/// Makes the marked slices of a series searchable, and its middle one, however its files were
/// grouped into objects (docs/design/geometry.md).
struct FurtherSlices: Sendable {
  /// The series that have got a further object or box, with the number of failed attempts.
  private let waiting = Locked<[SeriesID: Int]>([:])

  private static let maximumWaiting = 100_000
  private static let maximumAttempts = 5

  func noteChange(of series: SeriesID) {
    waiting.withLock { if $0.count < Self.maximumWaiting { $0[series] = 0 } }
  }

  /// Tries once to describe the missing slices of each waiting series. Until that succeeds,
  /// searches find a series by the neighbours of its middle slice.
  func describe(at owner: ImageOwner) async throws {
    for series in waiting.withLock({ Array($0.keys) }) {
      // A retry waits until the inference server works again.
      if owner.models.encoder?.problem != nil, waiting.withLock({ $0[series] }) != 0 { continue }
      let failures = waiting.withLock { $0.removeValue(forKey: series) } ?? 0
      do { try await describe(series, at: owner, isRetry: failures > 0) } catch {
        try Task.checkCancellation()
        if error is InferenceError {
          waiting.withLock { $0[series] = max(1, failures) }
        } else if failures + 1 < Self.maximumAttempts {
          waiting.withLock { $0[series] = failures + 1 }
        } else {
          owner.logger.warning(
            "a slice of a series cannot be made searchable",
            metadata: ["series": "\(series)", "reason": "\(error)"])
        }
      }
    }
  }

  private func describe(_ series: SeriesID, at owner: ImageOwner, isRetry: Bool) async throws {
    var objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    var hasChanged = isRetry || objects.contains { !KeySlices.marked(in: $0).isEmpty }
    for _ in 0...KeySlices.maximum {
      guard let (object, index) = KeySlices.undescribed(among: objects) else { break }
      try await owner.yieldToUploads()
      let change = try await owner.coder(of: object)
        .describing(index, by: owner.models.model, keys: owner.keys.ring)
      guard try await owner.setCodes([change]) > 0 else {
        throw RPCError(
          .aborted, "its object has changed, is full, or has the codes of another model")
      }
      hasChanged = true
      objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    }
    guard hasChanged, let encoder = owner.models.encoder else { return }
    if let problem = encoder.problem { throw problem }
    // The series may have left the backlog of embeddings already.
    _ = try await EmbeddingPass(owner: owner, encoder: encoder).run(objects.prefix(1).map(\.record))
  }
}
