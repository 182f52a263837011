import Base
import Messages

/// Fetches the later files of a download into the cache while it sends the earlier ones. Otherwise
/// each batch would wait for the round trips to the masters and to their slaves.
package struct FilesAhead {
  private enum State {
    case idle
    /// The files before the index `end` have arrived.
    case running(Lookahead<ArraySlice<FileID>, Void>, end: Int)
    /// The cache does not keep these files, so they would be fetched twice.
    case useless
  }

  private let access: CaseAccess
  private var state = State.idle

  private static let batchesAtOnce = 4

  package init(for access: CaseAccess) { self.access = access }

  /// Starts with the files after a batch, if the masters have sent a full one.
  ///
  /// Other uses read ahead by themselves, and each read of another site's cached file is reported.
  package mutating func start(after batch: SealedBatch, of files: ArraySlice<FileID>) {
    let core = access.core
    let count = batch.files.count
    let sealedBytes = batch.files.reduce(0) { $0 + ($1.content?.count ?? 0) }
    let isFull =
      count == FetchBatch.maximumFiles && sealedBytes > 0
      || sealedBytes > FetchBatch.contentBytes / 2
    guard case .idle = state, isFull, files.count > 2 * count,
      access.use == .exact, access.maximumAgeMilliseconds == 0,
      access.store.cache.folder.isWritable,
      (try? batch.files[0].view.get())?.record.site == access.site
    else { return }
    let first = files.startIndex + count
    // Later files may be a little larger, and should still fit into one batch.
    let step = count == FetchBatch.maximumFiles ? count : count - count / 5
    let runs = stride(from: first, to: files.endIndex, by: step).map { files[$0...].prefix(step) }
    let fetched = runs.loading(atOnce: Self.batchesAtOnce) {
      await core.readAhead.fetchBatch(of: Array($0), at: core.site)
    }
    state = .running(fetched, end: first)
  }

  /// Waits for the first of these files if it is on its way.
  package mutating func wait(for files: ArraySlice<FileID>) async throws {
    while case .running(let runs, let end) = state, end <= files.startIndex {
      guard let (run, _) = try await runs.next(), run.contains(where: access.store.cache.hasContent)
      else {
        state = .useless
        return
      }
      state = .running(runs, end: run.endIndex)
    }
  }
}
