import Base
import Messages
import SiteMessages
import SiteRules

/// Finds the blocks and boxes that no exported file takes along.
///
/// Their rows name pictures by tokens of this cluster, so another cluster cannot use them.
struct MovedProtections {
  /// The series that have an exported file.
  private var series: Set<[UInt8]> = []
  /// The sources of the decisions that such a series borrows as a whole.
  private var adopted: Set<[UInt8]> = []
  /// The tokens of the exported instances and pixels.
  private var names: Set<[UInt8]> = []

  /// Notes the pictures of a series that are exported with their decisions.
  mutating func add(_ pictures: [PictureName], of id: SeriesID, _ decisions: SeriesDecisions) {
    if pictures.isEmpty { return }
    series.insert(id.bytes)
    adopted.formUnion(decisions.adopted)
    names.formUnion(pictures.flatMap(\.tokens))
  }

  /// Returns a sentence for each decision that protects a picture which is not exported.
  func omissions(among rows: [KeptProtection]) -> [String] {
    // The stamps of the decisions that a person has taken over, by the tokens of their pictures.
    var overruled: [[UInt8]: Set<[UInt8]>] = [:]
    for row in rows {
      guard let stamps = row.decision?.overruled, !stamps.isEmpty else { continue }
      for token in row.pictures.flatMap(\.tokens) {
        overruled[token, default: []].formUnion(stamps)
      }
    }
    var lines: Set<String> = []
    for row in rows where row.scope != .device {
      guard let decision = row.decision, decision.protects else { continue }
      if row.scope == .series, series.contains(row.series) || adopted.contains(row.source) {
        continue
      }
      // An instance has one name for each version of its pixels.
      var lost = Set(row.pictures.map(\.instance))
      let stamp = decision.stamp
      for picture in row.pictures {
        let tokens = picture.tokens
        let isOverruled = tokens.contains { overruled[$0]?.contains(stamp) == true }
        if isOverruled || !names.isDisjoint(with: tokens) { lost.remove(picture.instance) }
      }
      if lost.isEmpty { continue }
      let kind = decision.verdict == .block ? "block" : "box"
      let level = row.scope == .file ? "file" : "series"
      lines.insert(
        "the \(kind) of the removed \(level) \(decision.subject.shortID) cannot move; restore the"
          + " \(level), or decide again if its pictures reach the new cluster")
    }
    return lines.sorted()
  }
}
