import Base
import Cases
import Messages
import RPC
import SiteMessages

/// Sets the labels of many ``LabelAssignment`` values through the owner's daemon, with few calls.
package struct Labeller: Sendable {
  /// One subject of a row.
  struct Step {
    let row: Int
    var target: SubjectTarget
    /// The target to try if the first is not found. Another copy of the instance may be the stored
    /// one, such as the copy from a PACS.
    var fallback: SubjectTarget?
    /// Whether the series gets the labels instead of the file, if the row names all its files.
    var prefersSeries = false
  }

  enum Pass {
    /// Only asks what the targets name.
    case naming
    case preview
    case change
  }

  typealias Call =
    @Sendable (_ changes: [LabelChange], _ isVerbatim: Bool, _ isPreview: Bool)
    async throws -> [TargetOutcome]
  /// Gets the number of subjects that a pass has finished, and that of all.
  typealias Progress = (Int, Int) async throws -> Void

  private let call: Call

  init(call: @escaping Call) { self.call = call }

  package init(_ site: Site) {
    call = { try await site.label($0, verbatim: $1, preview: $2) }
  }

  /// Sets the labels of all rows, and returns a result for each row. Throws if a call fails.
  package func apply(_ rows: [LabelAssignment]) async throws -> [LabelResult] {
    let steps = try await steps(of: rows)
    return LabelResult.all(for: rows, steps, try await send(steps, of: rows, .change))
  }

  /// Sets labels on the stored files with these ids. If all files of a series are among `ids`, the
  /// series gets the labels instead of its files. Returns whether any label has changed.
  package func apply(_ labels: [Label], toFiles ids: [FileID]) async throws -> Bool {
    let rows = [LabelAssignment(target: .path(""), labels: labels)]
    let steps = ids.map {
      Step(row: 0, target: SubjectTarget(name: .id($0.bytes)), prefersSeries: true)
    }
    let outcomes = try await send(joined(steps, of: rows), of: rows, .change)
    if let failure = outcomes.compactMap(\.failure).first { throw failure.error }
    return outcomes.contains(where: \.changed)
  }

  /// Returns a hint for each of the first unmatched names that is stored in a similar spelling.
  package func suggestions(for unmatched: [CaseName]) async throws -> [CaseName: String] {
    let similar = unmatched.prefix(CaseName.explainedCount).flatMap { name in
      name.similar.map { (name: name, other: $0) }
    }
    if similar.isEmpty { return [:] }
    let questions = similar.map { LabelChange(target: SubjectTarget(name: $0.other.name)) }
    var suggestions: [CaseName: String] = [:]
    for (one, outcome) in zip(similar, try await call(questions, false, true))
    where outcome.failure == nil {
      suggestions[one.name] = one.name.suggestion(of: one.other)
    }
    return suggestions
  }

  /// Returns the subjects of all rows that are neither skipped nor from messages.
  func steps(of rows: [LabelAssignment]) async throws -> [Step] {
    let chosen = rows.indices.filter { rows[$0].skipped.isEmpty && rows[$0].message == nil }
    let steps = chosen.flatMap { index -> [Step] in
      let row = rows[index]
      if let name = row.target.name {
        return [Step(row: index, target: SubjectTarget(name: name, widenedTo: row.level))]
      }
      let prefersSeries =
        row.found?.prefersSeries == true && row.level == .unspecified
        && !row.labels.contains(where: \.hasPlace)
      return (row.found?.files ?? []).map { file in
        let copy = SubjectTarget(
          name: .uid(file.instanceUID), widenedTo: row.level,
          patientIDs: [file.patientID].filter { !$0.isEmpty })
        return Step(
          row: index, target: SubjectTarget(name: .fileDigest(file.digest), widenedTo: row.level),
          fallback: file.instanceUID.isEmpty ? nil : copy, prefersSeries: prefersSeries)
      }
    }
    return try await joined(steps, of: rows)
  }

  /// Replaces the files of a row that stand for one patient, study or series by its id.
  private func joined(_ steps: [Step], of rows: [LabelAssignment]) async throws -> [Step] {
    let asked = steps.indices.filter {
      steps[$0].prefersSeries
        || ![.unspecified, .file].contains(steps[$0].target.widenedTo)
          && rows[steps[$0].row].found?.files.count ?? 0 > 1
    }
    let questions = asked.map { index in
      var step = steps[index]
      if step.prefersSeries {
        step.target.widenedTo = .series
        step.fallback?.widenedTo = .series
      }
      return step
    }
    let outcomes = try await send(questions, of: rows, .naming)
    let answers = zip(asked, outcomes).filter { $1.failure == nil && $1.ids.count == 1 }
    var joined: [Step?] = steps
    for ofRow in Dictionary(grouping: answers, by: { steps[$0.0].row }).values {
      for (id, group) in Dictionary(grouping: ofRow, by: { $0.1.ids[0] }) {
        let (first, outcome) = group[0]
        if steps[first].prefersSeries, group.count < outcome.counts?.files ?? .max { continue }
        for (index, _) in group { joined[index] = nil }
        joined[first] = Step(row: steps[first].row, target: SubjectTarget(name: .id(id)))
      }
    }
    return joined.compactMap { $0 }
  }

  func send(
    _ steps: [Step], of rows: [LabelAssignment], _ pass: Pass, progress: Progress = { _, _ in }
  ) async throws -> [TargetOutcome] {
    var outcomes = steps.map { _ in TargetOutcome() }
    var done = 0
    for verbatim in [true, false] {
      let changes = steps.enumerated().filter { rows[$1.row].isVerbatim == verbatim }.map {
        (index: $0, change: Self.change(of: $1, in: rows[$1.row], pass))
      }
      for part in changes.calls(sizeBytes: { $0.change.encodedByteCount }) {
        try Task.checkCancellation()
        let answers = try await call(part.map(\.change), verbatim, pass == .preview)
        for (sent, answer) in zip(part, answers) { outcomes[sent.index] = answer }
        done += part.count
        try await progress(done, steps.count)
      }
    }
    let again = steps.indices.filter { outcomes[$0].isUnmatched }.compactMap { index in
      steps[index].fallback.map { (index: index, step: Step(row: steps[index].row, target: $0)) }
    }
    if again.isEmpty { return outcomes }
    for (sent, answer) in zip(again, try await send(again.map(\.step), of: rows, pass)) {
      outcomes[sent.index] = answer
    }
    return outcomes
  }

  private static func change(of step: Step, in row: LabelAssignment, _ pass: Pass) -> LabelChange {
    guard pass != .naming else { return LabelChange(target: step.target) }
    var change = LabelChange(target: step.target, labels: row.labels)
    guard pass == .preview else { return change }
    change.otherNames = row.otherNames.compactMap(\.name).map { SubjectTarget(name: $0) }
    change.claims = row.claims
    return change
  }
}

extension TargetOutcome {
  var isUnmatched: Bool { failure?.error.reason == .notStored }
}
