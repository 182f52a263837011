import Base
import Messages
import SiteMessages
import Tables
import Words

/// Decides from the reports and the labels of a case which findings it has
/// (docs/design/search.md#learning-from-reports). Findings are named by their places in
/// ``findings``. Calls compute, and take turns.
package final class FindingReader: Sendable {
  package let findings: [FindingDefinition]
  /// For each finding, the beginnings of the words that void a clause.
  private let exceptions: [[String]]
  private let state: Locked<State>

  private struct State {
    let words: WordReader
    let queries: [WordQuery]
    /// The verdict on each finding, for the texts of labels.
    var labelTexts: [String: [Verdict]] = [:]
  }

  /// The keys of the labels whose value names findings.
  package static let labelKeys = ["finding", "findings", Label.diagnosis, Label.words]
  /// The values of such a label that deny all findings.
  private static let nothing: Set = [
    "none", "normal", "no finding", "no findings", "keine", "unauffällig",
    "normalbefund", "ohne befund",
  ]
  /// The answers of a label such as `effusion=no`, besides the spellings of yes and no.
  private static let answers: [String: Verdict] = [
    "present": .affirmed, "positive": .affirmed, "absent": .denied, "negative": .denied,
    "none": .denied, "uncertain": .suspected, "unknown": .suspected, "possible": .suspected,
    "suspected": .suspected, "?": .suspected, "-1": .suspected, "-1.0": .suspected,
  ]
  private static let maximumLabelTexts = 10_000
  /// The words that begin a later part of a report, and those that deny the value of a label.
  private static let amendments = ["addendum", "correction", "nachtrag", "korrektur"]
  private static let denials = ["no", "kein", "keine"]

  package init(_ findings: [FindingDefinition], lists: WordLists = .builtIn) {
    self.findings = findings
    exceptions = findings.map(StarterList.exceptions) + [[]]
    let words = WordReader(lists)
    state = Locked(
      State(words: words, queries: (findings + StarterList.signs).map { words.query($0.words) }))
  }

  /// The number that stands for anything abnormal. Its verdict is `denied` for a report that names
  /// nothing of that kind, and calls something normal.
  package var anything: Int { findings.count }

  /// Returns what the reports of a case say about each of these findings.
  ///
  /// - Parameter reports: the texts in the order of their dates.
  package func verdicts(on numbers: [Int], in reports: [any ReadableReport]) -> [Verdict] {
    statements(on: numbers, in: reports).map(\.verdict)
  }

  /// Returns the clause of the reports that names a finding, or an empty text.
  package func clause(on number: Int, in reports: [any ReadableReport]) -> String {
    statements(on: [number], in: reports)[0].clause
  }

  private func statements(on numbers: [Int], in reports: [any ReadableReport]) -> [Words.Statement]
  {
    let later = reports.map(\.sectioned).flatMap(Self.parts).dropFirst()
    return state.withLock { state in
      defer { state.words.forgetTexts() }
      let reading = state.words.reading(of: reports)
      let amendments = later.map { state.words.reading(of: [$0]) }
      return numbers.map { number in
        let query = state.queries[number]
        let statement = reading.statement(about: query)
        if number == anything, statement.verdict == .unmentioned {
          let isNormal = reading.statement(about: state.queries[number + 1]).verdict == .affirmed
          return Words.Statement(verdict: isNormal ? .denied : .unknown, clause: "")
        }
        guard statement.verdict == .affirmed else { return statement }
        let last = amendments.map { $0.statement(about: query).verdict }
          .last { [.affirmed, .suspected, .denied].contains($0) }
        let isVoid = statement.clause.lowercased().split { !$0.isLetter }.contains { word in
          exceptions[number].contains { word.hasPrefix($0) }
        }
        // An amendment may deny only one side, so it does not make the finding absent.
        return isVoid || last ?? .affirmed != .affirmed
          ? Words.Statement(verdict: .unknown, clause: "") : statement
      }
    }
  }

  /// Divides a report before each heading of an amendment.
  private static func parts(of report: SectionedReport) -> [SectionedReport] {
    let bytes = Array(report.text.utf8)
    let starts = bytes.split { !(0x61...0x7A).contains($0 | 0x20) }.filter { word in
      word.count >= 8 && amendments.contains(String(decoding: word, as: UTF8.self).lowercased())
    }.map(\.startIndex)
    return zip([0] + starts, starts + [bytes.count]).map { start, end in
      SectionedReport(
        String(decoding: bytes[start..<end], as: UTF8.self),
        sections: report.sections.filter { (start..<end).contains($0.start) }
          .map { .init(role: $0.role, start: $0.start - start) },
        language: report.language, isPartial: report.isPartial && end == bytes.count)
    }
  }

  /// Returns for each of these findings the label that overrules the reports, or nil.
  ///
  /// A label such as `effusion=no` comes before one such as `finding=effusion`. Among equals, one
  /// that affirms wins, because another slice of the series may well lack the finding.
  package func labels(on numbers: [Int], among labels: [Label])
    -> [(verdict: Verdict, label: Label)?]
  {
    var found = [(rank: Int, verdict: Verdict, label: Label)?](repeating: nil, count: numbers.count)
    for label in labels {
      guard let stated = verdicts(of: label) else { continue }
      for (at, number) in numbers.enumerated() {
        guard let order = [.affirmed, .denied, .suspected].firstIndex(of: stated[number]),
          case let rank = order + (Self.labelKeys.contains(label.key) ? 3 : 0),
          rank < found[at]?.rank ?? .max
        else { continue }
        found[at] = (rank, stated[number], label)
      }
    }
    return found.map { $0.map { ($0.verdict, $0.label) } }
  }

  /// Returns what a label says about each finding, or nil if it is about something else.
  private func verdicts(of label: Label) -> [Verdict]? {
    let value = label.value.withoutOuterBlanks
    guard Self.labelKeys.contains(label.key) else {
      let word = value.lowercased()
      guard !label.isReport, !CellWords.isMissing(value),
        let answer = Self.answers[word] ?? CellWords.isYes(word).map({ $0 ? .affirmed : .denied })
      else { return nil }
      return verdicts(about: label.key, answer)
    }
    // A patient's diagnosis says little about each of that patient's pictures.
    if label.level == .patient, label.key.hasPrefix(Label.diagnosis) { return nil }
    let text = FindingDefinition.name(from: value)
    if Self.nothing.contains(text) { return findings.map { _ in .denied } }
    let words = text.split(separator: " ", maxSplits: 1).map(String.init)
    return words.count == 2 && Self.denials.contains(words[0])
      ? verdicts(about: words[1], .denied) : verdicts(about: text, .affirmed)
  }

  /// Returns what an answer about a subject says about each finding.
  ///
  /// A subject affirms each finding whose words it has. It denies only one that it wholly covers:
  /// "no pneumonia" leaves room for another opacity.
  private func verdicts(about typed: String, _ answer: Verdict) -> [Verdict] {
    let key = "\(answer) \(typed)"
    if let known = state.withLock({ $0.labelTexts[key] }) { return known }
    let subject = FindingDefinition.name(from: typed)
    let read = verdicts(on: Array(findings.indices), in: [subject])
    return state.withLock { state in
      let all = zip(findings, read).map { finding, verdict -> Verdict in
        // A few words may not show their language, so a finding's own name needs no reading.
        if subject == finding.name { return answer }
        guard verdict == .affirmed else { return .unknown }
        if answer == .affirmed { return answer }
        let covers =
          !finding.name.contains(" or ")
          && state.words.reading(of: [finding.name]).statement(about: state.words.query(subject))
            .verdict == .affirmed
        return covers ? answer : .unknown
      }
      if state.labelTexts.count >= Self.maximumLabelTexts { state.labelTexts = [:] }
      state.labelTexts[key] = all
      return all
    }
  }
}

extension Verdict {
  /// The verdict as a label for a head: nil for a suspicion, and if nothing is known.
  package var isPresent: Bool? {
    switch self {
    case .affirmed: true
    case .denied, .unmentioned: false
    case .suspected, .unknown: nil
    }
  }
}
