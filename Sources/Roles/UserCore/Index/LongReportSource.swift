import ImagePipeline
import Keys
import Messages
import RPC

/// Gets the texts of the long reports that the records of a message name.
struct LongReportSource: Sendable {
  let site: String
  let rows: SiteRows

  private static let secondsForEach = 10

  /// Returns the message with the rows of these texts, so that its saved copy needs no master.
  func completed(_ message: ObjectChanges, keys: KeySource) async throws -> ObjectChanges {
    let records = message.changes.compactMap(\.record)
    var completed = message
    completed.reportParts = []
    for label in LongReport.labels(in: records, at: site, keys: await keys.ring(opening: records)) {
      completed.reportParts += try await rows.rows(
        ofReport: label, .background(seconds: Self.secondsForEach))
    }
    return completed
  }

  /// Returns the texts in a completed message by their keys. A text that does not open is left out,
  /// and searches treat its report as incomplete.
  func texts(in message: ObjectChanges, keys: KeySource) async -> [[UInt8]: String] {
    if message.reportParts.isEmpty { return [:] }
    let ring = await keys.ring(opening: message.reportParts, at: site)
    let cipher = RowCipher(site: site, keys: ring)
    return LongReport.labels(in: message.changes.compactMap(\.record), at: site, keys: ring)
      .reduce(into: [:]) {
        $0[$1.textKey] = LongReport.text(of: $1, in: message.reportParts, cipher)
      }
  }
}
