import Base
import Messages

/// Fetches the later files of a download into the cache while it sends the earlier ones. Otherwise
/// each batch would wait for the round trips to the masters and to their slaves.
struct FilesAhead {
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

  init(for access: CaseAccess) { self.access = access }

  /// Starts with the files after a batch, if the masters have sent its contents.
  ///
  /// Other uses read ahead by themselves, and each read of another site's cached file is reported.
  mutating func start(after batch: SealedBatch, of files: ArraySlice<FileID>) {
    let user = access.user
    let count = batch.files.count
    guard case .idle = state, files.count > 2 * count, batch.files[0].content != nil,
      access.use == .exact, access.maximumAgeMilliseconds == 0, user.cache.folder.isWritable,
      (try? batch.files[0].view.get())?.record.site == user.site
    else { return }
    let first = files.startIndex + count
    let runs = stride(from: first, to: files.endIndex, by: count).map { files[$0...].prefix(count) }
    state = .running(
      runs.loading(atOnce: Self.batchesAtOnce) { await user.readAhead.fetch(Array($0), at: user) },
      end: first)
  }

  /// Waits for the first of these files if it is on its way.
  mutating func wait(for files: ArraySlice<FileID>) async throws {
    while case .running(let runs, let end) = state, end <= files.startIndex {
      guard let (run, _) = try await runs.next(), run.contains(where: access.user.cache.hasContent)
      else {
        state = .useless
        return
      }
      state = .running(runs, end: run.endIndex)
    }
  }
}
