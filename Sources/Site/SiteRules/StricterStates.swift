import Messages
import SiteMessages

extension ReviewDecision {
  /// Returns this decision with the block and the added boxes of another one.
  package func protecting(like other: ReviewDecision) -> ReviewDecision {
    var result = self
    result.added += other.added.filter { !added.contains($0) }
    if other.verdict == .block { result.verdict = .block }
    if scope == .diagnosis, !result.isRelease { result.title = "" }
    return result
  }
}
