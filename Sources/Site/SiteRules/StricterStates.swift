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

  /// Returns the decision that lets leave only what both this one and a later one do.
  package func stricter(_ later: ReviewDecision) -> ReviewDecision {
    var result = self
    if isRelease, later.verdict != .releaseUnpainted {
      result.verdict = later.isRelease ? .release : .unspecified
    }
    result.cleared = cleared.filter(later.cleared.contains)
    result.overruled = overruled.filter(later.overruled.contains)
    if later.isRelease, later.seenUntilMilliseconds > 0, seenUntilMilliseconds > 0 {
      result.seenUntilMilliseconds = min(seenUntilMilliseconds, later.seenUntilMilliseconds)
    }
    result = result.protecting(like: later)
    // A row has no room for more boxes.
    if result.added.count > Self.maximumBoxes {
      result.added = Array(result.added.prefix(Self.maximumBoxes))
      result.verdict = .block
    }
    return result
  }
}
