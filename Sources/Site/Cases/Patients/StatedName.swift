import Dicom
import Words

/// A person's name as DICOM states it: up to three scripts, each with the family name, the given
/// name, the middle name, a prefix and a suffix.
///
/// Twins can differ in any part of it, so each comparison reads all parts.
package struct StatedName: Hashable, Sendable {
  /// The name in one script.
  private struct Form: Hashable {
    /// The words of the family name and the given name. Stored tokens depend on them.
    let keyWords: Set<String>
    /// The words of the family name, in order. Characters without a space between them are one.
    let family: [String]
    /// The words of the given name and the middle name, in the same form.
    let given: [String]
    /// The words in prefix and suffix that tell relatives apart, such as "jr". Titles do not.
    let ordinals: Set<String>
  }

  private let text: String
  private let forms: [Form]
  /// Whether the name is one for an unidentified emergency patient, such as John Doe.
  package let isUnidentified: Bool
  /// Whether the name is one for a newborn, which twins can share.
  package let isOfNewborn: Bool

  init(_ text: String) {
    self.text = text
    var forms: [Form] = []
    var keys: [[String]] = []
    for script in text.split(separator: "=") {
      let parts = script.split(separator: "^", omittingEmptySubsequences: false)
      let key = Word.all(in: parts.prefix(2).joined(separator: " ")).map(\.text)
      if key.allSatisfy({ Patient.id(from: $0).isEmpty }) { continue }
      keys.append(key)
      forms.append(
        Form(
          keyWords: Set(key.map(Self.withoutUmlauts)), family: Self.words(in: parts.prefix(1)),
          given: Self.words(in: parts.dropFirst().prefix(2)),
          ordinals: Set(Self.words(in: parts.dropFirst(3).prefix(2)).compactMap(Self.ordinal))))
    }
    self.forms = forms
    isUnidentified = keys.contains { Placeholders.isForEmergency(name: $0) }
    isOfNewborn = keys.contains(where: Placeholders.isForNewborn)
  }

  package var isEmpty: Bool { forms.isEmpty }

  /// The family name and the given name in a form that is equal for their usual spellings.
  var key: String { forms.first?.keyWords.sorted().joined(separator: " ") ?? "" }

  /// The words of all parts and scripts, in a form that is equal for their usual spellings.
  package var words: Set<String> { Set(forms.flatMap { $0.family + $0.given + $0.ordinals }) }

  /// Whether the name may have parts that its key lacks.
  package var exceedsKey: Bool { forms.contains { words != $0.keyWords } }

  /// Whether both names are stated, and may be those of one person. One of them may lack words or
  /// scripts, or have initials.
  func agrees(with other: Self) -> Bool {
    func anyAgree(_ own: [Form], _ others: [Form]) -> Bool {
      own.contains { form in others.contains { Self.agree(form, $0) } }
    }
    // Different ideographs can have one spelling in Latin letters.
    let written = [forms, other.forms].map { all in
      all.filter { $0.keyWords.joined().unicodeScalars.contains(where: \.properties.isIdeographic) }
    }
    return anyAgree(forms, other.forms)
      && (written.contains([]) || anyAgree(written[0], written[1]))
  }

  /// Whether nothing differs but case, punctuation, and "ue" for "ü".
  package func isSpelled(like other: Self) -> Bool { spelling == other.spelling }

  /// Whether the names contradict each other in more than the family name, as those of twins do.
  package func hasOtherGivenName(than other: Self) -> Bool {
    if isEmpty || other.isEmpty || isUnidentified || other.isUnidentified { return false }
    if isOfNewborn != other.isOfNewborn || agrees(with: other) { return false }
    let pairs = zip(forms, other.forms)
    return !pairs.allSatisfy { own, theirs in
      !own.given.isEmpty && !theirs.given.isEmpty && !Self.contradict(own.given, theirs.given)
        && !Self.contradict(own.ordinals, theirs.ordinals)
    }
  }

  /// Whether this name says more than another one with which it agrees.
  package func isFuller(than other: Self) -> Bool {
    (key.count, words.joined().count) > (other.key.count, other.words.joined().count)
  }

  private var spelling: [[String]] {
    let umlauts: [Character: String] = ["Ä": "AE", "Ö": "OE", "Ü": "UE"]
    let plain = text.uppercased().map { umlauts[$0] ?? String($0) }.joined()
    return plain.split(separator: "=").map { Self.runs(in: $0).map(String.init) }
      .filter { !$0.isEmpty }
  }

  private static func agree(_ one: Form, _ other: Form) -> Bool {
    let keys = [one.keyWords, other.keyWords]
    return (lacks(keys[0], keys[1]).isEmpty || lacks(keys[1], keys[0]).isEmpty)
      && !contradict(one.family + one.given, other.family + other.given)
      && !contradict(one.ordinals, other.ordinals)
  }

  /// Returns the words of `own` that `other` has neither whole nor, for an initial, in full.
  private static func lacks(_ other: Set<String>, _ own: Set<String>) -> Set<String> {
    // An initial must not stand for a word that both names have.
    let rest = other.subtracting(own)
    return own.subtracting(other).filter { word in !rest.contains { isInitial(word, of: $0) } }
  }

  /// Whether each list has a word that the other has in no form.
  private static func contradict(_ one: [String], _ other: [String]) -> Bool {
    func exceeds(_ own: Set<String>, _ other: Set<String>) -> Bool {
      let rest = other.subtracting(own)
      return lacks(other, own).contains { word in !rest.contains { isInitial($0, of: word) } }
    }
    return one.joined() != other.joined() && exceeds(Set(one), Set(other))
      && exceeds(Set(other), Set(one))
  }

  private static func contradict(_ one: Set<String>, _ other: Set<String>) -> Bool {
    !one.isEmpty && !other.isEmpty && one.isDisjoint(with: other)
  }

  private static func isInitial(_ letter: String, of word: String) -> Bool {
    letter.count == 1 && letter.allSatisfy(\.isCased) && word.hasPrefix(letter)
  }

  private static func runs(in text: Substring) -> [Substring] {
    text.split { !$0.isLetter && !$0.isNumber }
  }

  private static func words(in parts: ArraySlice<Substring>) -> [String] {
    parts.flatMap(runs).map { withoutUmlauts(Word.all(in: String($0)).map(\.text).joined()) }
  }

  private static func ordinal(_ word: String) -> String? {
    if let short = ["junior": "jr", "jnr": "jr", "senior": "sr", "snr": "sr"][word] {
      return short
    }
    let known = ["jr", "sr", "i", "ii", "iii", "iv", "v", "a", "b", "c", "d"]
    return known.contains(word) || word.contains(where: \.isNumber) ? word : nil
  }

  /// Returns the word without each "e" that follows "a", "o" or "u". Devices without umlauts write
  /// Mueller for Müller.
  private static func withoutUmlauts(_ word: String) -> String {
    var last: Character?
    return word.filter { letter in
      defer { last = letter }
      return letter != "e" || last != "a" && last != "o" && last != "u"
    }
  }
}
