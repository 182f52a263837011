/// Decides which lists read a text, if any (docs/formats/word-lists.md#the-language-of-a-report).
struct LanguageRecognition {
  /// Frequent words of languages without lists.
  private var foreignWords: Set<String> = []
  private var foreignEndings: [[UInt8]] = []
  /// Words that languages with and without lists have in common.
  private var sharedWords: Set<String> = []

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
    .excludes, .deniesFollowing, .deniesPreceding, .supposes, .supposesPreceding,
  ]

  /// - Parameter entries: those of the list `other`.
  init(_ entries: [WordLists.Entry] = []) {
    foreignWords = Set(entries.filter { $0.section == .common }.flatMap(\.words))
    foreignEndings = entries.filter { $0.section == .endings }.flatMap(\.words).map {
      $0.utf8.reversed()
    }
    sharedWords = Set(entries.filter { $0.section == .shared }.flatMap(\.words))
  }

  /// Returns a text in the language that knows the most of its words.
  ///
  /// - Parameter readings: the text as each language reads it.
  func report(_ readings: [Passage]) -> Report {
    let scores = readings.map { $0.meanings.count(where: \.isKnown) }
    let most = scores.max() ?? 0
    var equals = scores.indices.filter { scores[$0] == most }
    // In "pneumothorax non visible", only French sees the denial.
    if equals.count > 1, readings[0].words.count <= Self.shortTextWords {
      let affirmed = equals.map { Self.affirmedWords(in: readings[$0]) }
      equals = zip(equals, affirmed).filter { $1 == affirmed.min() }.map(\.0)
    }
    let passage = readings[equals[0]]
    // The language of a site's list may be one of the others.
    let isBuiltIn = equals[0] < WordLists.builtIn.languages.count - 1
    let isListed = isWritten(in: passage, known: most, isBuiltIn: isBuiltIn)
    return Report(
      passage: passage, isListed: isListed, isBuiltIn: isBuiltIn,
      sentences: isListed ? Sentences(passage: passage).stating() : [],
      loneWords: isListed ? [] : loneWords(in: passage, readings))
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
