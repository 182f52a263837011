import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages

extension Labelling {
  /// Drafts changes, and returns their outcomes. A result that does not find its study or its
  /// patient is tried under its other names.
  func plan(results changes: [LabelChange]) async throws -> [TargetOutcome] {
    let targets = changes.map(\.targets)
    func attempt(_ round: Int, of indices: [Int]) async throws -> [TargetOutcome] {
      try await plan(
        indices.map { index in
          var change = changes[index]
          change.target = targets[index][round]
          return change
        })
    }
    var outcomes = try await attempt(0, of: Array(changes.indices))
    for round in 1..<(targets.map(\.count).max() ?? 1) {
      let open = changes.indices.filter { index in
        let reason = outcomes[index].failure?.error.reason
        return round < targets[index].count && (reason == .notStored || reason == .severalPatients)
      }
      if open.isEmpty { break }
      for (index, outcome) in zip(open, try await attempt(round, of: open))
      where outcome.failure?.error.reason != .notStored {
        outcomes[index] = outcome
      }
    }
    // A delivered result may have a name that the pictures never had. Its resend is no failure.
    for index in changes.indices where changes[index].waits && outcomes[index].failure != nil {
      if draft.hasSeen(changes[index]) { outcomes[index] = TargetOutcome() }
    }
    return outcomes
  }
}

extension LabelChange {
  /// The targets to try, the stated one first.
  fileprivate var targets: [SubjectTarget] {
    let stated = target ?? SubjectTarget()
    guard waits else { return [stated] }
    var people = [stated]
    // A result without a Patient ID fits any id already.
    for alias in laterAliases.reversed() where !stated.patientIDs.isEmpty {
      var later = stated
      later.patientIDs = [alias.id] + stated.patientIDs
      later.described = PatientDescription(
        name: alias.name, birthDate: alias.birthDate, sex: alias.sex,
        issuers: [alias.issuer] + (stated.described?.issuers ?? []))
      people.append(later)
    }
    let names = [stated.name] + (studyUid.isEmpty ? [] : [SubjectTarget.Name.uid(studyUid)])
    return people.flatMap { person in
      names.map { name -> SubjectTarget in
        var target = person
        target.name = name
        // A result belongs to the study, even if its UID is that of a series.
        if case .uid = name, target.widenedTo == .unspecified { target.widenedTo = .study }
        return target
      }
    }
  }
}

extension Draft {
  /// Whether a visible file has the accession number or the study of a result that was planned.
  func hasStudy(of change: LabelChange) -> Bool {
    change.studyNames(naming).contains { found.counts($0).files > 0 }
  }

  /// Whether the study of a result that was planned has had that message before.
  fileprivate func hasSeen(_ change: LabelChange) -> Bool {
    let objects = change.studyNames(naming).flatMap(found.objects(named:))
    let studies = Set(objects.map(\.lineage.study))
    return hasStudy(of: change)
      && studies.contains { labels(of: .study($0)).haveSeen(change.labels) }
  }
}
