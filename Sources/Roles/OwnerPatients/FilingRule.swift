import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Takes objects away from other sites in the commit that puts their study in doubt, or that gives
/// them a patient whose values they lack. It shares them again when that has ended.
///
/// It must follow each rule that raises or ends a doubt.
struct FilingRule: CommitRule {
  /// The most objects that leave in the commit of an upload, which must fit one message. The
  /// others follow at once.
  private static let objectsWithUpload = 128

  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    let changes = draft.changes
    let subjects = Self.refiled(by: changes, in: draft, isUpload: action == .store)
    if !subjects.isEmpty { try await draft.load(subjects.map(\.bytes), .objects) }
    let newlyShared = changes.filter {
      $0.name.kind == .object && $0.facts.collection != draft.before($0.name).facts.collection
        && !$0.facts.collection.isEmpty
    }.compactMap { draft.found.object(of: $0.name) }
    let objects = (subjects.flatMap(draft.found.objects(of:)) + newlyShared).filter {
      !draft[.series($0.lineage.series)].facts.collection.isEmpty
    }
    if objects.isEmpty { return }
    try await loadRows(above: objects, in: draft)
    // A doubt or a move must not come between the gate's answer and the commit.
    for study in Set(newlyShared.map(draft.study(holding:))).prefix(RowLimits.targets) {
      draft.depend(on: .doubts(study))
      draft.depend(on: .study(study))
    }
    draft.withdrawQuestioned(objects, atMost: record == nil ? .max : Self.objectsWithUpload)
  }

  /// Shares what may leave again, and withdraws what another commit has shared meanwhile.
  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    let isUpload = committer.command.action == .store
    let objects = Self.refiled(by: draft.changes, in: draft, isUpload: isUpload)
      .flatMap(draft.found.objects(of:))
    let unsettled = objects.filter { object in
      !draft[.series(object.lineage.series)].facts.collection.isEmpty
        && (draft[object.row].facts.collection.isEmpty || draft.filing(of: object).isQuestioned)
    }
    if unsettled.isEmpty { return }
    try await Sharing.align(Set(unsettled.map(\.lineage.series)).sorted(), by: committer)
  }

  /// Returns the subjects whose stored files the gate may judge otherwise after these changes.
  private static func refiled(by changes: [PlainRow], in draft: Draft, isUpload: Bool) -> [Subject]
  {
    changes.compactMap { row -> Subject? in
      let old = draft.before(row.name)
      if row.name.kind == .study || row.name.kind == .series {
        return old.version > 0 && old.facts.parent != row.facts.parent ? Subject(row.name.id) : nil
      }
      let states = [old, row].map { $0.value(StudyDoubts.self)?.open.isEmpty == false }
      if states[0] != states[1] {
        let study = RowName(.study, states[0] ? old.facts.parent : row.facts.parent)
        let isNew = draft.before(study).version == 0 && !draft[study].facts.parent.isEmpty
        return isNew ? nil : Subject(study.id)
      }
      guard let before = old.value(PatientRecord.self), let after = row.value(PatientRecord.self),
        after.mergedInto.isEmpty
      else { return nil }
      // An ordinary upload only adds to a record, and must not read its patient's other studies.
      let isChanged = !before.aliases(missingIn: after).isEmpty || !isUpload && before != after
      return isChanged ? Subject(row.facts.parent) : nil
    }
  }

  /// Loads the rows that no record has brought along: deleted doubts, and those of new parents.
  private func loadRows(above objects: [FoundObject], in draft: Draft) async throws {
    let studies = Set(objects.map(draft.study(holding:)))
    let patients = studies.compactMap { PatientID(draft[.study($0)].facts.parent) }
    let names: [RowName] = studies.map(RowName.doubts) + patients.map(RowName.patient)
    let missing = names.filter {
      draft.before($0).version == 0 && !draft.typedNames.contains($0.id)
    }
    if !missing.isEmpty { try await draft.load([], .samples, typed: missing.map(\.id)) }
  }
}

extension Draft {
  /// Takes those objects out of their collections that are in doubt, or have another's values.
  fileprivate func withdrawQuestioned(_ objects: [FoundObject], atMost limit: Int = .max) {
    // Writing a damaged row would replace its key.
    let leaving = objects.filter {
      !self[$0.row].facts.collection.isEmpty && !damaged.contains($0.row)
        && filing(of: $0).isQuestioned
    }
    for object in leaving.prefix(limit) { self[object.row].facts.collection = "" }
  }
}

extension Backfill {
  private static let shareMark = SharesExamined.rowType.mark(ofVersion: 1)

  private static var sharesExamined: PlainRow {
    var row = PlainRow(SharesExamined.rowType.name(for: shareMark))
    row.set(SharesExamined(rules: 1), parent: nil)
    return row
  }

  /// The job that takes away from other sites the studies that were moved under format 2.
  static let movedStudies = Backfill(
    name: "moved studies", level: .patient, mark: shareMark, end: sharesExamined,
    fill: { patient, draft in
      draft.withdrawQuestioned(draft.found.objects(of: patient))
      let name = SharesExamined.rowType.name(for: patient.bytes)
      try await draft.load(row: name)
      draft[name].set(SharesExamined(rules: 1), parent: patient, tokens: [shareMark])
    })
}
