import Cases
import Messages
import Similarity
import SiteMessages

/// All findings of a site: those of the starter lists, of pooled heads, and of its readers. A saved
/// finding takes the place of all others with its name, and applies to each kind of picture.
struct SiteFindings: Sendable {
  let saved: [FindingDefinition]
  /// The findings that are read in reports. The numbers of findings are places in this list.
  let active: [FindingDefinition]

  init(saved: [FindingDefinition], pooled: [PooledFindings]) {
    self.saved = saved
    let names = Set(saved.map(\.name))
    active = Self.listed(pooled).filter { !names.contains($0.name) } + saved.filter { !$0.isOff }
  }

  /// Returns the findings that exist without being saved.
  static func listed(_ pooled: [PooledFindings]) -> [FindingDefinition] {
    let starters = StarterList.all.flatMap(\.findings)
    var names = Set(starters.map(\.name))
    return starters
      + pooled.flatMap { head in
        zip(head.facts.names, head.facts.words).map {
          FindingDefinition(
            name: FindingDefinition.name(from: $0), words: $1,
            source: "campaign \(head.facts.campaign)")
        }
      }.filter { !$0.isOff && names.insert($0.name).inserted }
  }

  /// All findings as people see them, the saved ones first.
  var shown: [FindingDefinition] { saved + active.filter { !$0.source.isEmpty } }

  /// Returns the numbers of the findings of these starter lists, and of all that no list has.
  func numbers(of lists: [StarterList]) -> [Int] {
    let others = Set(StarterList.all.map(\.name)).subtracting(lists.map(\.name))
    return active.indices.filter { !others.contains(active[$0].source) }
  }

  /// The keys of the labels for which a series without a report can have a known finding.
  var labelKeys: [String] {
    ["finding"] + Set(active.map { Label.key(from: $0.name) }).sorted()
  }
}
