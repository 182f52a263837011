import Base
import Catalogue

/// Keeps a second ``ImageUser`` whose keys open only pseudonymised files (docs/design/research.md).
///
/// Its index has no name and no true date, so no filter, count or order can reveal one. That index
/// is filled when the first researcher calls.
final class ResearchView: Sendable {
  private let folder: String?
  let database: IndexDatabase?
  let sources: [IndexKeeper.Source]
  private let made = Locked<ImageUser?>(nil)
  private let hasResearchers = Locked(false)

  init(besides indexPath: String?, database: IndexDatabase?, sources: [IndexKeeper.Source]) {
    var own = database
    own?.isPseudonymised = true
    folder = indexPath.map { $0 + "-research" }
    self.database = own
    self.sources = sources
  }

  /// The folder of the saved index, or nil with a database. Otherwise the index would remove that
  /// folder during the call that creates it, which must not wait for the disk.
  var path: String? { database == nil ? folder : nil }

  func user(besides main: ImageUser) -> ImageUser {
    made.withLock { made in
      let user = made ?? ImageUser(self, of: main)
      made = user
      return user
    }
  }

  func noteResearcher() { hasResearchers.withLock { $0 = true } }

  /// The view, or nil until a researcher has called. A reader's pseudonymised export needs no
  /// second index.
  var active: ImageUser? { hasResearchers.withLock { $0 } ? made.withLock { $0 } : nil }

  /// Starts an update of the index, without waiting for a long one.
  func follow() async {
    guard let user = active else { return }
    user.openFrames.removeExpired()
    _ = await user.heads(of: user.index.current(timeout: .milliseconds(200)))
  }

  /// Purges the researchers' index, or deletes its folder if it is not in use. Call this before the
  /// purge of the main index, which drops an unused schema and ends the database's log.
  func purge(_ kind: PurgeKind) async throws {
    let user = active
    if let folder, user == nil || database != nil {
      try await blocking { try Runtime.disk.removeTree(folder) }
    }
    guard let user else { return }
    _ = try await user.index.purge(kind)
    _ = await user.heads(of: user.index.snapshot)
    user.openFrames.removeAll()
  }
}
