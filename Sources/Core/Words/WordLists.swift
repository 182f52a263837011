import Base
import CWords

/// The vocabulary with which the search understands medical reports, for each language: words that
/// deny a finding, such as "no", headings of sections, names of findings, and synonyms
/// (docs/formats/word-lists.md).
public struct WordLists: Sendable {
  /// The error for a file of word lists that breaks the format.
  public struct Malformed: Error, Sendable, CustomStringConvertible {
    public let description: String
  }

  enum Section: UInt64, CaseIterable {
    case language, grammar, spellings, headings, questions, asides, abbreviations, excludes
    case deniesFollowing, deniesPreceding, deniesAtTheEnd, deniesNothing, endsDenial, takesALetter
    case endsClause, beginsStatement, sides, prefixes, supposes, qualifiers, and, or, fillers
    case findings, common, synonyms, includes
    case supposesPreceding, alternatives, recalls, presupposes, slight, normal, endings, shared
    case followsItsNoun, statesNothing, opensThePast, supposesInAWord, with, conclusions
    case inHeadings, codes, answersYes, answersNo, answersNeither, presence, zero, amounts

    /// The name of the section as a file writes it, such as "denies following".
    var title: String {
      "\(self)".map { $0.isUppercase ? " \($0.lowercased())" : "\($0)" }.joined()
    }
    static let byTitle = Dictionary(uniqueKeysWithValues: Section.allCases.map { ($0.title, $0) })
    var bit: UInt64 { 1 << rawValue }
    var hasNames: Bool { [.spellings, .synonyms, .includes].contains(self) }
  }

  enum Grammar: String, CaseIterable {
    case compounds
    case commasEndClauses = "commas end clauses"
  }

  struct Entry {
    let section: Section
    /// The words before the equals sign, if the section has one.
    let name: [String]
    /// The words of the entry. Invariant: not empty.
    let words: [String]
  }

  /// The entries of each language. English is the first.
  private(set) var languages: [(name: String, entries: [Entry])] = []
  /// A SHA-256 over the texts of all word lists, which changes whenever a list changes.
  public private(set) var digest: [UInt8] = []

  /// The letters outside ASCII that the lists of each language have, in lower case.
  private(set) var letters: [String: Set<Unicode.Scalar>] = [:]
  /// The language of a short report that shows no other one, or nil if the site has none.
  private(set) var siteLanguage: String?

  public var languageNames: [String] { languages.map(\.name).filter { $0 != Self.other } }

  /// The name of the list that marks reports in all other languages.
  static let other = "other"
  /// The limit for the number of languages, because each one adds alternatives to each search.
  private static let maximumLanguages = 10
  private static let maximumFileBytes = 4 << 20

  /// The word lists that are part of the program: English, German, French and Spanish.
  public static let builtIn = {
    var lists = WordLists()
    while let text = sfm_word_list(lists.languages.count) {
      do { try lists.add(String(cString: text), named: "a built-in list") } catch {
        preconditionFailure("\(error)")
      }
    }
    return lists
  }()

  /// Returns the built-in word lists, extended by the files at `paths`. Blocks.
  public static func reading(_ paths: [String]) throws -> WordLists {
    try paths.reduce(into: builtIn) { lists, path in
      let bytes = try Runtime.disk.read(path, maximumBytes: maximumFileBytes)
      guard let text = String(validating: bytes, as: UTF8.self) else {
        throw Malformed(description: "\(path) is not in UTF-8")
      }
      try lists.add(text, named: path)
    }
  }

  /// Returns these lists for a site that writes its reports in one of their languages.
  ///
  /// - Parameter language: its English name, or "none".
  public func forSite(writing language: String) throws(Malformed) -> WordLists {
    guard language == "none" || languageNames.contains(language) else {
      throw Malformed(
        description: "the language '\(language)' has no word lists; write none, or one of "
          + languageNames.joined(separator: ", "))
    }
    var lists = self
    lists.siteLanguage = language == "none" ? nil : language
    lists.digest = sha256(digest + language.utf8)
    return lists
  }

  /// Parses the text of a word list, and adds its language or extends a known one.
  ///
  /// - Parameter name: the name of the file, for error messages.
  public mutating func add(_ text: String, named name: String) throws(Malformed) {
    var section: Section?
    var language: Int?
    let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    for (number, whole) in zip(1..., lines) {
      func malformed(_ rule: String) -> Malformed {
        Malformed(description: "\(name), line \(number): \(rule)")
      }
      let line = whole.prefix { $0 != "#" }
      let title = Self.words(line).joined(separator: " ")
      if title.isEmpty { continue }
      if line.contains("[") {
        section = Section.byTitle[title]
        guard section == nil else { continue }
        throw malformed(
          "unknown section; known are \(Section.allCases.map(\.title).joined(separator: ", "))")
      }
      if section == .language {
        if !languages.contains(where: { $0.name == title }) { languages.append((title, [])) }
        language = languages.firstIndex { $0.name == title }
        guard languages.count > Self.maximumLanguages + 1 else { continue }
        throw malformed("at most \(Self.maximumLanguages) languages can have lists")
      }
      guard let section, let language else { throw malformed("a list begins with [language]") }
      if line.utf8.contains(where: { $0 >= 0x80 }) {
        letters[languages[language].name, default: []].formUnion(
          line.lowercased().unicodeScalars.filter { !$0.isASCII })
      }
      let sides = line.split(separator: "=", omittingEmptySubsequences: false)
      guard sides.count == (section.hasNames ? 2 : 1), !Self.words(sides[0]).isEmpty else {
        throw malformed(section.hasNames ? "write NAME = WORDS, WORDS" : "write WORDS, WORDS")
      }
      for words in sides[sides.count - 1].split(separator: ",").map(Self.words) where words != [] {
        guard section != .grammar || Grammar(rawValue: words.joined(separator: " ")) != nil else {
          throw malformed("write \(Grammar.allCases.map(\.rawValue).joined(separator: " or "))")
        }
        languages[language].entries.append(
          Entry(section: section, name: section.hasNames ? Self.words(sides[0]) : [], words: words))
      }
    }
    digest = sha256(digest + text.utf8)
  }

  private static func words(_ text: Substring) -> [String] {
    Word.all(in: String(text)).map(\.text)
  }
}
