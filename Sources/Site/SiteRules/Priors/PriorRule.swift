import Cases
import Messages
import SiteMessages

/// Chooses the earlier series that a reader compares a series with (docs/use/priors.md). Lists,
/// the cache and the gateway all get their priors from here.
package enum PriorRule {
  /// An earlier series that nothing rules out.
  private struct Candidate {
    let series: ComparedSeries
    var differences: [String] = []
    var hasOtherContrast = false
    /// Whether the attributes say too little, so that the pictures must show that it fits.
    var needsLikeness = false
    /// The sum of the small differences, which decide between the series of one study.
    var cost = 0.0
  }

  private static let maximumPriors = 3
  /// The most series whose pictures are compared with those of one series.
  private static let maximumLikenesses = 8

  /// Returns the priors of a series.
  ///
  /// - Parameters:
  ///   - others: the series of its patient that the caller may see. Those of others are ignored.
  ///   - site: the caller's site.
  ///   - looksAlike: returns whether the pictures of a series show the same as those of `current`.
  package static func choose(
    for current: ComparedSeries, among others: [ComparedSeries], at site: String,
    looksAlike: (ComparedSeries) async throws -> Bool
  ) async rethrows -> PriorChoice {
    guard current.file.site == site else { return PriorChoice(obstacle: .otherSite) }
    guard current.isScan else { return PriorChoice(obstacle: .noScan) }
    guard !current.date.isEmpty else { return PriorChoice(obstacle: .noDate) }
    let earlier = others.filter {
      $0.file.site == site && $0.file.patientID == current.file.patientID && $0.precedes(current)
    }
    let own = earlier.filter(current.isOfSamePerson)
    var choice = PriorChoice(
      hasOpenDoubt: own.count < earlier.count || current.file.patient?.doubts.isEmpty == false)
    var likenesses = 0
    for candidate in own.compactMap({ Self.candidate($0, for: current) }).sorted(by: isBetter)
    where choice.priors.count < maximumPriors {
      let file = candidate.series.file
      if choice.priors.contains(where: { $0.studyID == file.studyID }) { continue }
      if candidate.needsLikeness {
        likenesses += 1
        guard likenesses <= maximumLikenesses, try await looksAlike(candidate.series) else {
          continue
        }
      }
      choice.priors.append(
        Prior(
          seriesID: file.seriesID, studyID: file.studyID, date: candidate.series.date,
          differences: candidate.differences))
    }
    if choice.priors.isEmpty {
      choice.obstacle = !own.isEmpty ? .nothingFits : earlier.isEmpty ? .firstStudy : .undecided
    }
    return choice
  }

  /// The same contrast comes first, then the later study, and then the more similar series.
  private static func isBetter(_ one: Candidate, than other: Candidate) -> Bool {
    if one.hasOtherContrast != other.hasOtherContrast { return other.hasOtherContrast }
    if one.series.moment != other.series.moment { return one.series.moment > other.series.moment }
    if one.cost != other.cost { return one.cost < other.cost }
    return one.series.file.seriesID.lexicographicallyPrecedes(other.series.file.seriesID)
  }

  /// Returns nil if a series cannot be the prior of `current`.
  private static func candidate(_ series: ComparedSeries, for current: ComparedSeries) -> Candidate?
  {
    let planes = Set([series.dicom.plane, current.dicom.plane])
    guard series.isScan, series.modality == current.modality, planes.subtracting([""]).count < 2
    else { return nil }
    let limbs = [series.regions.limbs, current.regions.limbs]
    let areStated = !series.regions.stated.isEmpty && !current.regions.stated.isEmpty
    if areStated, limbs[0] != limbs[1], limbs[0].isDisjoint(with: limbs[1]) { return nil }
    var found = Candidate(series: series)
    func doubt(_ what: String) {
      found.needsLikeness = true
      found.differences.append("\(what) judged by the pictures")
      found.cost += 8
    }
    if planes.count > 1 { doubt("plane") }
    if series.regions.stated.isDisjoint(with: current.regions.stated) {
      let reaches = [series, current].map(\.regions.possible)
      guard reaches.contains([]) || !reaches[0].isDisjoint(with: reaches[1]) else { return nil }
      doubt("region")
    } else if case let parts = [series, current].map(\.regions.examined), !parts.contains([]),
      parts[0].isDisjoint(with: parts[1])
    {
      // A protocol keeps its description when it is used for another region.
      doubt("region")
    }
    let isPaired = series.regions.isPaired || current.regions.isPaired
    for aspect in [Acquisition.Aspect.sequence, .tracer, .view, .side] {
      switch (series.acquisition[aspect], current.acquisition[aspect]) {
      case (let one?, let other?): if one != other { return nil }
      case _ where aspect == .side && !isPaired: break
      case (nil, nil) where aspect != .side && (aspect != .sequence || series.modality != "MR"):
        break
      case _ where aspect == .sequence && series.words != current.words: doubt("sequence")
      default:
        found.differences.append("\(aspect) not stated")
        found.cost += 4
      }
    }
    addLesserDifferences(to: &found, from: current)
    return found
  }

  private static func addLesserDifferences(to found: inout Candidate, from current: ComparedSeries)
  {
    let series = found.series
    func other(_ aspect: Acquisition.Aspect) -> String? {
      guard let value = series.acquisition[aspect], let own = current.acquisition[aspect] else {
        return nil
      }
      return value == own ? nil : value
    }
    found.hasOtherContrast = other(.contrast) != nil
    let isSuppressed = series.acquisition[.fat] != nil
    let hasOtherFat = isSuppressed != (current.acquisition[.fat] != nil)
    let texts = [
      other(.contrast).map { "\($0) contrast" }, other(.phase).map { "\($0) phase" },
      other(.kernel).map { "\($0) kernel" },
      hasOtherFat ? "\(isSuppressed ? "with" : "without") fat suppression" : nil,
    ].compactMap { $0 }
    found.differences += texts
    let words = series.words.union(current.words).count
    let otherWords = series.words.symmetricDifference(current.words).count
    let sizes = [series.slices, current.slices].map { Double(max(1, $0)) }.sorted()
    found.cost += 2 * Double(texts.count) + Double(otherWords) / Double(max(1, words))
    found.cost += 1 - sizes[0] / sizes[1]
  }
}
