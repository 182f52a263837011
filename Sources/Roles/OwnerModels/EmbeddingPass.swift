import Base
import Enrollment
import ImageEncoder
import ImagePipeline
import Keys
import Logging
import Messages
import OwnerCore
import RPC

/// Embeds the key slices of some stored objects, and of the other files of their series
/// (docs/design/search.md). Its readers have a low priority, so it can run during uploads.
struct EmbeddingPass: Sendable {
  private struct Work: Sendable {
    let view: CaseView
    let keySlices: [PictureIndex]
    let encoder: PictureEncoder
    /// Whether the object has the middle one among the series' key slices.
    let hasMiddle: Bool
  }

  let work: ModelWork
  private var owner: Owner { work.owner }

  /// The embeddings that each reader computes between two commits. A restart loses at most these.
  private static let framesBetweenCommits = 8

  /// The number of readers that embed at once. Each holds a copy of an encoder.
  private var readers: Int { min(owner.limits.workers, 8) }

  /// Embeds the series of the records. An object that fails does not stop the others.
  func run(_ records: [ObjectRecord]) async throws {
    var seen: Set<SeriesID> = []
    var queue: ArraySlice<Work> = []
    for (number, record) in records.enumerated() {
      if let view = await open(record), seen.insert(view.lineage.series).inserted {
        queue += plan(
          view.common.isSeriesOfItsOwn
            ? [view] : try await owner.searchableObjects(of: view.lineage.series))
      }
      let isLast = number == records.count - 1
      while !queue.isEmpty, isLast || queue.count >= readers * Self.framesBetweenCommits {
        var frames = 0
        let step = queue.prefix(1000).prefix {
          [limit = readers * Self.framesBetweenCommits] work in
          defer { frames += work.keySlices.count }
          return frames < limit
        }
        queue.removeFirst(step.count)
        for encoder in owner.models.encoders.all {
          try await embed(step.filter { $0.encoder === encoder }, by: encoder)
        }
      }
    }
  }

  private func embed(_ step: [Work], by encoder: PictureEncoder) async throws {
    // A server that fails must not stop the other encoders. Its worker reports the problem.
    guard !step.isEmpty, encoder.problem == nil else { return }
    // The embeddings of another model must not be stored under this one's version.
    try await encoder.verify(isQuick: true)
    let embedded = try await perform(step)
    try await encoder.verify()
    // Only a change of the encoder counts as a re-coding: it may mean that owners have different
    // models.
    let isNewEncoder = step.contains { $0.view.record.coding.encoder != encoder.id }
    if isNewEncoder { return try await work.setNewCodes(embedded) }
    _ = try await owner.setCodes(embedded)
  }

  private func open(_ record: ObjectRecord) async -> CaseView? {
    do { return try await CaseView(record, keys: owner.keys) } catch {
      logFailure(error, record)
      return nil
    }
  }

  /// Returns the objects whose embeddings are not those of the chosen key slices and their encoder.
  private func plan(_ series: [CaseView]) -> [Work] {
    let table = owner.models.encoders
    return table.all.flatMap { encoder in
      let views = series.filter { table.encoder(for: $0) === encoder }
      let keySlices = Array(zip(views, KeySlices.chosen(among: views, encoder: encoder.id)))
      let middle = KeySlices.middle(among: keySlices.filter { !$0.1.isEmpty }.map(\.0))?.object.id
      return keySlices.compactMap {
        view, chosen -> Work? in
        let present = view.visiblePictures.filter { !$0.sealedEmbedding.isEmpty }.map(\.index)
        return view.record.coding.encoder == encoder.id && present.sorted() == chosen
          ? nil
          : Work(view: view, keySlices: chosen, encoder: encoder, hasMiddle: view.id == middle)
      }
    }
  }

  private func perform(_ step: [Work]) async throws -> [RecodedObject] {
    var results: [RecodedObject] = []
    try await withThrowingTaskGroup(of: RecodedObject?.self) { group in
      for (number, work) in step.enumerated() {
        if number >= readers, let object = try await group.next() ?? nil { results.append(object) }
        group.addTask {
          do {
            return try await owner.coder(of: work.view, for: .embedding)
              .embedded(work.keySlices, by: work.encoder, hasMiddle: work.hasMiddle)
          } catch {
            owner.damage.note(error, of: "object \(work.view.id)")
            logFailure(error, work.view.record)
            return nil
          }
        }
      }
      for try await case let object? in group { results.append(object) }
    }
    return results
  }

  private func logFailure(_ error: any Error, _ record: ObjectRecord) {
    if Task.isCancelled || RPCError(answering: error).reason == .notStored { return }
    owner.logger.warning(
      "an object cannot be embedded",
      metadata: ["object": "\(record.objectID.hex.prefix(32))", "reason": "\(error)"])
  }
}
