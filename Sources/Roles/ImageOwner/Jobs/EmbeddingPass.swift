import Base
import Enrollment
import ImageEncoder
import ImagePipeline
import Keys
import Logging
import Messages
import RPC

/// Embeds the key slices of some stored images, and of the other files of their series
/// (docs/design/search.md).
struct EmbeddingPass: Sendable {
  private struct Work: Sendable {
    let record: ObjectRecord
    /// Its key frames.
    let frames: [UInt32]
  }

  let owner: ImageOwner
  let encoder: EncoderModel

  /// The longest series of a scanner has a few thousand files. Further ones are no key slices.
  private static let maximumSeriesFiles = 20_000
  /// A restart loses at most this many embeddings for each reader.
  private static let framesBetweenCommits = 8

  /// Each reader holds a copy of the encoder.
  private var readers: Int { min(owner.limits.workers, 8) }

  /// Returns how many images the masters have taken. An image that fails does not stop the others.
  func run(_ records: [ObjectRecord]) async throws -> Int {
    var (seen, queue, done): (Set<[UInt8]>, ArraySlice<Work>, Int) = ([], [], 0)
    for (number, record) in records.enumerated() {
      let series = record.tokens?.series ?? []
      if series.isEmpty || seen.insert(series).inserted {
        queue += await plan(series.isEmpty ? [record] : try await files(ofSeries: series))
      }
      let isLast = number == records.count - 1
      while !queue.isEmpty, isLast || queue.count >= readers * Self.framesBetweenCommits {
        var frames = 0
        let step = queue.prefix(1000).prefix {
          [limit = readers * Self.framesBetweenCommits] work in
          defer { frames += work.frames.count }
          return frames < limit
        }
        queue.removeFirst(step.count)
        done += try await owner.setCodes(try await perform(step))
      }
    }
    return done
  }

  private func files(ofSeries token: [UInt8]) async throws -> [ObjectRecord] {
    var request = ListRecordsRequest(selection: .token(token), abridged: true)
    var files: [ObjectRecord] = []
    while true {
      let page = try await owner.ask(MasterCloudMethods.listRecords, request, .background())
      files += page.records.filter {
        $0.removedAtMilliseconds == 0
          && (files.count < Self.maximumSeriesFiles || $0.coding.encoder != encoder.id)
      }
      guard page.more, let last = page.records.last, files.count < 2 * Self.maximumSeriesFiles,
        request.after.lexicographicallyPrecedes(last.fileID)
      else { return files }
      request.after = last.fileID
    }
  }

  /// The files whose key slices differ from what they should be.
  private func plan(_ records: [ObjectRecord]) async -> [Work] {
    var files: [KeySlices.File] = []
    for record in records where !record.pictures.isEmpty {
      do { files.append(KeySlices.File(record, tags: try await owner.opened(record).tags)) } catch {
        logFailure(error, record)
      }
    }
    return zip(files.map(\.record), KeySlices.frames(of: files, encoder: encoder.id)).compactMap {
      record, frames in
      let present = record.pictures.filter { !$0.sealedEmbedding.isEmpty }.map(\.frame)
      return record.coding.encoder == encoder.id && present == frames
        ? nil : Work(record: record, frames: frames)
    }
  }

  private func perform(_ step: ArraySlice<Work>) async throws -> [RecodedObject] {
    let embedder = RecordEmbedder(encoder: encoder, keys: owner.keys.ring, entropy: owner.entropy)
    var results = step.filter(\.frames.isEmpty).map { embedder.skipped($0.record) }
    try await withThrowingTaskGroup(of: RecodedObject?.self) { group in
      for (number, work) in step.filter({ !$0.frames.isEmpty }).enumerated() {
        if number >= readers, let image = try await group.next() ?? nil { results.append(image) }
        try await owner.yieldToUploads()
        group.addTask {
          do {
            return try await embedder.embedded(
              work.record, frames: work.frames, from: owner.pictures(of: work.record),
              by: owner.readers
            )
          } catch {
            logFailure(error, work.record)
            return nil
          }
        }
      }
      for try await case let image? in group { results.append(image) }
    }
    return results
  }

  private func logFailure(_ error: any Error, _ record: ObjectRecord) {
    if Task.isCancelled || RPCError(answering: error).reason == .notStored { return }
    owner.logger.warning(
      "an image cannot be embedded",
      metadata: ["image": "\(record.fileID.hex.prefix(32))", "reason": "\(error)"])
  }
}
