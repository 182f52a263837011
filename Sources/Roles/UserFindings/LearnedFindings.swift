import Base
import Cases
import Catalogue
import Messages
import Similarity
import SiteMessages
import UserCore
import Words

/// All that a user's daemon has learned from the reports in its index. It exists only in memory.
struct LearnedFindings: Sendable {
  /// The verdicts of a study's reports by the numbers of the findings; nil for one that was not
  /// read. The key is ``FindingCase/reports``.
  typealias Verdicts = [String: [Verdict?]]

  /// The head of one kind of picture.
  struct Kind: Sendable {
    let kind: PictureKind
    /// The place of the encoder whose embeddings the head takes.
    let slot: UInt8
    let look: PictureLook
    /// The number in ``SiteFindings/active`` of each of the head's findings.
    let numbers: [Int]
    /// The head, or nil if it has learned from a picture that is gone.
    var head: FindingHead?
    /// The series that have each used finding, and those without a finding. They may be outdated,
    /// so a search checks each case that it shows.
    var series: [Int: SeriesSet] = [:]
    var withoutFinding = SeriesSet()
    /// The head's findings that a case without a finding must lack. The others are in nearly all
    /// reports, as the sentences of a template are.
    var telling: [Int] = []
    /// Whether such a case also needs a report that reads as normal. That is so unless hardly any
    /// does, as with a template that the reader misjudges.
    var needsNormalReport = false
    var marks: [FindingCase.Mark] = []
    var card = FindingCard()
    /// Whether the head was discarded while it offered findings.
    var hasLostGroups = false

    mutating func discard() {
      let hadGroups = hasLostGroups || head?.used.isEmpty == false
      self = Kind(
        kind: kind, slot: slot, look: .none, numbers: [], card: card, hasLostGroups: hadGroups)
      card = FindingCard(
        kind: card.kind, obstacle: "it is being learned again, because a case has left")
    }
  }

  /// The version of the index's cases when the learning began.
  var stamp: LabelLedger.Stamp
  let findings: SiteFindings
  var reader: FindingReader
  var verdicts: Verdicts = [:]
  var kinds: [Kind] = []
  /// The number of series with reports whose device is not known yet.
  var waitingSeries = 0

  /// Returns the kind of a query. Returns nil if no kind with reports looks like it.
  func kind(of stated: PictureKind, _ embedding: Embedding, slot: UInt8) -> Kind? {
    let near = kinds.filter { $0.slot == slot && $0.kind.isCompatible(with: stated) }
      .compactMap { kind in kind.look.distance(to: embedding).map { (kind: kind, distance: $0) } }
    // A few reports of pictures that state less must not take the head away from a query.
    let offering = near.filter { $0.kind.head?.used.isEmpty == false }
    return (offering.isEmpty ? near : offering).min { $0.distance < $1.distance }?.kind
  }

  /// Whether a head that may have offered findings for such a picture is being learned again.
  func hasLostGroups(of stated: PictureKind, slot: UInt8) -> Bool {
    kinds.contains { $0.hasLostGroups && $0.slot == slot && $0.kind.isCompatible(with: stated) }
  }

  /// Reads the reports of these series, unless their verdicts on these findings are known.
  mutating func read(_ series: [FindingCase], for wanted: [Int], in index: VisibleIndex)
    async throws
  {
    let numbers = wanted + [reader.anything]
    let names = Set(series.map(\.reports)).sorted().filter { name in
      guard let known = verdicts[name] else { return true }
      return numbers.contains { known[$0] == nil }
    }
    if names.isEmpty { return }
    let texts = try await index.reportTexts(names)
    let read = try await compute { [reader] in texts.map { reader.verdicts(on: numbers, in: $0) } }
    let unread = [Verdict?](repeating: nil, count: reader.anything + 1)
    for (name, found) in zip(names, read) {
      for (number, verdict) in zip(numbers, found) {
        verdicts[name, default: unread][number] = verdict
      }
    }
  }

  /// Returns whether the reports of a series name nothing abnormal, and call something normal. They
  /// must have been read. A series without a report is known only by its labels.
  func readsAsNormal(_ series: FindingCase) -> Bool {
    series.reports.isEmpty || verdicts[series.reports]?[reader.anything] == .denied
  }

  /// Returns the verdict on each of these findings: that of a label, or else that of the reports,
  /// which must have been read.
  func verdicts(on numbers: [Int], of series: FindingCase) -> [Verdict] {
    let known = verdicts[series.reports]
    return zip(numbers, reader.labels(on: numbers, among: series.labels)).map {
      $1?.verdict ?? known?[$0] ?? .unknown
    }
  }
}
