import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Compares all that the rows of a table say about their cases with the stored cases
/// (docs/formats/tables.md#rows-that-contradict-themselves).
struct RowCheck {
  let draft: Draft

  /// Fails each change whose case contradicts one of its other names or claims. The case may be
  /// removed or ambiguous, because some commands act on such cases too.
  func refuseContradictions(_ changes: [LabelChange], _ outcomes: inout [TargetOutcome])
    async throws
  {
    let stating = changes.indices.filter {
      !changes[$0].otherNames.isEmpty || !changes[$0].claims.isEmpty
    }
    let cases = try await namedCases(of: stating.map { (changes[$0], outcomes[$0]) })
    let matched = zip(stating, cases).filter { !$0.1.isEmpty }
    let names = matched.flatMap { changes[$0.0].otherNames }
    let resolved = try await subjects(of: names, .samples)
    var found = resolved[...]
    for (index, own) in matched {
      let change = changes[index]
      let stored = facts(of: own)
      // The label `patient` gives a patient to files that state none.
      let isPlacing = !stored.statesPatientID && change.labels[Label.patient] != nil
      var rules: [String] = []
      for name in change.otherNames {
        let others = found.popFirst() ?? []
        if case .patient = name.name, isPlacing { continue }
        let isOwn = own.contains { one in others.contains { covers(one, $0) || covers($0, one) } }
        guard !isOwn, let rule = stored.contradiction(of: name, isStored: !others.isEmpty) else {
          continue
        }
        rules.append(rule)
      }
      rules += change.claims.compactMap { stored.contradiction(of: $0) }
      guard let rule = rules.first else { continue }
      outcomes[index] = TargetOutcome(failure: ItemFailure(RPCError(.unusableLabels, rule)))
    }
  }

  /// Returns what each change names, before its level widens that.
  private func namedCases(of rows: [(LabelChange, TargetOutcome)]) async throws -> [[Subject]] {
    var cases: [[Subject]] = rows.map { row in row.1.ids.compactMap { Subject($0) } }
    var places: [Int] = []
    var targets: [SubjectTarget] = []
    for (place, row) in rows.enumerated() {
      guard var target = row.0.target else { continue }
      let isWidened = target.widenedTo != .unspecified && !cases[place].isEmpty
      guard isWidened || row.1.failure?.error.reason == .severalPatients else { continue }
      target.widenedTo = .unspecified
      places.append(place)
      targets.append(target)
    }
    for (place, named) in zip(places, try await subjects(of: targets, .objects)) {
      cases[place] = named
    }
    return cases
  }

  private func subjects(of targets: [SubjectTarget], _ depth: Draft.Depth) async throws
    -> [[Subject]]
  {
    var all: [[Subject]] = []
    for part in targets.parts(of: RowLimits.targets) {
      let resolutions = try await TargetResolver(draft, patientDepth: depth).resolve(part, depth)
      all += resolutions.map { (try? $0.get()) ?? [] }
    }
    return all
  }

  private func facts(of subjects: [Subject]) -> CaseFacts {
    let objects = subjects.flatMap { draft.found.objects(of: $0) }
    // A corrected study has its former values in removed copies.
    let visible = objects.filter { $0.view?.visibleFiles != 0 }
    var facts = CaseFacts()
    for object in visible.isEmpty ? objects : visible {
      guard let view = object.view else { continue }
      facts.add(
        object.common, label: view.labels()[Label.patient],
        of: view.values(PatientRecord.self).first)
    }
    return facts
  }

  private func covers(_ wider: Subject, _ subject: Subject) -> Bool {
    wider == subject
      || draft.found.objects(of: subject).contains { $0.lineage.subjects.contains(wider) }
  }
}
