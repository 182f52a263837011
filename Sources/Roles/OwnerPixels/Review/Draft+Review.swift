import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// The rows of decisions about pictures (docs/formats/rows.md#decisions-of-the-review).
extension Draft {
  /// Loads the decisions about these series, their files and these devices. The commit fails if
  /// one of them changes meanwhile.
  func loadDecisions(of series: [SeriesID], devices: [[UInt8]]) async throws {
    // The rows of files have the id of their series' row as a token.
    let tokens = series.map { RowName.decision($0.bytes).id }
    let names = tokens + devices.filter { !$0.isEmpty }.map { RowName.decision($0).id }
    try await load([], .samples, typed: names.filter { !typedNames.contains($0) })
    for id in names { depend(on: RowName(.typed, id)) }
    for token in tokens {
      depend(onToken: token)
      for row in rows(withToken: token) { depend(on: row.name) }
    }
  }

  /// Returns the loaded decisions about a file as they will be after the commit.
  ///
  /// - Parameter file: nil for the decisions that all files of the series have.
  func decisions(file: ObjectFile?, series: SeriesID, device: [UInt8]) -> Decisions {
    Decisions(
      file: file.flatMap { decision(about: $0, in: series) },
      series: self[.decision(series.bytes)].value(), device: self[.decision(device)].value())
  }

  func decision(about file: ObjectFile, in series: SeriesID) -> ReviewDecision? {
    let stored: ReviewDecision? = self[.decision(about: file, in: series)].value()
    return stored?.subject == file.fileID ? stored : stored?.forOtherCopy
  }
}

extension RowName {
  /// Returns the row of the decision about a series, a device or a diagnosis.
  static func decision(_ subject: [UInt8]) -> RowName { ReviewDecision.rowType.name(for: subject) }

  /// Returns the row of the decision about a file. It is named after the instance, so that a
  /// correction of the file's attributes keeps its boxes and its block.
  static func decision(about file: ObjectFile, in series: SeriesID) -> RowName {
    decision(series.bytes + (file.instanceToken.isEmpty ? file.fileID : file.instanceToken))
  }
}
