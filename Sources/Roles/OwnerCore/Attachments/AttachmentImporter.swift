import Base
import ImagePipeline
import Messages
import SiteMessages

/// Stores one kind of the attachments that another cluster has exported
/// (docs/formats/export.md#attachmentscsv).
package protocol AttachmentImporter: Sendable {
  /// The action of its commits, which decides about the commit rules.
  var action: RowAction { get }

  func takes(_ item: Carried) -> Bool

  /// Drafts the rows of an item. A repeated call changes nothing, and no call weakens a protection.
  /// If it throws, it has changed nothing.
  ///
  /// - Parameter files: a loaded copy for each of the item's subjects. It may be removed.
  func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws
}

extension Draft {
  /// Returns the loaded copy of the file with this SHA-256, preferably the visible one.
  package func copy(withDigest digest: [UInt8]) -> FileCopy? {
    let copies = found.copies(naming.fileID(fileDigest: digest).bytes)
    return copies.first(where: isVisible) ?? copies.last
  }

  /// Loads the files with these SHA-256 digests.
  package func load(digests: [[UInt8]]) async throws {
    let ids = digests.filter { !$0.isEmpty }.map { naming.fileID(fileDigest: $0).bytes }
    try await load(ids, .samples)
  }
}

extension StudyDoubt {
  /// The doubt that keeps an imported study at its site until its protections have followed.
  package static let unfinishedImport = StudyDoubt(reason: .unfinishedImport)
}
