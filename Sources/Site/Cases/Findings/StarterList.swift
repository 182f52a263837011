import Base
import CFindings
import Messages
import RPC
import SiteMessages
import Words

/// The built-in findings of one kind of picture. Sources/Site/CFindings/starter.txt has the data.
package struct StarterList: Sendable {
  package let kind: PictureKind
  package private(set) var findings: [FindingDefinition] = []

  /// The beginnings of the words that void a clause, by the finding's name. Those under the empty
  /// name hold for all findings.
  private var exceptions: [String: [String]] = [:]

  package var name: String { kind.title }

  package static let all = Array(sections.dropLast())
  /// The searches for anything abnormal, and for something that is called normal.
  static let signs = sections[sections.count - 1].findings

  private static let sections: [StarterList] = {
    var lists: [StarterList] = []
    for line in String(cString: sfm_starter_findings()).split(separator: "\n")
    where !line.hasPrefix("#") {
      if line.hasPrefix("[") {
        let words = line.dropFirst().dropLast().split(separator: " ").map(String.init)
        lists.append(StarterList(kind: PictureKind(modality: words[1], region: words[0])))
      } else {
        lists[lists.count - 1].add(line)
      }
    }
    return lists
  }()

  private init(kind: PictureKind) { self.kind = kind }

  /// Adds a line with the name of a finding, with the searches of one language, or with exceptions.
  private mutating func add(_ line: Substring) {
    guard line.hasPrefix(" ") else {
      return findings.append(FindingDefinition(name: String(line), source: name))
    }
    let entries = line.drop { $0 != ":" }.dropFirst().split(separator: ",")
      .map { String($0).withoutOuterBlanks }
    if line.hasPrefix("  not:") {
      exceptions[findings.last?.name ?? "", default: []] += entries
    } else if var last = findings.popLast() {
      last.words = ((last.isOff ? [] : [last.words]) + entries).joined(separator: " or ")
      findings.append(last)
    }
  }

  /// Returns the beginnings of the words that void a clause about a finding. A saved finding has
  /// none.
  static func exceptions(of finding: FindingDefinition) -> [String] {
    let own = all.first { $0.name == finding.source }?.exceptions
    return ["", finding.name].flatMap { own?[$0] ?? [] }
  }
}

extension FindingDefinition {
  /// The name of the head of findings, which a query can ask for.
  package static let head = "findings"
  /// The group of the cases whose reports affirm and suspect none of the findings.
  package static let noFinding = "no listed finding"

  package static let maximumNameBytes = 60
  package static let maximumWordsBytes = 400

  package var isOff: Bool { words.isEmpty }

  /// Returns a typed name in the form in which it is stored: in lower case, with single spaces.
  package static func name(from typed: String) -> String {
    typed.lowercased().split { $0.isWhitespace || $0 == "_" }.joined(separator: " ")
  }

  /// Throws unless a person can save the finding.
  package func check(with reader: WordReader) throws(RPCError) {
    func require(_ holds: Bool, _ rule: String) throws(RPCError) {
      guard holds else { throw RPCError(.invalidArgument, rule) }
    }
    try require(
      name.utf8.count <= Self.maximumNameBytes && name.contains { $0.isLetter }
        && !name.unicodeScalars.contains {
          [.control, .format].contains($0.properties.generalCategory)
        },
      "the name of a finding is one line with a letter, and has at most "
        + "\(Self.maximumNameBytes) bytes")
    try require(name != Self.noFinding, "'\(name)' is the name of the cases without a finding")
    try require(
      words.utf8.count <= Self.maximumWordsBytes,
      "the words of a finding may have \(Self.maximumWordsBytes) bytes")
    // A filter has the same limit.
    try require((1...64).contains(Word.all(in: words).count), "a finding needs 1 to 64 words")
    let query = reader.query(words)
    // A query with exclusions also requires that the reports were understood.
    try require(
      query.required.count > (query.excluded.isEmpty ? 0 : 1),
      "the words only exclude; name what a report must affirm")
  }
}
