/// A short text as its runs of letters and of digits, for the decision whether it may leave the
/// site (docs/formats/pseudonym.md#texts).
package struct Phrase: Sendable {
  package struct Token: Sendable {
    package let text: Substring
    /// The value if the token consists of digits. `Int.max` stands for more than 18 of them.
    package let number: Int?
    /// The spaces and signs between this token and the next one.
    package let signs: Substring

    /// The signs without spaces, or one space if there are only spaces.
    var joint: String {
      let visible = String(signs.filter { $0 != " " })
      return visible.isEmpty && !signs.isEmpty ? " " : visible
    }

    var digits: Int { number == nil ? 0 : text.utf8.count }
  }

  package let tokens: [Token]
  /// Whether the text has only letters, ASCII digits, spaces and usual signs.
  package let isPlain: Bool

  package init(_ text: String) {
    func isDigit(_ character: Character) -> Bool { character.asciiValue?.isDigit == true }
    func isSign(_ character: Character) -> Bool { !character.isLetter && !isDigit(character) }
    var tokens: [Token] = []
    let start = text.prefix(while: isSign)
    var isPlain = start.allSatisfy(Self.isUsual)
    var rest = text[start.endIndex...]
    while let first = rest.first {
      let run = isDigit(first) ? rest.prefix(while: isDigit) : rest.prefix(while: \.isLetter)
      let signs = rest[run.endIndex...].prefix(while: isSign)
      tokens.append(Token(text: run, number: isDigit(first) ? Int(run) ?? .max : nil, signs: signs))
      isPlain = isPlain && signs.allSatisfy(Self.isUsual)
      rest = rest[signs.endIndex...]
    }
    self.tokens = tokens
    self.isPlain = isPlain
  }

  private static func isUsual(_ sign: Character) -> Bool {
    sign.asciiValue.map { (0x20...0x7E).contains($0) } ?? "±°²³×–—†’、，。・（）＋".contains(sign)
  }

  package subscript(index: Int) -> Token? { tokens.indices.contains(index) ? tokens[index] : nil }

  /// Whether a token directly touches a number, as "Br" does in "Br40".
  package func touchesNumber(at index: Int) -> Bool {
    tokens[index].signs.isEmpty && self[index + 1]?.number != nil
      || self[index - 1].map { $0.signs.isEmpty && $0.number != nil } == true
  }

  /// The words that successive single letters spell, in capitals.
  package var spelledWords: [String] {
    tokens.split { $0.number != nil || $0.text.count > 1 || $0.text.first?.isCased == false }
      .filter { $0.count > 1 }.map { Lexicon.folded($0.map(\.text).joined()[...]) }
  }

  /// Whether a number may be an id or a telephone number: it has more than `digits` digits, or
  /// more than twice as many together with its neighbours.
  package func hasNumber(longerThan digits: Int) -> Bool {
    tokens.contains { $0.digits > digits }
      || tokens.split { $0.number == nil }.contains { $0.reduce(0) { $0 + $1.digits } > 2 * digits }
  }

  // MARK: Dates

  private static let months: [String: Int] = [
    "JAN JANUARY JANUAR JANVIER ENE ENERO", "FEB FEBRUARY FEBRUAR FEV FEVRIER FEBRERO",
    "MAR MARCH MARZ MAERZ MRZ MARS MARZO", "APR APRIL AVR AVRIL ABR ABRIL", "MAY MAI MAYO",
    "JUN JUNE JUNI JUIN JUNIO", "JUL JULY JULI JUILLET JULIO", "AUG AUGUST AOUT AGO AGOSTO",
    "SEP SEPT SEPTEMBER SEPTEMBRE SEPTIEMBRE", "OCT OKT OCTOBER OKTOBER OCTOBRE OCTUBRE",
    "NOV NOVEMBER NOVEMBRE NOVIEMBRE", "DEC DEZ DIC DECEMBER DEZEMBER DECEMBRE DICIEMBRE",
  ].enumerated().reduce(into: [:]) { all, line in
    for name in line.element.split(separator: " ") { all[String(name)] = line.offset + 1 }
  }
  private static let romanMonths = "I II III IV V VI VII VIII IX X XI XII".split(separator: " ")
  private static let units: Set = ["MM", "CM", "ML", "T", "S", "MS", "SEC"]

  /// Returns the month that a word names, if a number stands beside it.
  func month(at index: Int) -> Int? {
    let sides = [self[index - 1], self[index + 1]].count { $0?.number != nil }
    guard sides > 0, tokens[index].number == nil else { return nil }
    let word = Lexicon.folded(tokens[index].text)
    // "5X5" is a size.
    guard sides == 2, tokens[index].joint != " ", !tokens[index].joint.isEmpty,
      let place = Self.romanMonths.firstIndex(of: word[...])
    else { return Self.months[word] }
    return place + 1
  }

  /// Whether two numbers can be a day and a month, in either order.
  static func isDay(_ one: Int, _ other: Int) -> Bool {
    (1...12).contains(min(one, other)) && max(one, other) <= 31
  }

  /// Whether the text reads as a whole date, or has the name of a month beside a number.
  package var hasDate: Bool {
    tokens.indices.contains { index in
      if month(at: index) != nil { return true }
      let first = tokens[index]
      guard let second = self[index + 1], let third = self[index + 2], let one = first.number,
        let two = second.number, let three = third.number, first.joint == second.joint
      else { return false }
      return [2, 4].contains(first.digits) && Self.isDay(two, three)
        || [2, 4].contains(third.digits) && Self.isDay(one, two)
    }
  }

  /// Whether the text reads as a part of a date or as a time: 2026, 0317, 17.03, 17.3. or 10:15.
  package var hasPartOfDate: Bool {
    tokens.indices.contains { index in
      let first = tokens[index]
      guard let one = first.number else { return false }
      if first.digits == 4 {
        return one < 1000
          ? Self.isDay(one / 100, one % 100) : 19...20 ~= one / 100 && !isBValue(at: index)
      }
      guard let second = self[index + 1], let two = second.number else { return false }
      if first.joint == ":" { return second.digits == 2 }
      if first.joint == ".", second.signs.first == ".", self[index + 2]?.number == nil {
        return Self.isDay(one, two)
      }
      return first.digits == 2 && second.digits == 2 && first.joint != "," && first.joint != "+"
        && (Self.isDay(one, two) || min(one, two) < 10)
    }
  }

  func isBValue(at index: Int) -> Bool {
    tokens[index].number.map { $0 % 100 == 0 } == true && self[index - 1]?.text.lowercased() == "b"
  }

  /// The pairs such as 17.3 or 3/17 that are no part of a word, and have no unit.
  package var barePairs: [(one: Int, other: Int, joint: String)] {
    tokens.indices.compactMap { index in
      let first = tokens[index]
      guard let one = first.number, let second = self[index + 1], let other = second.number,
        [".", "/", "-"].contains(first.joint), self[index - 1]?.signs.isEmpty != true,
        Self.isDay(one, other)
      else { return nil }
      let unit = self[index + 2].map { Lexicon.folded($0.text) } ?? ""
      return Self.units.contains(unit) ? nil : (one, other, first.joint)
    }
  }
}
