/// One of the parts between the semicolons of a number format (ECMA-376, part 1, 18.8.31).
struct FormatSection {
  /// A condition such as `[<100]`.
  struct Condition {
    let signs: String
    let bound: Double

    func holds(for number: Double) -> Bool {
      if number == bound { return signs.contains("=") }
      let sign: Character = number < bound ? "<" : ">"
      return signs.contains(sign)
    }
  }

  /// The characters that stand for parts of the value, such as "0.00".
  private(set) var marks = ""
  /// The texts before, between and after the marks. Invariant: there is one more than marks.
  private(set) var literals = [""]
  private(set) var condition: Condition?
  /// The seconds in the unit of an elapsed time, such as `[h]`.
  private(set) var elapsedUnit: Int?
  /// The literals outside quotes and escapes, in lower case. Those of a date are its letters.
  private var bare = ""

  /// Excel takes no longer format.
  private static let maximumLength = 255
  /// The letters of days, months, years and eras, and of hours, minutes and seconds, also in Thai.
  private static let dayLetters = "ydebgวดป"
  private static let clockLetters = "hsชนท"
  private static let units: [Character: Int] = [
    "h": 3600, "ช": 3600, "m": 60, "น": 60, "s": 1, "ท": 1,
  ]

  static func all(in code: String) -> [FormatSection] {
    var rest = code.prefix(maximumLength)
    var sections: [FormatSection] = []
    repeat { sections.append(FormatSection(taking: &rest)) } while !rest.isEmpty
    return sections
  }

  init(_ code: String) {
    var rest = code[...]
    self.init(taking: &rest)
  }

  private init(taking rest: inout Substring) {
    while let mark = rest.popFirst(), mark != ";" {
      let word = "\(mark)\(rest.prefix(7))".lowercased()
      switch mark {
      case "\"", "[":
        let inner = rest.prefix { $0 != (mark == "[" ? "]" : "\"") }
        rest = rest.dropFirst(inner.count + 1)
        if mark == "[" { read(bracket: inner.lowercased()) } else { add(literal: inner) }
      case "\\":
        add(literal: rest.prefix(1))
        rest = rest.dropFirst()
      // These two only align a cell.
      case "_", "*": rest = rest.dropFirst()
      case "0", "#", "?", ".", ",", "%", "@": add(mark: mark)
      case _ where word.hasPrefix("general") || word == "standard":
        rest = rest.dropFirst(word == "standard" ? 7 : 6)
        add(mark: "#")
      case _ where !marks.isEmpty && (word.hasPrefix("e+") || word.hasPrefix("e-")): add(mark: "E")
      // This letter asks for Thai digits.
      case "t" where marks.isEmpty && (word.hasPrefix("t0") || word.hasPrefix("t#")): break
      default:
        bare += mark.lowercased()
        literals[literals.count - 1].append(mark)
      }
    }
  }

  private mutating func add(literal: Substring) { literals[literals.count - 1] += literal }

  private mutating func add(mark: Character) {
    marks.append(mark)
    literals.append("")
  }

  /// Reads a condition or an elapsed time. Colours and locales say nothing about the value.
  private mutating func read(bracket text: String) {
    let signs = text.prefix { "<>=".contains($0) }
    if !signs.isEmpty, let bound = Double(text.dropFirst(signs.count)) {
      condition = Condition(signs: String(signs), bound: bound)
    } else if let letter = text.first, text.allSatisfy({ $0 == letter }) {
      elapsedUnit = elapsedUnit ?? Self.units[letter]
    }
  }

  /// Whether the section shows a date or a time. The only zeros there are fractions of a second.
  var hasTimeLetters: Bool {
    let isClock = bare.contains { Self.clockLetters.contains($0) }
    if marks.contains(where: { "0#?@".contains($0) }) {
      return isClock && marks.first == "."
    }
    return isClock || hasDayLetters
  }

  /// Whether a date or a time shows its day. Without hours and seconds, "m" is a month.
  var hasDayLetters: Bool {
    bare.contains { Self.dayLetters.contains($0) }
      || bare.contains("m") && !bare.contains { Self.clockLetters.contains($0) }
  }

  /// Whether the literals belong to the value, as in `"A"000000`, and are no unit or currency.
  private var isCode: Bool {
    let whole = marks.prefix { $0 != "." }
    let hasZeros = whole.count(where: { $0 == "0" }) > 1
    let isAmount = literals[0].last == " " && marks.contains(".") && !hasZeros
    if literals[0].contains(where: { $0.isLetter || $0.isNumber }) { return !isAmount }
    // Blanks in a format such as `# ##0` only group thousands.
    let inner = literals.dropFirst().dropLast().joined()
    if inner.contains(where: { !$0.isWhitespace || !whole.contains("#") }) { return true }
    let suffix = literals[literals.count - 1]
    let isUnit = suffix.contains { $0.isLowercase || " °".contains($0) } && suffix.first != "-"
    return suffix.contains { $0.isLetter || $0.isNumber } && (hasZeros || !isUnit)
  }

  /// Returns a number that is not negative in this format. Digits that the format hides stay.
  func filled(with number: String) -> String {
    let parts = number.split(separator: ".").map(String.init) + [""]
    let places = Array(marks.prefix { $0 != "." })
    let texts = isCode ? literals : literals.map { _ in "" }
    var digits = parts[0][...]
    var text = ""
    // The digits fill their places from the right, and the first place takes all that are left.
    for (index, place) in places.enumerated().reversed() {
      let own = index == 0 ? digits : digits.suffix(1)
      digits = digits.dropLast(own.count)
      let shown = own.isEmpty && place == "0" ? "0" : String(own)
      text = texts[index] + shown + text
    }
    let zeros = marks.dropFirst(places.count).count(where: { $0 == "0" })
    let fraction = parts[1] + String(repeating: "0", count: max(0, zeros - parts[1].count))
    return text + (fraction.isEmpty ? "" : ".\(fraction)") + texts[places.count...].joined()
  }
}
