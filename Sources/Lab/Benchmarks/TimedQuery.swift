import Base
import ClusterClient
import ImagePipeline
import Messages
import SiteClient
import SiteMessages
import Terminal

/// Measures a query whose originals are received, verified and discarded.
struct TimedQuery {
  private(set) var results = 0
  /// The time from the start of the query until its first original had arrived.
  private(set) var firstNanoseconds: UInt64 = 0
  /// The time from the start of the query until its last original had arrived.
  private(set) var nanoseconds: UInt64 = 0

  /// Runs a query for `count` results with a file. Throws if there are no results, or if an
  /// original is missing.
  init(_ item: UploadItem, over user: Site, count: Int) async throws {
    let clock = SystemClock()
    let query = SimilarityQuery(user, QueryImagesHeader(count: UInt32(count), withFiles: true))
    let start = clock.monotonicNanoseconds()
    try await query.run(.file(item.path, sizeBytes: item.sizeBytes)) { result, call in
      guard result.fileStatus == 0, result.fileBytes > 0 else {
        throw CommandFailure(.unavailable, "an original is missing: \(result.problem)")
      }
      let sink = try OriginalSink(
        .nowhere, metadata: result.metadata ?? FileMetadata(),
        fileID: FileID(received: result.fileID))
      try await call.copy(count: result.fileBytes) { try sink.append($0) }
      try sink.finish()
      if results == 0 { firstNanoseconds = clock.monotonicNanoseconds() - start }
      results += 1
    }
    nanoseconds = clock.monotonicNanoseconds() - start
    guard results > 0 else {
      throw CommandFailure(.internalError, "a query with \(item.path) has no results")
    }
  }
}
