import Base
import ImagePipeline
import Messages
import RPC

/// Makes the middle slice of a series searchable, however its files were grouped into objects
/// (docs/design/geometry.md).
struct MiddleSlices: Sendable {
  /// The series that have got a further object since the last pass.
  private let grown = Locked<Set<SeriesID>>([])

  private static let maximumWaiting = 100_000

  func noteGrowth(of series: SeriesID) {
    grown.withLock { if $0.count < Self.maximumWaiting { $0.insert(series) } }
  }

  /// Tries each waiting series once. After a failure, the neighbours of its middle stand for it.
  func describe(at owner: ImageOwner) async throws {
    for series in grown.withLock({ exchange(&$0, with: []) }) {
      do { try await describe(series, at: owner) } catch {
        try Task.checkCancellation()
        owner.logger.warning(
          "the middle slice of a series cannot be made searchable",
          metadata: ["series": "\(series)", "reason": "\(error)"])
      }
    }
  }

  private func describe(_ series: SeriesID, at owner: ImageOwner) async throws {
    let objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    guard let (object, file) = KeySlices.undescribedMiddle(among: objects) else { return }
    let change = try await owner.coder(of: object)
      .describing(file, by: owner.models.model, keys: owner.keys.ring)
    guard try await owner.setCodes([change]) > 0, let encoder = owner.models.encoder else { return }
    // The series may have left the backlog of embeddings already.
    _ = try await EmbeddingPass(owner: owner, encoder: encoder).run([object.record])
  }
}
