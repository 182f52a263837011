/// Decides which lists read a text, if any (docs/formats/word-lists.md#the-language-of-a-report).
struct LanguageRecognition {
  /// Frequent words of languages without lists.
  private var foreignWords: Set<String> = []
  private var foreignEndings: [[UInt8]] = []
  /// Words that languages with and without lists have in common.
  private var sharedWords: Set<String> = []
  /// The position of each language among the readings, by its name and by its codes.
  private var positions: [String: Int] = [:]
  /// The letters outside ASCII that each language has.
  private var letters: [Set<Unicode.Scalar>] = []
  private var siteLanguage: Int?

  /// The language in which a report is expected, by its position among the readings.
  enum Expectation: Equatable {
    case open
    case ofSite(Int)
    case stated(Int)
    /// The record states a language without lists.
    case unlisted
  }

  /// A report counts as written in a language if the lists know at least one in this many of its
  /// words.
  private static let wordsForEachKnown = 6
  private static let knownForEachForeign = 4
  /// One word of a language alone must stand against each two unknown words, up to this number.
  private static let telltaleWords = 2
  /// The most words of a text whose clauses are read in several languages.
  private static let shortTextWords = 24
  /// The words of one or two letters that may stand beside a lone word.
  private static let harmlessWords: Set = ["a", "an", "of", "in"]

  private static let scopes: [Language.Section] = [
    .excludes, .deniesFollowing, .deniesPreceding, .deniesAtTheEnd, .supposes, .supposesPreceding,
  ]

  init(_ lists: WordLists) {
    for (name, entries) in lists.languages where name != WordLists.other {
      for code in [name] + entries.filter({ $0.section == .codes }).flatMap(\.words) {
        positions[code] = letters.count
      }
      letters.append(lists.letters[name] ?? [])
    }
    siteLanguage = lists.siteLanguage.flatMap { positions[$0] }
    let entries = lists.languages.first { $0.name == WordLists.other }?.entries ?? []
    foreignWords = Set(entries.filter { $0.section == .common }.flatMap(\.words))
    foreignEndings = entries.filter { $0.section == .endings }.flatMap(\.words).map {
      $0.utf8.reversed()
    }
    sharedWords = Set(entries.filter { $0.section == .shared }.flatMap(\.words))
  }

  /// - Parameter tag: the language that a record states, such as "de-CH", or an empty string.
  func expectation(_ tag: String) -> Expectation {
    let code = String(tag.lowercased().prefix(while: \.isLetter))
    if let position = positions[code] { return .stated(position) }
    let isLanguage = (2...3).contains(code.count) && !["und", "mul", "zxx"].contains(code)
    return isLanguage ? .unlisted : siteLanguage.map(Expectation.ofSite) ?? .open
  }

  /// Returns a text in the language that knows the most of its words. If that proves no language,
  /// the expected one counts, unless the text shows another.
  ///
  /// - Parameter readings: the text as each language reads it.
  func report(_ readings: [Passage], expecting expected: Expectation = .open) -> Report {
    let isShort = readings[0].words.count <= Self.shortTextWords
    let scores = readings.map { $0.meanings.count(where: \.isKnown) }
    let most = scores.max() ?? 0
    var equals = scores.indices.filter { scores[$0] == most }
    // In "pneumothorax non visible", only French sees the denial.
    if equals.count > 1, isShort {
      let affirmed = equals.map { Self.affirmedWords(in: readings[$0]) }
      equals = zip(equals, affirmed).filter { $1 == affirmed.min() }.map(\.0)
    }
    // The language of a site's list may be one of the others.
    func isBuiltIn(_ language: Int) -> Bool { language < WordLists.builtIn.languages.count - 1 }
    var language = equals.first { expected == .stated($0) } ?? equals[0]
    var isListed = isWritten(in: readings[language], known: most, isBuiltIn: isBuiltIn(language))
    switch expected {
    case .stated(let own), .ofSite(let own):
      guard !isListed, isShort || expected == .stated(own),
        !showsAnother(than: own, readings, isBuiltIn: isBuiltIn(own))
      else { break }
      language = own
      isListed = true
    // Senders state their default, so only a text that is too short to prove otherwise follows it.
    case .unlisted: isListed = isListed && !isShort
    case .open: break
    }
    let passage = readings[language]
    return Report(
      passage: passage, isListed: isListed, isBuiltIn: isBuiltIn(language),
      sentences: isListed ? Sentences(passage: passage).stating() : [],
      loneWords: isListed || expected == .unlisted ? [] : loneWords(in: passage, readings))
  }

  /// Whether a text has a sign of another language than this one.
  private func showsAnother(than own: Int, _ readings: [Passage], isBuiltIn: Bool) -> Bool {
    let passage = readings[own]
    let words = passage.words.indices.filter { !passage.words[$0].hasDigit }
    let scores = readings.map { reading in
      words.count {
        passage.words[$0].range.count > 2
          && (reading.meanings[$0].isKnown || reading.meanings[$0].isTechnical)
      }
    }
    if words.isEmpty || scores.max() ?? 0 > (scores[own] == 0 ? 0 : scores[own] + 1) { return true }
    return words.contains { at in
      guard !passage.meanings[at].isKnown else { return false }
      let word = passage.words[at]
      let strange = passage.text(of: at..<at + 1).lowercased().unicodeScalars.filter {
        !$0.isASCII && !letters[own].contains($0)
      }
      // "Sjögren syndrome".
      let isName =
        scores[own] > 0 && passage.isCapitalised(at) && strange.allSatisfy { $0.value < 0x100 }
      let isParticle = readings.contains {
        $0.meanings[at].isIn(.fillers) && word.range.count > 1 && !passage.isCapitalised(at)
          || $0.phrase(at: at, before: $0.words.count, in: Self.scopes) != nil
      }
      return !strange.isEmpty && !isName || isParticle || isBuiltIn && isForeign(word.text)
        || standsAsDenial(at, in: passage)
    }
  }

  /// Whether an unknown word ends the statement about a finding, as a denial does in many
  /// languages: "Pneumothorax vyloucen".
  private func standsAsDenial(_ at: Int, in passage: Passage) -> Bool {
    let isLast = at + 1 == passage.words.count || !passage.gaps[at + 1].isSubset(of: .space)
    let written = passage.text(of: at..<at + 1)
    let isName = passage.isCapitalised(at) && !passage.gaps[at].contains(.colon)
    guard isLast, !isName, written.contains(where: \.isLowercase),
      Self.mayDeny(passage.words[at], passage.meanings[at])
    else { return false }
    return (0..<at).suffix(2).reversed()
      .prefix { passage.gaps[$0 + 1].isSubset(of: [.space, .colon]) }
      .prefix { passage.meanings[$0].isFinding || !passage.meanings[$0].isKnown }
      .contains { passage.meanings[$0].isFinding }
  }

  /// Returns the affirmed places of the only word of a text that could be an unknown denial.
  /// Returns none if there are several such words, or signs of a language without lists.
  private func loneWords(in passage: Passage, _ readings: [Passage]) -> [Report.LoneWord] {
    // Words of one or two letters are known by chance, as the Czech denial "ne" is in French.
    let short = passage.words.filter { !$0.hasDigit && $0.text.utf8.count <= 2 }
    guard passage.words.count <= Self.shortTextWords,
      short.allSatisfy({ Self.harmlessWords.contains($0.text) })
    else { return [] }
    let unknown = passage.words.indices.filter {
      !passage.words[$0].hasDigit && !passage.meanings[$0].isKnown
    }
    let isPlain = unknown.map { passage.words[$0].text }.allSatisfy {
      !isForeign($0) && $0.utf8.allSatisfy { $0 < 0x80 }
    }
    let doubtful = unknown.filter { Self.mayDeny(passage.words[$0], passage.meanings[$0]) }
    guard isPlain, Set(doubtful.map { passage.words[$0].text }).count == 1 else { return [] }
    func clauses(_ reading: Passage) -> [Clause] {
      let sentences = Sentences(passage: reading).stating()
      return Report(passage: reading, isListed: true, isBuiltIn: true, sentences: sentences).clauses
    }
    // The language is open, so the denials and suspicions of each one count.
    let affirmed = readings.map { Set(clauses($0).flatMap(\.affirmed)) }
    return clauses(passage).flatMap { found in
      let kept = found.affirmed.filter { at in affirmed.allSatisfy { $0.contains(at) } }
      return kept.filter(doubtful.contains).map {
        Report.LoneWord(
          stem: readings[0].meanings[$0].stem, clause: Clause(range: found.range, affirmed: kept))
      }
    }
  }

  /// Whether an unknown word could be a denial in a language without lists.
  private static func mayDeny(_ word: Word, _ meaning: Language.Meaning) -> Bool {
    !meaning.isTechnical && word.text.utf8.count > 1
  }

  /// Whether a sentence of a report seems to be in another language than the rest.
  func isForeign(_ sentence: Range<Int>, in report: Report, _ readings: [Passage]) -> Bool {
    let passage = report.passage
    return sentence.contains { at in
      !passage.meanings[at].isKnown
        && (passage.words[at].isCharacter != passage.words[0].isCharacter
          || report.isBuiltIn && foreignWords.contains(passage.words[at].text)
          || readings.contains {
            $0.phrase(at: at, before: sentence.upperBound, in: Self.scopes) != nil
          })
    } && !passage.meanings[sentence].contains { $0.isIn(.excludes) }
  }

  private func isForeign(_ word: String) -> Bool {
    foreignWords.contains(word) || foreignEndings.contains { word.utf8.reversed().starts(with: $0) }
  }

  /// Counts the affirmed findings. An unknown word may be one.
  private static func affirmedWords(in passage: Passage) -> Int {
    Clause.all(in: passage.words.indices, of: passage).flatMap(\.affirmed)
      .filter { passage.answers[$0] == nil }
      .count { passage.meanings[$0].isFinding || !passage.meanings[$0].isKnown }
  }

  private func isWritten(in passage: Passage, known: Int, isBuiltIn: Bool) -> Bool {
    let words = zip(passage.words, passage.meanings).filter { !$0.0.hasDigit }
    let unknown = words.filter { !$1.isKnown }
    let foreign = isBuiltIn ? unknown.count { isForeign($0.0.text) } : 0
    // Lists of Latin letters know nothing about the words of another script.
    let isLatin = words.allSatisfy { !$1.isKnown || $0.text.utf8.first ?? 0 < 0x80 }
    let otherScript = isLatin ? unknown.count { $0.0.text.utf8.first ?? 0 >= 0x80 } : 0
    let doubtful = unknown.count { Self.mayDeny($0, $1) }
    if doubtful + foreign + otherScript == 0 { return !passage.words.isEmpty }
    // Words of one or two letters are known by chance.
    let short = isBuiltIn ? words.count { $1.isKnown && $0.text.utf8.count <= 2 } : 0
    // Most findings have the same name in many languages, so they prove none.
    let telltale = words.count { word, meaning in
      meaning.isKnown && (!meaning.isFinding || meaning.isIn(.common)) && word.text.utf8.count > 2
        && !sharedWords.contains(word.text)
    }
    return known > Self.knownForEachForeign * (foreign + otherScript)
      && (known - short) * Self.wordsForEachKnown >= known - short + unknown.count
      && (!isBuiltIn || telltale >= min((doubtful + 1) / 2, Self.telltaleWords))
  }
}
