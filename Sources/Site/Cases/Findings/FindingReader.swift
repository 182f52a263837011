import Base
import Messages
import Tables
import Words

/// Decides from the reports and the labels of a case which findings it has
/// (docs/design/findings.md#labels-from-reports). Findings are named by their places in
/// ``findings``. Calls compute, and take turns.
package final class FindingReader: Sendable {
  package let findings: [FindingDefinition]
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
    "none", "normal", FindingDefinition.noFinding, "no findings", "keine", "unauffällig",
    "normalbefund", "ohne befund",
  ]
  /// The answers of a label such as `effusion=no`, besides the spellings of yes and no.
  private static let answers: [String: Verdict] = [
    "present": .affirmed, "positive": .affirmed, "absent": .denied, "negative": .denied,
    "none": .denied, "uncertain": .suspected, "unknown": .suspected, "possible": .suspected,
    "suspected": .suspected, "?": .suspected, "-1": .suspected, "-1.0": .suspected,
  ]
  private static let maximumLabelTexts = 10_000

  package init(_ findings: [FindingDefinition], lists: WordLists = .builtIn) {
    self.findings = findings
    let words = WordReader(lists)
    state = Locked(State(words: words, queries: findings.map { words.query($0.words) }))
  }

  /// Returns what the reports of a case say about each of these findings.
  package func verdicts(on numbers: [Int], in reports: [String]) -> [Verdict] {
    statements(on: numbers, in: reports).map(\.verdict)
  }

  /// Returns the clause of the reports that names a finding, or an empty text.
  package func clause(on number: Int, in reports: [String]) -> String {
    statements(on: [number], in: reports)[0].clause
  }

  private func statements(on numbers: [Int], in reports: [String]) -> [Words.Statement] {
    state.withLock { state in
      let reading = state.words.reading(of: reports)
      state.words.forgetTexts()
      return numbers.map { reading.statement(about: state.queries[$0]) }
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
    for label in labels where !label.isReport {
      let namesFindings = Self.labelKeys.contains(label.key)
      let value = label.value.withoutOuterBlanks.lowercased()
      let answer = Self.answers[value] ?? CellWords.isYes(value).map { $0 ? .affirmed : .denied }
      guard namesFindings || answer != nil else { continue }
      let stated = verdicts(ofLabel: namesFindings ? label.value : label.key)
      for (at, number) in numbers.enumerated() {
        let verdict = namesFindings ? stated[number] : stated[number] == .affirmed ? answer : nil
        guard let verdict, let order = [.affirmed, .denied, .suspected].firstIndex(of: verdict),
          case let rank = order + (namesFindings ? 3 : 0), rank < found[at]?.rank ?? .max
        else { continue }
        found[at] = (rank, verdict, label)
      }
    }
    return found.map { $0.map { ($0.verdict, $0.label) } }
  }

  /// Returns what the key or the value of a label says about each finding.
  private func verdicts(ofLabel typed: String) -> [Verdict] {
    if let known = state.withLock({ $0.labelTexts[typed] }) { return known }
    let text = FindingDefinition.name(from: typed)
    let read = verdicts(on: Array(findings.indices), in: [text])
    // A few words may not show their language, so a finding's own name needs no reading.
    let all = zip(findings, read).map { finding, verdict -> Verdict in
      if text == finding.name { return .affirmed }
      return Self.nothing.contains(text) || text == "no \(finding.name)" ? .denied : verdict
    }
    state.withLock { state in
      if state.labelTexts.count >= Self.maximumLabelTexts { state.labelTexts = [:] }
      state.labelTexts[typed] = all
    }
    return all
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
