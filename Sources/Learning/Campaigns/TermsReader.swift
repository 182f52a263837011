import Base
import Glibc

/// The reason why a campaign's terms are invalid. The terms are the JSON file that says what the
/// sites train together, and under which rules.
public struct TermsError: Error, Sendable, Equatable, CustomStringConvertible {
  /// The path of the invalid key in the JSON file that defines a campaign, such as
  /// `stages[1].rounds`. Empty if the error concerns the whole file.
  public let key: String
  public let reason: String

  public init(key: String, reason: String) {
    self.key = key
    self.reason = reason
  }

  public var description: String { "invalid terms: \(key.isEmpty ? "the file" : key) \(reason)" }
}

/// Takes the keys of one object of the terms. The keys that remain are unknown.
struct TermsReader {
  private var rest: JSONObject
  private let prefix: String

  init(document bytes: [UInt8]) throws(TermsError) {
    guard bytes.count <= CampaignTerms.maximumBytes else {
      throw TermsError(key: "", reason: "has more than \(CampaignTerms.maximumBytes) bytes")
    }
    let value: JSONValue
    do { value = try JSONValue(parsing: bytes) } catch {
      let reason = JSONValue.string(String(error.description.prefix(200))).text
      throw TermsError(key: "", reason: "is not JSON: \(reason)")
    }
    try self.init(TermsField(path: "", value: value))
  }

  init(_ field: TermsField) throws(TermsError) {
    guard case .object(let object) = field.value, object.members.count <= 64 else {
      throw field.mustBe("an object with at most 64 keys")
    }
    if let key = object.keys.first(where: { !$0.isWord(joinedBy: "_") }) {
      let shown = JSONValue.string(String(key.prefix(64))).text
      throw field.error("has the key \(shown); keys consist of a-z, 0-9 and _")
    }
    rest = object
    prefix = field.path.isEmpty ? "" : field.path + "."
  }

  mutating func optional(_ key: String) -> TermsField? {
    defer { rest[key] = nil }
    return rest[key].map { TermsField(path: prefix + key, value: $0) }
  }

  mutating func required(_ key: String) throws(TermsError) -> TermsField {
    guard let field = optional(key) else {
      throw TermsError(key: prefix + key, reason: "is missing")
    }
    return field
  }

  func finish() throws(TermsError) {
    if let key = rest.keys.first { throw TermsError(key: prefix + key, reason: "is unknown") }
  }

  func remainingAsTexts() throws(TermsError) -> [String: String] {
    var texts: [String: String] = [:]
    for member in rest.members {
      let field = TermsField(path: prefix + member.key, value: member.value)
      switch member.value {
      case .bool, .integer, .number: texts[member.key] = member.value.text
      case .string: texts[member.key] = try field.name()
      default: throw field.mustBe("a number, a word, true or false")
      }
    }
    return texts
  }
}

/// A value of the terms, with its path for errors.
struct TermsField {
  let path: String
  let value: JSONValue

  func error(_ reason: String) -> TermsError { TermsError(key: path, reason: reason) }

  func mustBe(_ what: String) -> TermsError { error("must be \(what)") }

  func bool() throws(TermsError) -> Bool {
    guard case .bool(let flag) = value else { throw mustBe("true or false") }
    return flag
  }

  func integer(_ range: ClosedRange<Int>) throws(TermsError) -> Int {
    guard case .integer(let number) = value, range.contains(Int(number)) else {
      throw mustBe((range.count > 1 ? "a whole number from " : "") + Self.text(of: range))
    }
    return Int(number)
  }

  func number(_ range: ClosedRange<Double>) throws(TermsError) -> Double {
    switch value {
    case .integer(let number) where range.contains(Double(number)): return Double(number)
    case .number(let number) where range.contains(number): return number
    default: throw mustBe("a number from \(range.lowerBound) to \(range.upperBound)")
    }
  }

  /// Returns the value as a text. Refuses characters that hide or reorder others, because people
  /// consent to what they see.
  func text(maximumBytes: Int) throws(TermsError) -> String {
    let hidden: [Unicode.GeneralCategory] = [
      .control, .format, .lineSeparator, .paragraphSeparator,
    ]
    guard case .string(let text) = value, (1...maximumBytes).contains(text.utf8.count),
      !text.unicodeScalars.contains(where: { hidden.contains($0.properties.generalCategory) })
    else { throw mustBe("a text of 1 to \(maximumBytes) bytes without control characters") }
    return text
  }

  func name() throws(TermsError) -> String {
    guard case .string(let text) = value, text.isWord(joinedBy: "-") else {
      throw mustBe("1 to 63 of a-z, 0-9 and -, and not start with -")
    }
    return text
  }

  func word(of words: [String]) throws(TermsError) -> String {
    guard case .string(let word) = value, words.contains(word) else {
      throw mustBe(words.joined(separator: " or "))
    }
    return word
  }

  func day() throws(TermsError) -> (text: String, endMilliseconds: UInt64) {
    let invalid = mustBe("a day such as 2030-12-31")
    guard case .string(let text) = value, text.isWord(joinedBy: "-") else { throw invalid }
    let parts = text.split(separator: "-", omittingEmptySubsequences: false)
    let numbers = parts.compactMap { Int32($0) }
    guard parts.map(\.count) == [4, 2, 2], numbers.count == 3 else { throw invalid }
    var time = tm()
    time.tm_year = numbers[0] - 1900
    time.tm_mon = numbers[1] - 1
    time.tm_mday = numbers[2]
    let seconds = timegm(&time)
    // `timegm` moves a day that does not exist into another month.
    guard seconds >= 0, time.tm_mon == numbers[1] - 1 else { throw invalid }
    return (text, UInt64(seconds + 86400) * 1000)
  }

  func list(_ counts: ClosedRange<Int>) throws(TermsError) -> [TermsField] {
    guard case .array(let values) = value, counts.contains(values.count) else {
      throw mustBe("a list of \(Self.text(of: counts)) entries")
    }
    return values.enumerated().map { TermsField(path: "\(path)[\($0)]", value: $1) }
  }

  func checkDistinct<Entry: Hashable>(_ entries: [Entry]) throws(TermsError) {
    var seen: Set<Entry> = []
    if let entry = entries.first(where: { !seen.insert($0).inserted }) {
      throw error("has '\(entry)' twice")
    }
  }

  private static func text(of range: ClosedRange<Int>) -> String {
    "\(range.lowerBound)" + (range.count > 1 ? " to \(range.upperBound)" : "")
  }
}

extension String {
  fileprivate func isWord(joinedBy joiner: Unicode.Scalar) -> Bool {
    (1...63).contains(utf8.count) && unicodeScalars.first != joiner
      && unicodeScalars.allSatisfy {
        ("a"..."z").contains($0) || ("0"..."9").contains($0) || $0 == joiner
      }
  }
}
