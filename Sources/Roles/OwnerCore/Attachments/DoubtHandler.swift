import Base
import SiteMessages

/// Keeps what waits for the decision about one kind of doubt, such as a report.
package protocol DoubtHandler: Sendable {
  var reason: StudyDoubtReason { get }

  /// Describes what waits, for the staff who decide: one short line for each item.
  ///
  /// - Parameter draft: has at least one object of the study.
  func waiting(for doubt: StudyDoubt, of study: StudyID, in draft: Draft) async throws -> [String]

  /// Drafts what follows from the end of a doubt. The caller takes the doubt out of its row.
  ///
  /// - Parameters:
  ///   - accepting: whether what waits belongs to the study.
  ///   - draft: has at least one object of the study.
  func end(_ doubt: StudyDoubt, of study: StudyID, accepting: Bool, in draft: Draft) async throws
}

extension Owner {
  package func handler(for doubt: StudyDoubt) -> (any DoubtHandler)? {
    doubtHandlers.withLock { $0 }.first { $0.reason == doubt.reason }
  }
}

extension Draft {
  /// Ends an open doubt of a loaded study. New evidence can raise it again.
  ///
  /// - Parameter accepting: whether what waits for the decision belongs to the study.
  package func end(_ doubt: StudyDoubt, of study: StudyID, accepting: Bool) async throws {
    try await owner.handler(for: doubt)?.end(doubt, of: study, accepting: accepting, in: self)
    try await editDoubts(of: study) { doubts in doubts.open.removeAll { $0 == doubt } }
  }
}
