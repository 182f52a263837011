import Base
import Messages

/// The operator's approval of one campaign for a pooled head (docs/design/federation.md, 7.3).
///
/// Two sums that differ by a picture reveal its embedding. So the owner answers only the approved
/// question, and never gives two different sums. This also holds if the participant's key is
/// stolen.
public struct HeadApproval: Sendable {
  private let code: String
  /// The file with the digest of the sums that were given.
  private let path: String

  /// Returns nil unless `code` has 64 hexadecimal digits.
  public init?(code: String, stateDirectory: String) {
    guard let bytes = [UInt8](hex: code), bytes.count == 32 else { return nil }
    self.code = bytes.hex
    path = "\(stateDirectory)/head-\(bytes.hex)"
  }

  /// The SHA-256 of the fields that name the campaign and select its pictures.
  public static func code(of question: HeadQuestion) -> String {
    var terms = question
    terms.wantsMoments = false
    terms.pooled = nil
    return sha256(terms.encoded()).hex
  }

  func covers(_ question: HeadQuestion) -> Bool { code == Self.code(of: question) }

  /// Records durably that these sums are given. Returns false if others were given before. Blocks.
  package func spend(on sums: [UInt8]) throws(DiskError) -> Bool {
    let digest = sha256(sums)
    if try Runtime.disk.contains(path) {
      return try Runtime.disk.read(path, maximumBytes: digest.count) == digest
    }
    try Runtime.disk.write(digest, to: path, replacing: false)
    return true
  }
}
