import Cases
import ImagePipeline
import Messages
import RPC

extension Owner {
  /// Stores the rows of long reports, unless they exist. Call it before their labels are committed.
  /// The rows never change, so an undo only has to take back the label.
  package func store(_ reports: [LongReport], _ context: CallContext) async throws {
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
}
