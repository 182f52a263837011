import Base
import Cases
import Enrollment
import ImagePipeline
import Imaging
import Messages
import SiteMessages

/// The texts of a summary picture.
enum CaseText {
  /// The limit for one part of a text, which is more than a card can show. Metadata of other sites
  /// can have any length.
  private static let maximumPartBytes = 64

  static func joined(_ parts: String..., separator: String = ", ") -> String {
    parts.filter { !$0.isEmpty }
      .map { String(decoding: $0.utf8.prefix(maximumPartBytes), as: UTF8.self) }
      .joined(separator: separator)
  }

  static func notes(_ summary: QuerySummary, cases: Int, hasGaps: Bool) -> [String] {
    var notes = ["Similar in appearance; the disease may differ."]
    if cases == 0 {
      notes = ["No case of another patient was found."]
    } else if cases < CaseSheet.maximumCases {
      notes.append("No further patients were found.")
    }
    if let own = summary.ownKind, !own.kind.isEmpty {
      let others = own.modalities.contains("") ? ", and with pictures that state no modality" : ""
      notes.append("Compared only with \(own.kind)\(others).")
    }
    let texts: [PictureRemark: String] = [
      .nearlyConstant: "The query is almost blank.",
      .mayBeManipulated: "The query may be manipulated.",
      .nothingAlike: "No compared picture is like it.",
      .regionIgnored: "The region was not compared.",
      .noEncoder: "Less accurate: no encoder.",
      .encoderFailed: "Less accurate: the encoder has failed.",
      .onlyNoise: "The query shows only noise.",
      .middleTile: "Only the middle tile of the mosaic was compared.",
      .groupsPending: "No groups yet: the search is still learning.",
    ]
    notes += summary.remarks.compactMap { texts[$0] } + summary.notComparedNotes
    if summary.unindexedFiles > 0 { notes.append("The index is incomplete; cases may be missing.") }
    if summary.filesToRecode > 0 { notes.append("Cases of another model may be missing.") }
    if summary.filesToEmbed > 0 { notes.append("New pictures were compared only roughly.") }
    if let head = summary.head {
      notes.append("Grouped by \(head.key); the number of cases is no vote.")
    }
    if summary.asOfMilliseconds > 0 {
      notes.append(
        "Link down: only own cases, as of \(timeText(milliseconds: summary.asOfMilliseconds)).")
    }
    if hasGaps || !summary.problem.isEmpty || summary.unreadablePictures > 0 {
      notes.append("Some cases were not available.")
    }
    return notes
  }
}
