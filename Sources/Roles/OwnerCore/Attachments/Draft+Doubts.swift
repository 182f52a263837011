import Base
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// The doubts about studies (docs/use/patients.md#studies-in-doubt).
extension Draft {
  /// Returns the doubts that a loaded study will have after the commit.
  package func doubts(of study: StudyID) -> StudyDoubts {
    self[.doubts(study)].value() ?? StudyDoubts()
  }

  /// Changes the doubts of a study. The commit takes a study in doubt away from other sites.
  package func editDoubts(of study: StudyID, _ change: (inout StudyDoubts) -> Void) async throws {
    try await load(row: .doubts(study))
    var doubts = doubts(of: study)
    change(&doubts)
    guard doubts != self.doubts(of: study) else { return }
    self[.doubts(study)].set(doubts, parent: .study(study), tokens: doubts.tokens)
  }

  /// The token of each row with an open doubt that staff must decide.
  package static let doubtfulStudyMark = StudyDoubts.openMark
}
