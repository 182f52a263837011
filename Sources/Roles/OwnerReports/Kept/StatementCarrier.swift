import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Takes reports and diagnoses from pictures that go to another person, and lets the rows that keep
/// them follow their study. The core copies the labels that stay with their pictures.
struct StatementCarrier: AttachmentCarrier {
  var attachments: [StudyAttachment] { [.report, .diagnosis] }

  func detach(_ attachments: [StudyAttachment], at passages: [Passage], in draft: Draft)
    async throws
  {
    try await draft.load(passages.map(\.from.study.bytes), .objects)
    _ = try await draft.keptRows(under: passages.map(\.from.study.bytes))
    var journey = StatementJourney(passages, in: draft)
    for passage in passages { try await journey.detach(attachments, at: passage) }
    try await journey.finish()
  }

  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {
    // An ordinary correction moves nothing, and needs no lookup.
    let moving = passages.filter { $0.from != $0.to || $0.event == .merge }
    let returning = passages.filter { passage in
      draft.doubts(of: passage.to.study).open.contains { $0.reason == .statements }
    }
    if moving.isEmpty, returning.isEmpty { return }
    var journey = StatementJourney(moving + returning, in: draft)
    try await journey.finish()
  }
}

/// The statements of some passages.
private struct StatementJourney {
  private typealias Holder = StatementLedger.Holder

  private let passages: [Passage]
  private let draft: Draft
  private var ledger: StatementLedger
  /// The studies and patients whose kept rows must be settled.
  private var anchors: Set<Subject> = []

  init(_ passages: [Passage], in draft: Draft) {
    self.passages = passages
    self.draft = draft
    ledger = StatementLedger(draft: draft)
    for passage in passages {
      for replacement in passage.replacements {
        let instance = replacement.old.file.instanceToken
        if instance.isEmpty { continue }
        ledger.successors[instance] = Holder(
          subject: .file(replacement.new), series: passage.to.series,
          instance: replacement.instance)
      }
    }
  }

  // MARK: Detaching

  /// Keeps what the pictures have had before the draft, and still have. What the draft adds is
  /// about their new patient.
  func detach(_ attachments: [StudyAttachment], at passage: Passage) async throws {
    let study = passage.from.study
    // The passage of the whole study covers its series.
    if study == passage.to.study, passage.from.series != nil { return }
    let objects = draft.found.objects(of: .study(study))
    let person = try await person(leftAt: passage, objects)
    for var kept in try await draft.keptRows(under: [study.bytes]) {
      guard kept.value.state == .held, kept.value.patientID == passage.from.patient.bytes,
        kept.value.aliases.isEmpty
      else { continue }
      // The person's erasure must find a held report after the patient's row has expired.
      kept.value.patientID = person.id.bytes
      kept.value.aliases = person.aliases
      draft.write(kept)
    }
    for holder in holders(of: passage, among: objects) {
      if holder.subject.level != .file { draft.depend(on: holder.row) }
      let present = draft.labels(of: holder.subject)
      let leaving = draft.before(holder.row).content.labels.personalStatements.filter {
        attachments.contains($0[0].attachment) && present.has(statement: $0)
      }
      if leaving.isEmpty { continue }
      if holder.subject.level == .study, study != passage.to.study, !isEmptied(study) { continue }
      // The row moves with the others of its study.
      ledger.keep(
        leaving.flatMap { $0 }, of: holder, for: person, at: study, describedBy: objects)
    }
  }

  private func holders(of passage: Passage, among objects: [FoundObject]) -> [Holder] {
    let study = Holder(subject: .study(passage.from.study))
    guard let series = passage.from.series else { return [study] + ledger.holders(in: objects) }
    if passage.replacements.isEmpty {
      return [study] + ledger.holders(in: objects.filter { $0.lineage.series == series })
    }
    return [study, Holder(subject: .series(series), series: series)]
      + passage.replacements.compactMap { Holder($0.old) }
  }

  private func person(leftAt passage: Passage, _ objects: [FoundObject]) async throws
    -> StatementLedger.Person
  {
    let id = passage.from.patient
    let before = draft.before(.patient(id)).value(PatientRecord.self) ?? PatientRecord()
    guard try await ledger.areOne(id, passage.to.patient) else {
      // The files of a patient who was split off name the one person whom that patient is not.
      return before.isNameless ? StatementLedger.Person(id: id) : ledger.person(id, of: objects)
    }
    // The patient has taken the name of the other person.
    let after = PatientRegister(draft)[passage.to.patient] ?? PatientRecord()
    return ledger.person(named: before.aliases(missingIn: after))
  }

  /// Whether the draft takes the last pictures from a study whose objects are loaded. Until then,
  /// the statements of the whole study stay with it, and so with their patient.
  private func isEmptied(_ study: StudyID) -> Bool {
    let objects = draft.found.objects(of: .study(study))
    // Two uploads must not each leave the last pictures to the other.
    for object in objects { draft.depend(on: object.row) }
    return objects.allSatisfy { object in
      let removed =
        draft[object.row].facts.removed.count - draft.before(object.row).facts.removed.count
      return (object.view?.visibleFiles ?? 0) <= removed || object.common.isRejectionNote
        || draft.lineage(of: object.lineage.series)?.study != study
    }
  }

  // MARK: Following

  /// Moves the kept rows to the new places, and gives back what has reached its own patient.
  mutating func finish() async throws {
    var names = passages.flatMap { [$0.from.study.bytes, $0.to.study.bytes] }
    // A merge also concerns what waits at the studies of the patient who stays.
    let merges = passages.filter { $0.event == .merge }
    names += merges.flatMap { [$0.from.patient.bytes, $0.to.patient.bytes] }
    let all = try await draft.keptRows(under: names).filter { $0.value.state != .ended }
    if all.isEmpty { return }
    anchors.formUnion(all.map(\.anchor))
    let leaving = passages.filter { $0.from.study != $0.to.study }.map(\.from.study)
      .filter { anchors.contains(.study($0)) }
    if !leaving.isEmpty { try await draft.load(leaving.map(\.bytes), .objects) }
    for var kept in all {
      guard passages.contains(where: { move(&kept, along: $0) }) else { continue }
      draft.write(kept)
      anchors.insert(kept.anchor)
    }
    try await ledger.settle(anchors)
  }

  /// Gives a row the place to which the passage takes its holder. Returns false if it stays.
  private func move(_ kept: inout KeptRow, along passage: Passage) -> Bool {
    guard var holder = kept.value.holder else { return false }
    if kept.anchor == .patient(passage.from.patient), passage.event == .merge, !passage.isUndo {
      kept.anchor = .patient(passage.to.patient)
      kept.value.holder = Holder(subject: kept.anchor)
      return true
    }
    guard kept.anchor == .study(passage.from.study), let series = passage.to.series,
      passage.from.study != passage.to.study || passage.from.series != series
    else { return false }
    let isFile = holder.subject.level == .file
    if isFile, let successor = ledger.successors[holder.instance] {
      guard successor.series == series else { return false }
      holder = successor
    } else if holder.series == passage.from.series, !isFile || passage.replacements.isEmpty {
      holder.series = series
      if !isFile { holder = Holder(subject: .series(series), series: series) }
    } else if holder.subject.level == .study, passage.from.study != passage.to.study,
      isEmptied(passage.from.study)
    {
      holder = Holder(subject: .study(passage.to.study))
    } else {
      return false
    }
    kept.anchor = .study(passage.to.study)
    kept.value.holder = holder
    return true
  }
}
