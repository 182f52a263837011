import Cases
import Dicom
import Messages
import RPC
import SiteMessages

extension Condition {
  /// Validates a caller's filter, and converts it to a condition that no case meets only because
  /// something is unknown about it (docs/use/search.md#what-is-not-known).
  ///
  /// Researchers get all cases, and readers those of other sites, without reports, names, ids and
  /// true dates. Throws `UnanswerableFilter` if the filter asks for these values of such cases.
  ///
  /// - Parameters:
  ///   - site: the caller's site.
  ///   - isPseudonymised: whether the caller's index has also the own cases only in that form.
  package init(_ filter: SeriesFilter, askedAt site: String, isPseudonymised: Bool) throws(RPCError)
  {
    try self.init(filter)
    let namesOtherSite = filter.sites.contains { $0.lowercased() != site.lowercased() }
    if isPseudonymised || namesOtherSite, let missing = filter.missingInPseudonymised {
      let whose = isPseudonymised ? "a researcher's cases" : "the cases of other sites"
      let remedy = isPseudonymised ? "A reader can" : "At your own site you can"
      throw RPCError(.unanswerableFilter, "\(whose) have no \(missing). \(remedy) use this filter")
    }
    // Shifted dates and capped ages would match by chance.
    if filter.hasDates || filter.tellsHighAgesApart { self = narrowed(toSite: site) }
  }
}

extension SeriesFilter {
  /// The age from which pseudonymised files all state the same one.
  private static let cappedAge: UInt32 = 90
  /// The age from which a range counts as open at its end.
  private static let openAge: UInt32 = 120
  private static let pseudonymName = "PSEUDONYM"

  fileprivate var hasDates: Bool { since > 0 || until > 0 }

  fileprivate var tellsHighAgesApart: Bool {
    guard let ages else { return false }
    return ages.least > Self.cappedAge || (Self.cappedAge..<Self.openAge).contains(ages.most)
  }

  /// What the filter asks for that pseudonymised cases lack, or nil if they can answer it.
  fileprivate var missingInPseudonymised: String? {
    if hasDates { return "true dates" }
    if tellsHighAgesApart { return "ages above \(Self.cappedAge)" }
    if let own = attributes.first(where: { Attribute(named: $0.name)?.mayLeave != true }) {
      return Attribute(named: own.name)?.title.lowercased() ?? own.name.shortened(toBytes: 64)
    }
    if !patients.allSatisfy({ $0.count == 24 && $0.allSatisfy(\.isHexDigit) }) {
      return "true Patient IDs, only pseudonyms"
    }
    if !names.allSatisfy(Self.isPseudonymisedUID) { return "accession numbers or true UIDs" }
    let shared = [Label.diagnosis, Label.system, Label.source]
    if !labels.allSatisfy({ shared.contains($0.key) }) { return "labels except diagnoses" }
    if !Vocabulary.words(in: text).allSatisfy(Self.isDescription) {
      return "reports; filter their diagnoses by label"
    }
    let typed = Self.isPseudonymisedUID(find) ? [] : Self.withoutPseudonyms(in: [find])
    guard typed.allSatisfy(Self.isDescription) else {
      return "reports, names or true ids; filter their diagnoses by label"
    }
    let isKnown = Self.withoutPseudonyms(in: fragments).allSatisfy { start in
      Lexicon.descriptions.words.contains { $0.hasPrefix(start) }
    }
    return isKnown ? nil : "names, true ids or free descriptions"
  }

  /// Whether a pseudonymised description can have the word. A denial would ask for a report.
  private static func isDescription(_ word: String) -> Bool {
    let folded = Lexicon.folded(word[...])
    return Lexicon.descriptions.words.contains(folded) && !Lexicon.denials.words.contains(folded)
  }

  private static func isPseudonymisedUID(_ text: String) -> Bool { text.hasPrefix("2.25.") }

  /// Returns the words that cannot begin a pseudonym. A short number is more likely a true id,
  /// unless it comes with the family name that all pseudonyms have.
  private static func withoutPseudonyms(in texts: [String]) -> [String] {
    let words = texts.flatMap(Vocabulary.words)
    let others = words.filter { $0.count < 3 || !pseudonymName.hasPrefix($0) }
    return others.filter { word in
      let isTelling = word.count > 16 || word.count >= 6 && !word.allSatisfy(\.isNumber)
      return !word.allSatisfy(\.isHexDigit) || !isTelling && others.count == words.count
    }
  }
}
