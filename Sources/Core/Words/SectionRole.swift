/// What a section of a report is for (docs/formats/word-lists.md#sections).
public enum SectionRole: String, Sendable, CaseIterable {
  /// What was known or asked before the examination.
  case history
  /// How the examination was done, what it was compared with, and what should follow it.
  case technique
  case findings
  case impression

  /// The sections of the word lists that have the headings of each role.
  static let bySection: [WordLists.Section: SectionRole] = [
    .questions: .history, .asides: .technique, .headings: .findings, .conclusions: .impression,
  ]

  /// The headings of all built-in languages, and without a role the words that may accompany them.
  private static let phrases: [[String]: SectionRole?] = {
    let entries = WordLists.builtIn.languages.flatMap(\.entries)
    var phrases: [[String]: SectionRole?] = [:]
    for entry in entries where [.fillers, .and, .inHeadings].contains(entry.section) {
      phrases.updateValue(nil, forKey: entry.words)
    }
    for entry in entries {
      if let role = bySection[entry.section] { phrases[entry.words] = role }
    }
    return phrases
  }()

  /// The most words of a heading.
  static let headingWords = 8

  /// Returns the role of a heading or of an observation's name in any built-in language, such as
  /// "Reason for study" or "Beurteilung". Returns nil for other names, such as "Pneumothorax".
  public init?(heading: String) { self.init(Word.all(in: heading)[...]) }

  init?(_ heading: ArraySlice<Word>) {
    let words = heading.filter { !$0.hasDigit }.map(\.text)
    guard words.count <= Self.headingWords else { return nil }
    var roles: [SectionRole] = []
    var rest = words[...]
    while !rest.isEmpty {
      let lengths = (1...rest.count).reversed()
      guard let length = lengths.first(where: { Self.phrases[Array(rest.prefix($0))] != nil })
      else { return nil }
      if case let role?? = Self.phrases[Array(rest.prefix(length))] { roles.append(role) }
      rest = rest.dropFirst(length)
    }
    // "History and findings" has findings, which must not be lost.
    let order: [SectionRole] = [.impression, .findings, .history, .technique]
    guard let role = order.first(where: roles.contains) else { return nil }
    self = role
  }

  /// Whether the section can affirm or deny a finding.
  public var statesFindings: Bool { self == .findings || self == .impression }
}
