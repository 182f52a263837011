import Cases
import ImagePipeline
import Messages
import RPC

extension Owner {
  /// Returns the text of any report.
  package func wholeText(of label: Label, _ context: CallContext) async throws -> String {
    guard label.isLongReport else { return label.value }
    return try await text(ofReport: label, context)
  }

  /// Returns the whole text of a label that has only the beginning of its report.
  package func text(ofReport label: Label, _ context: CallContext) async throws -> String {
    let parts = try await rows.rows(ofReport: label, context)
    let ring = await keys.ring(opening: parts, at: identity.site)
    let cipher = RowCipher(site: identity.site, keys: ring)
    guard let text = LongReport.text(of: label, in: parts, cipher) else {
      throw LongReport.unreadable
    }
    return text
  }
}
