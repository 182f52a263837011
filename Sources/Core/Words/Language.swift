import CWords

/// The word lists of one language, arranged for lookups. Only one thread at a time may use it.
final class Language {
  typealias Section = WordLists.Section

  /// What the lists say about a word.
  final class Meaning {
    let stem: String
    /// The entries that begin with the word, the longest first.
    fileprivate(set) var phrases: [WordLists.Entry] = []
    /// The synonyms that begin with its stem, the longest first.
    fileprivate(set) var synonyms: [Synonym] = []
    /// The meanings of the parts of a compound word; empty for other words.
    fileprivate(set) var parts: [Meaning] = []
    /// A bit for each section that lists the word alone.
    fileprivate var sections: UInt64 = 0
    fileprivate(set) var isFinding = false
    fileprivate(set) var isKnown = false
    /// Whether the word only names a place or a manner, as "lung" and "again" do.
    fileprivate(set) var statesNothing = false
    /// Whether the word suspects its own first part, as "metastasenverdächtig" does.
    fileprivate(set) var isSuspicion = false
    /// Whether the word ends like a technical term, so that it is no denial of another language.
    fileprivate(set) var isTechnical = false

    /// Creates the meaning of a word. A word with an empty stem is ignored.
    init(stem: String) {
      self.stem = stem
      isKnown = stem.isEmpty
    }

    func isIn(_ section: Section) -> Bool { sections & section.bit != 0 }

    /// The synonyms that consist of this word alone.
    var ownSynonyms: [Synonym] { synonyms.filter { $0.stems.count == 1 } }
    var isConjunction: Bool { isIn(.and) || isIn(.or) }
  }

  struct Synonym {
    let stems: [String]
    /// The terms that the index adds to a clause with these stems.
    let terms: [String]
    /// Whether a search for the stems also searches for the terms.
    let isMutual: Bool
  }

  let grammar: Set<WordLists.Grammar>
  /// Snowball's stemmer, if it has one for the language.
  private let stemmer: OpaquePointer?
  private let spellings: [WordLists.Entry]
  private let endings: [String]
  private let suspicionsInWords: [String]
  private var phrases: [String: [WordLists.Entry]] = [:]
  private var synonyms: [String: [Synonym]] = [:]
  private var findings: Set<String> = []
  private var emptyStems: Set<String> = []
  private var vocabulary: Set<String> = []
  private var listedStems: [String: String] = [:]

  /// The least number of letters in the last part of a compound. A shorter ending is a known word
  /// only by chance.
  private static let shortestPart = 4
  /// The least number of letters in a word that is recognised by its ending.
  private static let shortestTerm = 6

  /// Arranges the entries of one language.
  ///
  /// - Parameter english: stems the names of synonyms. Nil for English itself.
  init(name: String, entries: [WordLists.Entry], english: Language?) {
    stemmer = sb_stemmer_new(name, nil)
    spellings = entries.filter { $0.section == .spellings }
    grammar = Set(
      entries.filter { $0.section == .grammar }
        .compactMap { WordLists.Grammar(rawValue: $0.words.joined(separator: " ")) })
    endings = entries.filter { $0.section == .endings }.flatMap(\.words)
    suspicionsInWords = entries.filter { $0.section == .supposesInAWord }.flatMap(\.words)
    for entry in entries where ![.grammar, .spellings, .endings, .codes].contains(entry.section) {
      let stemmed = entry.words.map(listedStem)
      // Words that only accompany a heading prove no language.
      if entry.section != .inHeadings { vocabulary.formUnion(stemmed) }
      if entry.section == .findings { findings.formUnion(stemmed.suffix(1)) }
      if entry.section == .statesNothing { emptyStems.formUnion(stemmed) }
      if !entry.section.hasNames { phrases[entry.words[0], default: []].append(entry) }
    }
    phrases = phrases.mapValues { $0.sorted { $0.words.count > $1.words.count } }
    for entry in entries where entry.section == .synonyms || entry.section == .includes {
      let name = stems(entry.name)
      // A site may name a group by any of its members.
      let group = synonyms[name.first ?? ""]?.first { $0.isMutual && $0.stems == name }
      let terms = group?.terms ?? (english ?? self).stems(entry.name)
      if group == nil { add(Synonym(stems: name, terms: terms, isMutual: true)) }
      add(Synonym(stems: stems(entry.words), terms: terms, isMutual: entry.section == .synonyms))
      if english == nil { vocabulary.formUnion(name) }
    }
    synonyms = synonyms.mapValues { $0.sorted { $0.stems.count > $1.stems.count } }
  }

  deinit { sb_stemmer_delete(stemmer) }

  func meaning(of word: String) -> Meaning {
    let meaning = Meaning(stem: stem(word))
    for part in suspicionsInWords where word.utf8.count >= part.utf8.count + Self.shortestPart {
      guard let cut = word.dropFirst(Self.shortestPart).firstRange(of: part) else { continue }
      let subject = self.meaning(of: String(word[..<cut.lowerBound]))
      meaning.parts = [subject] + subject.parts
      meaning.isSuspicion = true
      meaning.isKnown = true
      return meaning
    }
    meaning.phrases = phrases[word] ?? []
    for entry in meaning.phrases where entry.words.count == 1 {
      meaning.sections |= entry.section.bit
    }
    meaning.synonyms = synonyms[meaning.stem] ?? []
    let parts = grammar.contains(.compounds) ? parts(of: word) : []
    meaning.isFinding = findings.contains(meaning.stem) || !parts.isEmpty
    meaning.isKnown = meaning.isFinding || vocabulary.contains(meaning.stem)
    meaning.statesNothing = emptyStems.contains(meaning.stem)
    meaning.isTechnical =
      word.utf8.count >= Self.shortestTerm
      && endings.contains { word.utf8.reversed().starts(with: $0.utf8.reversed()) }
    // A listed compound need not mean what its parts do.
    if meaning.synonyms.isEmpty { meaning.parts = parts.map(self.meaning) }
    return meaning
  }

  /// Splits a compound that ends with a finding.
  private func parts(of compound: String) -> [String] {
    let cuts = compound.indices.dropFirst(3).dropLast(Self.shortestPart - 1)
    guard let cut = cuts.first(where: { findings.contains(stem(String(compound[$0...]))) }) else {
      return []
    }
    return [String(compound[..<cut]), String(compound[cut...])]
  }

  private func add(_ synonym: Synonym) {
    guard let first = synonym.stems.first, !synonym.terms.isEmpty else { return }
    synonyms[first, default: []].append(synonym)
  }

  private func stems(_ words: [String]) -> [String] {
    words.filter { phrases[$0]?.contains { $0.section == .fillers } != true }.map(listedStem)
  }

  /// Stems a word of the lists only once. They repeat most of their words.
  private func listedStem(_ word: String) -> String {
    if let known = listedStems[word] { return known }
    let stemmed = stem(word)
    listedStems[word] = stemmed
    return stemmed
  }

  private func stem(_ word: String) -> String {
    var spelled = word
    // In a short word, such as "toe", the letters are no variant.
    for rule in spellings where word.utf8.count > Self.shortestPart {
      // Few words have a variant, and the search by characters takes longer than stemming.
      let letters = spelled.utf8
      let variant = rule.words[0].utf8
      guard letters.indices.contains(where: { letters[$0...].starts(with: variant) }) else {
        continue
      }
      spelled.replace(rule.words[0], with: rule.name[0])
    }
    let bytes = Array(spelled.utf8)
    guard let stemmer, let stem = sb_stemmer_stem(stemmer, bytes, Int32(bytes.count)),
      case let count = Int(sb_stemmer_length(stemmer)), count > 0
    else { return spelled }
    return String(decoding: UnsafeBufferPointer(start: stem, count: count), as: UTF8.self)
  }
}
