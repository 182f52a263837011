/// A statement of a report. Its denials and suspicions are found by words that open and close a
/// scope, as in NegEx (Chapman et al., 2001).
struct Clause {
  /// The positions of all words of the clause in its passage.
  let range: Range<Int>
  /// The positions of the words that are neither denied nor suspected.
  var affirmed: [Int] = []
  var suspected: [Int] = []
  var denied: [Int] = []

  /// Returns the positions of the words with this verdict or a stronger one, or nil if no word has
  /// this verdict. In "effusion, possibly loculated", a loculated effusion is suspected.
  func words(downTo verdict: Verdict) -> [Int]? {
    switch verdict {
    case .affirmed: affirmed.isEmpty ? nil : affirmed
    case .suspected: suspected.isEmpty ? nil : (affirmed + suspected).sorted()
    case .denied: denied.isEmpty ? nil : (affirmed + suspected + denied).sorted()
    case .unmentioned, .unknown: nil
    }
  }

  /// Returns the clauses of a sentence.
  static func all(in sentence: Range<Int>, of passage: Passage) -> [Clause] {
    var scanner = ClauseScanner(
      passage: passage, end: sentence.upperBound, start: sentence.lowerBound)
    var at = sentence.lowerBound
    if at < sentence.upperBound {
      scanner.isPast = passage.phrase(at: at, before: scanner.end, in: [.opensThePast]) != nil
      if scanner.isPast || passage.gaps[at].contains(.doubt) { scanner.suspicion = at }
    }
    while at < sentence.upperBound { at = scanner.read(at) }
    scanner.finish(at: at)
    return scanner.clauses
  }
}

private struct ClauseScanner {
  let passage: Passage
  let end: Int
  var start: Int
  var clauses: [Clause] = []
  /// The words of the present clause that are not denied.
  var stated: [Int] = []
  /// The words of the present clause in the scope of a suspicion.
  var doubted: Set<Int> = []
  var hasDenial = false
  /// Whether the sentence tells of an earlier study, so that each of its clauses is a suspicion.
  var isPast = false
  /// Whether the clause has words such as "no change in", after which "or" offers no alternatives.
  var hasNegativeForm = false
  /// The position of the word with which the present suspicion begins, or nil outside a suspicion.
  var suspicion: Int?
  /// The position of the word with which the present denial begins, or nil outside a denial.
  var denial: Int? { didSet { hasDenial = hasDenial || denial != nil } }

  private static let triggers: [Language.Section] = [
    .deniesNothing, .deniesPreceding, .deniesFollowing, .endsClause, .endsDenial, .supposes,
    .supposesPreceding, .recalls,
  ]
  /// The most words that a rule looks ahead or back.
  private static let reach = 12

  /// Reads the word or phrase at a position, and returns the position of the next word to read.
  mutating func read(_ at: Int) -> Int {
    if let denial, passage.gaps[at].contains(.closingBracket), followsBracket(denial) {
      self.denial = nil
    }
    if let suspicion, passage.gaps[at].contains(.closingBracket), followsBracket(suspicion) {
      self.suspicion = nil
    }
    if isPast, passage.gaps[at].contains(.comma), passage.meanings[at].isIn(.presupposes) {
      isPast = false
      finish(at: at)
    }
    if at > start, beginsStatement(at) || leavesSuspicion(at) { finish(at: at) }
    if deniesField(at) {
      stated = []
      denial = at
      return at + 1
    }
    let trigger = passage.phrase(at: at, before: end, in: Self.triggers)
    if let last = passage.phrase(at: at, before: end, in: [.deniesAtTheEnd]),
      last.end >= trigger?.end ?? 0, last.end == end || passage.gaps[last.end].contains(.comma)
    {
      denyPreceding(at)
      finish(at: last.end)
      return last.end
    }
    guard let (section, next) = trigger else {
      if opensWithDenial(at) { denial = denial ?? at }
      if denial == nil, passage.meanings[at].isIn(.alternatives) { suspectAlternatives(at) }
      state(at..<at + 1)
      if passage.meanings[at].isSuspicion { doubted.insert(at) }
      if passage.gaps[at + 1].contains(.minus) {
        denyPreceding(at + 1)
        finish(at: at + 1)
      }
      return at + 1
    }
    switch section {
    case .endsClause:
      // "If there is" and "nor is there" continue their denial.
      if denial != at - 1, !doubted.contains(at - 1), !passage.gaps[at].contains(.colon) {
        finish(at: at)
      }
      if isPast, next == at + 1 {
        isPast = false
        suspicion = nil
      }
    case .endsDenial:
      if denial != nil || suspicion != nil && hasFinding(from: suspicion ?? at, to: at) {
        finish(at: at)
      }
      return at + 1
    case .deniesFollowing: denial = denial ?? at
    case .deniesPreceding:
      denyPreceding(at)
      denial = at
    case .supposes, .supposesPreceding: suspect(by: at..<next, section)
    case .recalls:
      if recallsFinding(from: next) { suspicion = suspicion ?? at }
      state(at..<next)
    default: hasNegativeForm = true
    }
    return next
  }

  private mutating func state(_ words: Range<Int>) {
    guard denial == nil else { return }
    stated += words
    if suspicion != nil { doubted.formUnion(words) }
  }

  mutating func finish(at next: Int) {
    if next > start {
      let dangles = next - start > 1 && passage.meanings[next - 1].isConjunction
      let range = start..<next - (dangles ? 1 : 0)
      let kept = hasDenial ? Set(stated) : []
      clauses.append(
        Clause(
          range: range,
          affirmed: doubted.isEmpty ? stated : stated.filter { !doubted.contains($0) },
          suspected: doubted.isEmpty ? [] : stated.filter(doubted.contains),
          denied: hasDenial ? range.filter { !kept.contains($0) } : []))
    }
    start = next
    stated = []
    doubted = []
    suspicion = isPast ? next : nil
    denial = nil
    hasDenial = false
    hasNegativeForm = false
  }

  private mutating func denyPreceding(_ at: Int) {
    if stated.isEmpty || denial != nil { return }
    hasDenial = true
    let first = startOfSubject(before: at)
    stated.removeAll { $0 >= first }
  }

  /// Returns where the words begin to which a following "not seen" or "not excluded" refers: at the
  /// last comma, or before a whole enumeration.
  private func startOfSubject(before at: Int) -> Int {
    let comma = (start..<at).last { passage.gaps[$0].contains(.comma) } ?? start
    if let subject = ownSubject(in: comma..<at) { return subject }
    let hasSubject = (comma..<at).contains { !passage.meanings[$0].isIn(.qualifiers) }
    let item = passage.meanings[comma..<at]
    let isEnumeration =
      item.contains(where: \.isConjunction) && item.contains { $0.isFinding || $0.isIn(.or) }
    return isEnumeration || !hasSubject ? start : comma
  }

  // MARK: Suspicions

  private mutating func suspect(by words: Range<Int>, _ section: Language.Section) {
    guard denial == nil else { return }
    let at = words.lowerBound
    if suspicion == nil, section == .supposesPreceding || refersBack(words) {
      let first = startOfSubject(before: at)
      // In "cardiomegaly with pneumonia not excluded", only the last finding is in doubt.
      let with = (first..<at).suffix(Self.reach).last { passage.meanings[$0].isIn(.with) }
      doubted.formUnion((with.flatMap { hasFinding(from: $0, to: at) ? $0 : nil } ?? first)..<at)
    }
    suspicion = suspicion ?? at
    state(words)
  }

  /// Whether a word such as "possible" concerns what precedes it, as in "pneumonia is possible".
  private func refersBack(_ words: Range<Int>) -> Bool {
    let meanings = passage.meanings
    let next = words.upperBound
    if passage.gaps[next].contains(.colon) { return false }
    let rest = (next..<end).prefix(Self.reach).prefix {
      !passage.gaps[$0].contains(.comma)
        && passage.phrase(at: $0, before: end, in: [.endsClause]) == nil
    }
    if rest.isEmpty, next < end, !hasFinding(from: start, to: words.lowerBound) { return false }
    if passage.content(of: rest).allSatisfy({ meanings[$0].isIn(.sides) }) { return true }
    // "Pneumopathie probable du lobe inférieur".
    return words.count == 1 && meanings[words.lowerBound].isIn(.followsItsNoun)
      && words.lowerBound > start && !meanings[words.lowerBound - 1].isIn(.fillers)
      && !passage.gaps[words.lowerBound].contains(.comma)
      && hasFinding(from: start, to: words.lowerBound)
      && !rest.contains { meanings[$0].isFinding }
  }

  /// Whether words such as "history of" concern a finding, and not an operation or a disease that
  /// another finding follows.
  private func recallsFinding(from next: Int) -> Bool {
    (next..<end).prefix(5).prefix {
      !passage.meanings[$0].isIn(.with) && !passage.meanings[$0].isIn(.presupposes)
        && !passage.gaps[$0].contains(.comma)
    }.contains { passage.meanings[$0].isFinding }
  }

  /// Suspects both findings of "atelectasis or pneumonia".
  private mutating func suspectAlternatives(_ at: Int) {
    let before = (start..<at).suffix(3).last { passage.meanings[$0].isFinding }
    guard let before, !hasNegativeForm, !hasComma(in: before + 1..<at),
      before == at - 1 || hasFinding(from: at + 1, to: min(end, at + 5))
    else { return }
    doubted.insert(before)
    suspicion = suspicion ?? at
  }

  /// Whether a comma ends a suspicion, as in "possible pneumonia, cardiomegaly".
  private func leavesSuspicion(_ at: Int) -> Bool {
    guard let suspicion, denial == nil, passage.gaps[at].contains(.comma) else { return false }
    let isComplete = doubted.contains(suspicion - 1) || hasFinding(from: suspicion, to: at)
    return isComplete && !passage.isJoined(at) && !continuesEnumeration(at)
  }

  private func hasFinding(from first: Int, to last: Int) -> Bool {
    first < last && passage.meanings[first..<last].suffix(Self.reach).contains(where: \.isFinding)
  }

  private func hasComma(in words: Range<Int>) -> Bool {
    words.contains { passage.gaps[$0].contains(.comma) }
  }

  // MARK: The extent of clauses

  /// Returns where a further subject begins that is no finding, as in "a mass and the vein". Its
  /// denial does not reach the finding before it.
  private func ownSubject(in words: Range<Int>) -> Int? {
    let meanings = passage.meanings
    guard
      let and = words.dropLast().last(where: { meanings[$0].isIn(.and) || meanings[$0].isIn(.with) }
      ),
      meanings[and + 1].isIn(.fillers), !meanings[and + 1].isIn(.presupposes),
      meanings[words.lowerBound..<and].contains(where: \.isFinding),
      !meanings[and..<words.upperBound].contains(where: \.isFinding),
      !passage.content(of: and + 1..<words.upperBound).isEmpty
    else { return nil }
    return and
  }

  /// Whether a value denies its field, as in "Hemorrhage: no acute hemorrhage".
  private func deniesField(_ at: Int) -> Bool {
    passage.gaps[at].contains(.colon) && passage.meanings[at].isIn(.deniesAtTheEnd)
      && passage.phrase(at: at, before: end, in: [.deniesNothing, .supposes, .supposesPreceding])
        == nil
  }

  /// Whether a word that mostly ends a denial begins one, as in "Neg. fracture".
  private func opensWithDenial(_ at: Int) -> Bool {
    let meanings = passage.meanings
    return meanings[at].isIn(.deniesAtTheEnd) && at + 1 < end
      && (at == start || passage.gaps[at].contains(.comma))
      && (meanings[at].isIn(.abbreviations) || meanings[at + 1].isFinding)
  }

  private func followsBracket(_ at: Int) -> Bool {
    passage.bytes[..<passage.words[at].range.lowerBound].last == UInt8(ascii: "(")
  }

  /// Whether a new statement begins at a word that follows only a comma, or no punctuation at all.
  private func beginsStatement(_ at: Int) -> Bool {
    let meanings = passage.meanings
    let hasComma = passage.gaps[at].contains(.comma) && !passage.isJoined(at)
    if denial != nil, meanings[at].isFinding, passage.gaps[at + 1].contains(.colon),
      deniesField(at - 1)
    {
      return true
    }
    if denial != nil, hasComma, hasOwnSuspicion(at), !continuesEnumeration(at) { return true }
    if hasComma, passage.grammar.contains(.commasEndClauses) {
      return !continuesEnumeration(at) && !continuesDenial(at)
    }
    // The place of a finding is not affirmed for each of its possible causes.
    if denial == nil, passage.phrase(at: at, before: end, in: Self.triggers)?.section == .supposes {
      return stated.suffix(Self.reach).contains { meanings[$0].isFinding }
        && meanings[at..<end].prefix(Self.reach).contains(where: \.isFinding)
    }
    // "Pas d'épanchement, pneumothorax droit".
    if denial != nil, hasComma, meanings[at].isFinding, !continuesEnumeration(at),
      meanings[at..<end].prefix(3).contains(where: { $0.isIn(.sides) })
    {
      return true
    }
    guard meanings[at].isIn(.beginsStatement) else { return false }
    if denial != nil {
      let next = (at + 1..<end).prefix(4).first { passage.gaps[$0].contains(.comma) }
      let isItem =
        next.map { !meanings[$0].isIn(.beginsStatement) && !meanings[$0].isIn(.excludes) } ?? false
      return (hasComma || meanings[at - 1].isFinding) && !isItem && !continuesEnumeration(at)
    }
    if suspicion != nil, continuesEnumeration(at), hasComma { return false }
    // In "left effusion and right pneumothorax" each finding has its own side.
    let before = meanings[at - 1].isIn(.and) ? max(start, at - 2) : at - 1
    let isAnother = before < at - 1 || meanings[at..<end].prefix(6).contains(where: \.isFinding)
    let changesSide =
      hasComma && meanings[at].isIn(.sides)
      && stated.suffix(Self.reach).contains { meanings[$0].isIn(.sides) }
    return meanings[before].isFinding && (isAnother || changesSide)
  }

  /// Whether the words up to the next comma are a suspicion, as in "no effusion, possible mass".
  private func hasOwnSuspicion(_ first: Int) -> Bool {
    (first..<end).prefix(Self.reach).prefix { $0 == first || !passage.gaps[$0].contains(.comma) }
      .contains { at in
        guard let found = passage.phrase(at: at, before: end, in: Self.triggers) else {
          return false
        }
        return found.section == .supposesPreceding
          || found.section == .supposes && (at == first || found.end == end)
      }
  }

  /// Whether a denial continues after a comma, as in "keine frische, dislozierte Fraktur".
  private func continuesDenial(_ at: Int) -> Bool {
    guard let denial, at - denial < Self.reach, !passage.meanings[denial].isIn(.prefixes),
      passage.meanings[denial].isIn(.excludes)
    else { return false }
    let hasNoun = passage.content(of: denial + 1..<at).contains {
      passage.meanings[$0].isFinding || passage.isCapitalised($0)
    }
    let isBare =
      at + 1 == end || passage.gaps[at + 1].contains(.comma)
      || passage.meanings[at + 1].isConjunction
    return !hasNoun || isBare && passage.meanings[denial + 1].isIn(.fillers)
  }

  private func continuesEnumeration(_ at: Int) -> Bool {
    (at..<end).prefix(Self.reach).prefix { !passage.meanings[$0].isIn(.excludes) }
      .contains { passage.meanings[$0].isIn(.or) }
  }
}
