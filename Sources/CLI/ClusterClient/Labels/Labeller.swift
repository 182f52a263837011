import Base
import Cases
import Enrollment
import Messages
import RPC
import SiteClient
import Terminal

/// The outcome of setting the labels of one ``LabelAssignment``: the ids of the patients, studies,
/// series or files that it has matched and changed, or the reason why it has failed.
package struct LabelResult: Sendable {
  /// The ids of the patients, studies, series or files that the ``LabelAssignment`` has matched.
  package var ids: [Subject] = []
  /// The ids of the patients, studies, series or files on which the labels are stored. They can
  /// differ from ``ids``: for example, the labels for a PNG file are stored on its series.
  package var holderIDs: [Subject] = []
  /// The ids of the patients, studies, series or files whose labels have changed. They are a subset
  /// of ``holderIDs``.
  package var changedIDs: [Subject] = []
  /// The number of files to which the labels of the ``LabelAssignment`` apply.
  package var files: UInt64 = 0
  /// A message from the owner's daemon that says which labels now differ from the requested ones,
  /// and why. It is empty if there is nothing to say.
  package var remark = ""
  package var failure: CommandFailure?
}

/// Sets the labels of many ``LabelAssignment`` values through the owner's daemon, with few calls.
package struct Labeller: Sendable {
  /// One subject of a row.
  private struct Step {
    let row: Int
    var target: SubjectTarget
    /// The target to try if the first is not found. Another copy of the instance may be the stored
    /// one, such as the copy from a PACS.
    var fallback: SubjectTarget?
    /// Whether the series gets the labels instead of the file, if the row names all its files.
    var prefersSeries = false
  }

  private let call: @Sendable (LabelRequest) async throws -> [TargetOutcome]

  init(call: @escaping @Sendable (LabelRequest) async throws -> [TargetOutcome]) {
    self.call = call
  }

  package init(_ site: Site) {
    call = { try await site.label($0.changes, verbatim: $0.verbatim) }
  }

  /// Sets the labels of all rows, and returns a result for each row. Throws if a call fails, and
  /// throws before any change if two rows contradict each other.
  package func apply(_ rows: [LabelAssignment]) async throws -> [LabelResult] {
    var results = rows.map { _ in LabelResult() }
    var steps: [Step] = []
    for (index, row) in rows.enumerated() where row.skipped.isEmpty {
      try Task.checkCancellation()
      do { steps += try Self.steps(of: row, at: index) } catch {
        results[index].failure = CommandFailure(error, during: row.place)
      }
    }
    steps = try await resolved(steps, of: rows)
    try Self.refuseContradictions(steps, of: rows)
    for (step, outcome) in zip(steps, try await send(steps, of: rows)) {
      results[step.row].add(outcome, of: rows[step.row])
    }
    for (index, row) in rows.enumerated() where row.skipped.isEmpty && results[index].ids.isEmpty {
      results[index].failure = results[index].failure ?? row.unmatched
    }
    return results
  }

  /// Sets labels on the stored files with these ids. If all files of a series are among `ids`, the
  /// series gets the labels instead of its files. Returns whether any label has changed.
  package func apply(_ labels: [Label], toFiles ids: [FileID]) async throws -> Bool {
    let rows = [LabelAssignment(target: .path(""), labels: labels)]
    let steps = ids.map {
      Step(row: 0, target: SubjectTarget(name: .id($0.bytes)), prefersSeries: true)
    }
    let outcomes = try await send(resolved(steps, of: rows), of: rows)
    if let failure = outcomes.compactMap(\.failure).first { throw failure.error }
    return outcomes.contains(where: \.changed)
  }

  private static func steps(of row: LabelAssignment, at index: Int) throws -> [Step] {
    guard case .path(let path) = row.target else {
      let target = SubjectTarget(
        name: row.target.name, widenedTo: row.level, patientIDs: row.patientIDs,
        described: row.described)
      return [Step(row: index, target: target)]
    }
    guard Runtime.disk.exists(path) else { return [] }
    var collector = FileCollector(recursive: true)
    collector.add(path)
    if let failure = collector.failures.first { throw failure }
    let prefersSeries =
      Runtime.disk.isDirectory(path) && row.level == .unspecified
      && !row.labels.contains(where: \.hasPlace)
    var steps: [Step] = []
    var seen: Set<[UInt8]> = []
    for item in collector.items {
      let verdict = try item.verdict()
      guard verdict != .unpack else {
        throw CommandFailure(
          .badInput, "\(row.place): \(printable(item.path)) is an archive or is compressed",
          advice: "name its files by ids or UIDs, or upload it again with --label")
      }
      guard verdict == .store else { continue }
      let digest = try item.verifiedDigest()
      var step = Step(
        row: index, target: SubjectTarget(name: .fileDigest(digest), widenedTo: row.level),
        prefersSeries: prefersSeries)
      var instance = digest
      if let copy = QuerySource.summary(ofFile: item.path), !copy.instanceUID.isEmpty {
        instance = Array("\(copy.seriesUID) \(copy.instanceUID)".utf8)
        step.fallback = SubjectTarget(
          name: .uid(copy.instanceUID), widenedTo: row.level,
          patientIDs: [copy.patient.id].filter { !$0.isEmpty })
      }
      if seen.insert(instance).inserted { steps.append(step) }
    }
    return steps
  }

  /// Replaces each name that stands for a patient, study or series by the id of that subject. If
  /// the steps have names of different kinds, replaces all, because two may mean the same subject.
  private func resolved(_ steps: [Step], of rows: [LabelAssignment]) async throws -> [Step] {
    let kinds = steps.map { step -> String in
      switch step.target.name {
      case .uid: "uid"
      case .accession: "accession"
      case .fileDigest: "digest"
      default: "id"
      }
    }
    let isMixed = Set(kinds).count > 1
    let asked = steps.indices.filter {
      isMixed || steps[$0].prefersSeries
        || ![.unspecified, .file].contains(steps[$0].target.widenedTo)
    }
    let questions = asked.map { index in
      var step = steps[index]
      if step.prefersSeries {
        step.target.widenedTo = .series
        step.fallback?.widenedTo = .series
      }
      return step
    }
    // A change without labels only names its subject.
    let outcomes = try await send(
      questions, of: rows.map { LabelAssignment(target: $0.target, labels: []) })
    let answers = zip(asked, outcomes).filter { $1.failure == nil && $1.ids.count == 1 }
    var resolved: [Step?] = steps
    for ofRow in Dictionary(grouping: answers, by: { steps[$0.0].row }).values {
      for (id, group) in Dictionary(grouping: ofRow, by: { $0.1.ids[0] }) {
        let (first, outcome) = group[0]
        if steps[first].prefersSeries, group.count < outcome.counts?.files ?? .max { continue }
        for (index, _) in group { resolved[index] = nil }
        resolved[first] = Step(row: steps[first].row, target: SubjectTarget(name: .id(id)))
      }
    }
    return resolved.compactMap { $0 }
  }

  /// Throws if two rows with different targets give one subject different values of a key. The
  /// later row would silently replace the earlier one.
  private static func refuseContradictions(_ steps: [Step], of rows: [LabelAssignment]) throws {
    var earlier: [[String]: Int] = [:]
    for step in steps {
      var level = SubjectLevel.file
      if case .id(let id) = step.target.name, let subject = Subject(id) { level = subject.level }
      let name = step.target.encoded().hex
      let row = rows[step.row]
      let origin = [Label.date, Label.source].map { row.labels[$0] ?? "" }
      for key in Set(row.labels.map(\.key)).sorted() {
        guard
          let other = earlier.updateValue(step.row, forKey: [name, key] + origin).map({ rows[$0] }
          ),
          other.target != row.target,
          Set(other.labels.values(of: key)) != Set(row.labels.values(of: key))
        else { continue }
        throw CommandFailure(
          .badInput,
          "\(row.origin): \(other.origin) gives the same \(level.name) "
            + "another value of '\(key)'",
          advice: "nothing was changed; correct one, or name the same target in both for two values"
        )
      }
    }
  }

  private func send(_ steps: [Step], of rows: [LabelAssignment]) async throws -> [TargetOutcome] {
    var outcomes = steps.map { _ in TargetOutcome() }
    for verbatim in [true, false] {
      let changes = steps.enumerated().filter { rows[$1.row].isVerbatim == verbatim }.map {
        (index: $0, change: LabelChange(target: $1.target, labels: rows[$1.row].labels))
      }
      for part in changes.calls(sizeBytes: { $0.change.encodedByteCount }) {
        let answers = try await call(LabelRequest(changes: part.map(\.change), verbatim: verbatim))
        for (sent, answer) in zip(part, answers) { outcomes[sent.index] = answer }
      }
    }
    let again = steps.indices.filter { outcomes[$0].isUnmatched }.compactMap { index in
      steps[index].fallback.map { (index: index, step: Step(row: steps[index].row, target: $0)) }
    }
    if again.isEmpty { return outcomes }
    for (sent, answer) in zip(again, try await send(again.map(\.step), of: rows)) {
      outcomes[sent.index] = answer
    }
    return outcomes
  }
}

extension TargetOutcome {
  fileprivate var isUnmatched: Bool { failure?.error.reason == .notStored }
}

extension LabelResult {
  fileprivate mutating func add(_ outcome: TargetOutcome, of row: LabelAssignment) {
    if outcome.isUnmatched { return }
    if let error = outcome.failure?.error {
      failure = failure ?? CommandFailure(error, during: row.place)
      return
    }
    let holders = outcome.holderIDs.compactMap { Subject($0) }
    ids += outcome.ids.compactMap { Subject($0) }
    holderIDs += holders
    if outcome.changed { changedIDs += holders }
    files = files.addingClamped(outcome.counts?.files ?? 0)
    if remark.isEmpty { remark = outcome.remark }
  }
}
