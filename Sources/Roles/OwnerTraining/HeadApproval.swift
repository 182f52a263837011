import Base
import Messages
import OwnerCore
import SiteMessages

/// The operator's approval that this site takes part in one campaign in which several sites fit a
/// head together (docs/design/federation.md, 7.3).
///
/// The site contributes sums of its embeddings. Two sums that differ by one picture reveal that
/// picture's embedding. So the owner computes sums only for the approved campaign and selection of
/// pictures, and never gives two different sums, even to a thief of the participant's key.
public struct HeadApproval: Sendable {
  private let code: String
  /// The path of the file with the digest of the sums that the owner has given.
  private let path: String

  /// Creates the operator's approval of a campaign that fits a head, from the setting
  /// `approved_head`. Returns nil unless `code`, which comes from ``code(of:)``, has 64 hexadecimal
  /// digits. ``spend(on:)`` records in `stateDirectory` that the approval is used.
  public init?(code: String, stateDirectory: String) {
    guard let bytes = [UInt8](hex: code), bytes.count == 32 else { return nil }
    self.code = bytes.hex
    path = "\(stateDirectory)/head-\(bytes.hex)"
  }

  /// Returns the code with which an operator approves a campaign's request for sums of this site's
  /// embeddings, from which a head is fitted. It is the hexadecimal SHA-256 of the request's fields
  /// that name the campaign and select the pictures.
  public static func code(of question: HeadQuestion) -> String {
    var terms = question
    terms.wantsMoments = false
    terms.pooled = nil
    // The digest of the terms covers the name.
    terms.campaign = ""
    return sha256(terms.encoded()).hex
  }

  func covers(_ question: HeadQuestion) -> Bool { code == Self.code(of: question) }

  /// Uses up the approval: records on disk that the owner gives `sums`, the encoded sums of this
  /// site's embeddings, to the campaign that fits a head. Returns false if the owner has given
  /// different sums before; it must not send these then. Blocks on the disk.
  package func spend(on sums: [UInt8]) throws(DiskError) -> Bool {
    let digest = sha256(sums)
    if try Runtime.disk.contains(path) {
      return try Runtime.disk.read(path, maximumBytes: digest.count) == digest
    }
    try Runtime.disk.write(digest, to: path, replacing: false)
    return true
  }
}
