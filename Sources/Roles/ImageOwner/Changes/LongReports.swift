import Cases
import ImagePipeline
import Messages
import RPC

extension ImageOwner {
  /// Stores the rows of long reports, unless they exist. Call it before their labels are committed.
  /// The rows never change, so an undo only has to take back the label.
  func store(_ reports: [LongReport], _ context: CallContext) async throws {
    let committer = Committer(.derive, at: self, context)
    var seen: Set<[UInt8]> = []
    for report in reports where seen.insert(report.label.textKey).inserted {
      try await committer.attempting { draft in
        let names = LongReport.rowNames(of: report.label)
        try await draft.load([], .samples, typed: names.map(\.id))
        guard names.contains(where: { draft[$0].typedValue?.isEmpty != false }) else { return }
        for var row in report.rows() {
          row.version = draft[row.name].version
          draft[row.name] = row
        }
        try await committer.commit(draft)
      }
    }
  }

  /// Returns the whole text of a label that has only the beginning of its report.
  func text(ofReport label: Label, _ context: CallContext) async throws -> String {
    let parts = try await rows.rows(ofReport: label, context)
    let ring = await keys.ring(opening: parts, at: identity.site)
    let cipher = RowCipher(site: identity.site, keys: ring)
    guard let text = LongReport.text(of: label, in: parts, cipher) else {
      throw LongReport.unreadable
    }
    return text
  }
}
