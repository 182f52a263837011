import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Lets no undo give one person's statement to another, or lose one that waits.
struct UndoneStatementRule: CommitRule {
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    guard action == .undo else { return }
    try await MisplacedStatements(draft: draft).reviewUndo()
  }
}

/// Finds the statements that a study has although they were made about a former patient.
struct MisplacedStatements {
  private typealias Holder = StatementLedger.Holder

  let draft: Draft
  private var ledger: StatementLedger { StatementLedger(draft: draft) }
  private var register: PatientRegister { PatientRegister(draft) }

  // MARK: Undo

  /// Follows an undo, which takes rows back one by one and leaves those that were changed again.
  func reviewUndo() async throws {
    let changes = draft.changes
    var anchors: Set<Subject> = []
    for row in changes where KeptStatements.isType(of: row) {
      let before = draft.before(row.name)
      anchors.formUnion([before, row].compactMap { Subject($0.facts.parent) })
      guard let kept = KeptRow(row) ?? KeptRow(before), kept.value.isApart else { continue }
      try await review(kept, isDeleted: row.facts.deleted)
    }
    var gaining: [StudyID: [Holder]] = [:]
    for row in changes where row.name.kind == .labels && !gained(by: row.name).isEmpty {
      guard case .study(let study) = row.anchor(study: { draft[.series($0)].facts.parent }),
        let holder = row.holder
      else { continue }
      gaining[study, default: []].append(holder)
    }
    for (study, holders) in gaining where draft[.study(study)].version > 1 {
      if try await reviewGains(of: holders, in: study) { anchors.insert(.study(study)) }
    }
    if anchors.isEmpty { return }
    try await ledger.settle(anchors)
    // The core's rule has run before these changes.
    let labels = draft.changes.filter { $0.name.kind == .labels }
    try await DiagnosisSharing(draft: draft).settle(labels.map(\.name))
  }

  /// Makes sure that kept statements are either labels of their own patient's study, or in their
  /// row and no labels.
  private func review(_ row: KeptRow, isDeleted: Bool) async throws {
    var kept = row
    guard let study = kept.study else { return }
    try await draft.load([study.bytes], .objects)
    let objects = draft.found.objects(of: kept.anchor)
    // The undo of a correction with new UIDs removes the study, and the former one has the labels.
    let hasFiles = objects.contains { object in
      draft[object.row].facts.removed.count < object.record.fileCount
        && draft.lineage(of: object.lineage.series)?.study == study
    }
    if isDeleted {
      if !hasFiles { return }
      kept.value.labels = try await labelsNotUndone(of: kept.value, in: study)
      if kept.value.labels.isEmpty { return }
    }
    if try await ledger.isOwn(kept.value, of: study) {
      if isDeleted { try await ledger.restore(kept.value, to: study) }
      return
    }
    if isDeleted { draft.write(kept) }
    guard let holder = try await ledger.presentHolder(of: kept.value, in: study) else { return }
    var labels = kept.value.labels
    if KeptRow(draft.before(kept.name))?.value.isApart == true {
      // The study has got such a statement for its present patient.
      labels = labels.without(statementsOf: draft.before(holder.row).content.labels)
    }
    ledger.strip(labels, from: holder)
  }

  /// Returns the kept statements, without those whose own commands the undo takes back too.
  private func labelsNotUndone(of value: KeptStatements, in study: StudyID) async throws -> [Label]
  {
    guard let holder = value.holder else { return [] }
    let past = try await LabelPast(under: study.bytes, at: draft)
    return value.labels.personalStatements.flatMap { statement -> [Label] in
      guard let command = past.origin(of: statement, in: holder.row)?.command else {
        return statement
      }
      return draft.undone.contains(command) ? [] : statement
    }
  }

  private func gained(by name: RowName) -> [[Label]] {
    let before = draft.before(name).content.labels
    return draft[name].content.labels.personalStatements.filter { !before.has(statement: $0) }
  }

  /// Takes away the statements that were last there under another person. Returns whether any was.
  private func reviewGains(of holders: [Holder], in study: StudyID) async throws -> Bool {
    let past = try await LabelPast(under: study.bytes, at: draft)
    var isFound = false
    for holder in holders {
      let versions = past.versions(of: holder.row)
      let statements = gained(by: holder.row)
      let isMisplaced = try await detach(statements, of: holder, in: study) { statement in
        let last = versions.last { $0.content.labels.has(statement: statement) }
        return try await stranger(in: last.flatMap { past.row(of: study, at: $0) }, to: study)
      }
      if isMisplaced { isFound = true }
    }
    return isFound
  }

  // MARK: Both

  /// Keeps each statement for the person that `named` returns. Returns whether any has one.
  private func detach(
    _ statements: [[Label]], of holder: Holder, in study: StudyID,
    named: ([Label]) async throws -> StatementLedger.Person?
  ) async throws -> Bool {
    var found: [(person: StatementLedger.Person, labels: [Label])] = []
    for statement in statements {
      guard let person = try await named(statement) else { continue }
      if let known = found.firstIndex(where: { $0.person.id == person.id }) {
        found[known].labels += statement
      } else {
        found.append((person, statement))
      }
    }
    for (person, labels) in found {
      ledger.keep(labels, of: holder, for: person, at: study, describedBy: objects(of: study))
    }
    return !found.isEmpty
  }

  private func objects(of study: StudyID) -> [FoundObject] {
    draft.found.all.filter { $0.lineage.study == study }
  }

  /// Returns the patient in a former version of a study's row, if that is another person than the
  /// study will have.
  private func stranger(in former: PlainRow?, to study: StudyID) async throws
    -> StatementLedger.Person?
  {
    guard let former, !former.content.patient.isEmpty, let id = PatientID(former.facts.parent),
      let present = PatientID(draft[.study(study)].facts.parent),
      try await !ledger.areOne(id, present), try await !ledger.areOne(present, id)
    else { return nil }
    let person = ledger.person(id, of: objects(of: study))
    if register.areStrangers(id, present) { return person }
    let record = register[present] ?? PatientRecord()
    let isMended = person.aliases.contains { old in
      record.confirmed.contains { PatientMatch.mends(old, to: $0) }
    }
    let isIdentified = PatientMatch.identifies(PatientRecord(aliases: person.aliases), as: record)
    return isMended || isIdentified ? nil : person
  }

  // MARK: Format 2

  /// Takes from a patient's studies what format 2 has left with them when they came from another
  /// person. The draft must have the patient's objects.
  func examine(_ patient: Subject) async throws {
    let studies = Dictionary(grouping: draft.found.objects(of: patient), by: \.lineage.study)
    var anchors: Set<Subject> = []
    for (study, objects) in studies {
      let row = draft[.study(study)]
      guard row.version > 1 || row.facts.consents.count > 1 else { continue }
      let holders = ([Holder(subject: .study(study))] + ledger.holders(in: objects))
        .filter { !draft.labels(of: $0.subject).personalStatements.isEmpty }
      if holders.isEmpty { continue }
      let past = try await LabelPast(under: study.bytes, at: draft)
      let change = try await changeOfPerson(of: study, shownBy: objects)
      let copied = try await copiedLabels(in: study)
      for holder in holders {
        let statements = draft.labels(of: holder.subject).personalStatements
        let isMisplaced = try await detach(statements, of: holder, in: study) { statement in
          if let source = copied[holder.subject], source.labels.has(statement: statement) {
            return source.person
          }
          guard let origin = past.origin(of: statement, in: holder.row) else { return nil }
          if let person = try await stranger(in: past.row(of: study, at: origin), to: study) {
            return person
          }
          return change.flatMap { origin.writtenAt < $0.time ? $0.person : nil }
        }
        if isMisplaced { anchors.insert(.study(study)) }
      }
    }
    if !anchors.isEmpty { try await ledger.settle(anchors) }
  }

  /// Returns the stranger whom files of a study name, and when the study left that person. It
  /// serves when the history has expired: after a move, or if a hold keeps the replaced copies.
  private func changeOfPerson(of study: StudyID, shownBy objects: [FoundObject]) async throws
    -> (person: StatementLedger.Person, time: Timestamp)?
  {
    let row = draft[.study(study)]
    guard let record = PatientID(row.facts.parent).flatMap({ register[$0] }) else { return nil }
    let foreign = objects.filter { isStranger(alias(in: $0), to: record) }
    guard let first = foreign.first else { return nil }
    let corrections = objects.filter { record.alias(fitting: alias(in: $0)) != nil }
      .map(\.record.storedAtMilliseconds).filter { $0 > first.record.storedAtMilliseconds }
    let moved: Timestamp? = row.content.action == .identify ? row.writtenAt : nil
    let corrected = corrections.min().map { Timestamp(milliseconds: $0) }
    guard let time = [moved, corrected].compactMap({ $0 }).min() else { return nil }
    return (try await ledger.person(stating: [alias(in: first)]), time)
  }

  /// Returns the labels that corrections with a new Study Instance UID have copied from a
  /// stranger's replaced copies, by the series and files that have got them.
  private func copiedLabels(in study: StudyID) async throws
    -> [Subject: (person: StatementLedger.Person, labels: [Label])]
  {
    let row = draft[.study(study)]
    guard let record = PatientID(row.facts.parent).flatMap({ register[$0] }) else { return [:] }
    let own = record.patientIDs.map { draft.naming.consentToken($0).bytes }
    let tokens = row.facts.consents.filter { !own.contains($0) }
    if tokens.isEmpty { return [:] }
    try await draft.load(tokens, .objects)
    let former = tokens.flatMap(draft.found.objects(named:)).filter {
      $0.lineage.study != study && $0.view?.hidden.isEmpty == false
        && isStranger(alias(in: $0), to: record)
    }
    let copies = former.flatMap(draft.found.files(of:)).filter { !draft.isVisible($0) }
    try await draft.load(copies.map(\.file.instanceToken), .objects)
    var copied: [Subject: (person: StatementLedger.Person, labels: [Label])] = [:]
    for copy in copies {
      guard let new = draft.rival(of: copy), new.object.lineage.study == study,
        let old = Subject(copy.file.fileID), let file = Subject(new.file.fileID)
      else { continue }
      let person = ledger.person(copy.object.lineage.patient, of: [copy.object])
      copied[file] = (person, draft.labels(of: old))
      copied[.series(new.object.lineage.series)] = (
        person, draft.labels(of: .series(copy.object.lineage.series))
      )
    }
    return copied
  }

  private func alias(in object: FoundObject) -> PatientAlias {
    PatientAlias(id: object.common.patient.id, of: object.common.dicom)
  }

  private func isStranger(_ stated: PatientAlias, to record: PatientRecord) -> Bool {
    !record.confirmed.isEmpty
      && !record.confirmed.contains {
        PatientMatch.fits(stated, $0) || PatientMatch.keepsPerson(from: stated, to: $0)
          || PatientMatch.mayKeepPerson(from: stated, to: $0) || PatientMatch.mends(stated, to: $0)
      }
  }
}
