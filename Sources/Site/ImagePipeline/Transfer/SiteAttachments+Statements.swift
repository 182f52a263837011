import Base
import Cases
import Messages
import SiteMessages
import SiteRules

/// The statements that are kept apart from their studies, and the reports that a hold keeps.
extension SiteAttachments {
  /// Reads each statement alone, because the reports of one row may not fit a message.
  func readKeptStatements() async throws {
    try await forEach(KeptStatements.self) { stored, _ in
      guard let level = Subject(stored.holderID)?.level else { return }
      let holder = try await presentHolder(of: stored)
      for statement in stored.labels.personalStatements {
        var carried = stored
        carried.holderID = []
        carried.seriesID = []
        carried.instanceToken = []
        carried.patientID = []
        carried.command = []
        carried.labels = statement.map { $0.at(level) }
        if statement[0].isLongReport {
          let text = try await source.text(ofReport: statement[0])
          carried.labels = [
            Label(key: Label.report, value: text, level: level, edition: statement[0].edition)
          ]
        }
        try await add(.keptStatements(carried), of: [holder])
      }
    }
  }

  /// Returns the id of the holder, or of the corrected copy that has its place.
  private func presentHolder(of kept: KeptStatements) async throws -> [UInt8] {
    guard !kept.instanceToken.isEmpty, let series = SeriesID(kept.seriesID) else {
      return kept.holderID
    }
    let visible = try await source.files(of: series).first {
      $0.instanceToken == kept.instanceToken && $0.removedAtMilliseconds == 0 && !$0.isGone
    }
    return visible?.fileID ?? kept.holderID
  }
}
