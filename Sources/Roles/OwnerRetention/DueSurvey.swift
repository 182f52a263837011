import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Applies the rules of retention to stored studies. It reads the masters' present records, and no
/// file and no index.
struct DueSurvey {
  private let context: CallContext
  /// Sends one part of the answer.
  private let answer: @Sendable (RetentionReply) async throws -> Void
  private let owner: Owner
  private let rules: [RetentionRule]
  /// The sure date, as the number YYYYMMDD.
  private let today: Int
  private var byState: [RetentionState: UInt64] = [:]
  private var byRule: [String: UInt64] = [:]

  private static let subjectsAtOnce = 64
  private static let studiesInReply = 250

  static func answer(_ question: DueQuestion, _ call: RetentionCall, in draft: Draft)
    async throws
  {
    guard question.studyIDs.count <= DueList.studiesInOrder,
      question.studyIDs.allSatisfy({ Subject($0)?.level == .study })
    else {
      throw RPCError(.invalidArgument, "a call names at most \(DueList.studiesInOrder) studies")
    }
    let clock = try await RetentionClock(in: draft)
    var survey = DueSurvey(
      context: call.context, answer: call.send, owner: draft.owner, rules: try await draft.rules(),
      today: RetentionPeriod.day(at: clock.sureTime))
    if !question.studyIDs.isEmpty {
      var studies: [StudyRetention] = []
      for part in question.studyIDs.compactMap({ Subject($0) }).parts(of: subjectsAtOnce) {
        studies += try await survey.judge(part)
      }
      try await survey.send(studies)
    } else if !survey.rules.isEmpty {
      try await survey.judgeSite(sendsAll: question.all)
    }
    var reply = clock.reply
    reply.rules = survey.rules
    reply.counts =
      survey.byState.map { RetentionCount(state: $0.key, studies: $0.value) }
      + survey.byRule.map { RetentionCount(rule: $0.key, studies: $0.value) }
    try await call.send(reply)
  }

  /// Returns the verdict on a study that a rule fits and that is not due, or else nil.
  static func keeping(_ study: StudyID, in draft: Draft) async throws -> StudyRetention? {
    let rules = try await draft.rules()
    if rules.isEmpty { return nil }
    let clock = try await RetentionClock(in: draft)
    var survey = DueSurvey(
      context: draft.context, answer: { _ in }, owner: draft.owner, rules: rules,
      today: RetentionPeriod.day(at: clock.sureTime))
    guard let verdict = try await survey.judge([Subject.study(study)]).first,
      !survey.byRule.isEmpty
    else { return nil }
    // Masters refuse the removal of a study that only a hold keeps.
    return verdict.state == .due || verdict.state == .held ? nil : verdict
  }

  private mutating func judgeSite(sendsAll: Bool) async throws {
    // No row has this mark, so the masters list all patients.
    let everybody = UnmarkedSubjects(level: .patient, token: DateAnchor.rowType.mark(ofVersion: 0))
    var request = ReadRowsRequest(selection: .unmarked(everybody))
    repeat {
      let replies = try await owner.rows.collect(MasterCloudMethods.readRows, request, context)
      let patients = replies.flatMap(\.subjectIDs).compactMap { Subject($0) }
      var studies: [StudyRetention] = []
      for part in patients.parts(of: Self.subjectsAtOnce) { studies += try await judge(part) }
      try await send(studies, onlyDue: !sendsAll)
      let next = replies.last?.next ?? []
      request.id = request.id.lexicographicallyPrecedes(next) ? next : []
    } while !request.id.isEmpty
  }

  private mutating func send(_ judged: [StudyRetention], onlyDue: Bool = false) async throws {
    var studies = judged
    let due = studies.filter { $0.state == .due }.map(\.studyID)
    for part in due.parts(of: DueList.studiesInOrder) {
      let blocked = try await holds(againstErasing: part)
      for at in studies.indices {
        guard let hold = blocked[studies[at].studyID] else { continue }
        studies[at].state = .held
        studies[at].remark = "a replaced copy is under the \(hold.text)"
        studies[at].patient = ""
        byState[.due, default: 1] -= 1
        byState[.held, default: 0] += 1
      }
    }
    for part in studies.filter({ !onlyDue || $0.state == .due }).parts(of: Self.studiesInReply) {
      context.audit(files: part.map(\.studyID))
      try await answer(RetentionReply(studies: part))
    }
  }

  /// Returns a hold for each study whose erasure would take a held copy in another study. The
  /// masters answer for a whole order, so this halves the list.
  private func holds(againstErasing ids: [[UInt8]]) async throws -> [[UInt8]: LegalHold] {
    let draft = try Draft(at: owner, context)
    guard let hold = try await draft.holds(against: ErasureOrder(subjectIDs: ids)).first else {
      return [:]
    }
    if ids.count == 1 { return [ids[0]: hold] }
    var found: [[UInt8]: LegalHold] = [:]
    for half in ids.parts(of: (ids.count + 1) / 2) {
      found.merge(try await holds(againstErasing: half)) { $1 }
    }
    return found
  }

  /// Returns the verdicts on the studies of these patients, or on these studies, and counts them.
  /// A study whose files are all removed expires by itself, and is left out unless a data set
  /// keeps it.
  private mutating func judge(_ subjects: [Subject]) async throws -> [StudyRetention] {
    let draft = try Draft(at: owner, context)
    try await draft.load(subjects.map(\.bytes), .objects)
    let register = PatientRegister(draft)
    let objects = subjects.flatMap(draft.found.objects(of:))
    try await register.load(
      Set(objects.map(\.lineage.patient)).flatMap { register[$0]?.doubtedPatients ?? [] })
    let all = Dictionary(grouping: objects, by: \.lineage.study).sorted { $0.key < $1.key }
    let removed = all.filter { $0.value.allSatisfy { $0.view?.visibleFiles == 0 } }
    let frozen = try await frozenSeries(in: removed.map(\.key.bytes))
    var studies: [StudyRetention] = []
    for (_, own) in all
    where own.contains(where: { $0.view?.visibleFiles != 0 || frozen.contains($0.lineage.series) })
    {
      studies.append(judge(own, register))
    }
    let holds = try await draft.holds(under: studies.filter { $0.state == .due }.map(\.studyID))
    for at in studies.indices {
      if let hold = holds[studies[at].studyID]?.first {
        studies[at].state = .held
        studies[at].remark = hold.text
      }
      // Officers must see whom an erasure takes, but must not search for people.
      if studies[at].state != .due { studies[at].patient = "" }
      byState[studies[at].state, default: 0] += 1
    }
    return studies
  }

  /// Returns those series of the studies that are in a data set.
  private func frozenSeries(in studies: [[UInt8]]) async throws -> Set<SeriesID> {
    var series: Set<SeriesID> = []
    for part in studies.parts(of: RowLimits.targets) {
      let request = ReadRowsRequest(selection: .datasets(DatasetRowSelection(subjects: part)))
      let rows = try await owner.rows.read(request, context).rows
      series.formUnion(rows.compactMap { SeriesID($0.facts?.parent ?? []) })
    }
    return series
  }

  /// Returns the verdict on the study that has these objects, without regard to holds.
  private mutating func judge(_ objects: [FoundObject], _ register: PatientRegister)
    -> StudyRetention
  {
    let lineage = objects[0].lineage
    let views = objects.compactMap(\.view)
    let record = register[lineage.patient] ?? PatientRecord()
    var study = RetentionPeriod.Study(
      parts: views.map {
        .init(
          $0.summary.common?.dicom ?? DicomAttributes(), labels: $0.labels(),
          namesFormerPatient: $0.namesFormerPatient(by: nil),
          isScan: $0.summary.common?.isScan != false)
      })
    study.otherLabels = views.flatMap { $0.rows.values.flatMap(\.content.labels) }
    study.birthDates = record.confirmed.map(\.birthDate)
    study.possibleBirthDates = record.doubtedPatients.flatMap { register[$0]?.confirmed ?? [] }
      .map(\.birthDate)
    if let doubted = record.doubtedChange?.present {
      study.possibleBirthDates.append(doubted.birthDate)
    }
    let period = RetentionPeriod(of: study, under: rules)
    for name in period.rules { byRule[name, default: 0] += 1 }

    var verdict = describe(objects, study.parts.map(\.dicom))
    verdict.patient = (record.confirmed.first ?? PatientAlias(statedIn: objects[0].common)).text
    verdict.state = .inDoubt
    if views.count < objects.count || views.contains(where: { $0.flaw != nil }) {
      verdict.remark = "one of its records cannot be read"
      return verdict
    }
    if register.survivor(of: lineage.patient) != lineage.patient {
      verdict.remark = "its patient is being merged"
      return verdict
    }
    switch period.end {
    case .day(let last, let rule):
      verdict.state = today > last ? .due : .kept
      verdict.keepUntil = RetentionPeriod.text(last)
      verdict.rule = rule
    case .never(let rule):
      verdict.state = .kept
      verdict.rule = rule
      verdict.remark = "it is kept for ever"
    case .noRule(let cause):
      verdict.state = .noRule
      verdict.remark = cause
    case .inDoubt(let cause): verdict.remark = cause
    }
    return verdict
  }

  private func describe(_ objects: [FoundObject], _ stated: [DicomAttributes]) -> StudyRetention {
    let lineage = objects[0].lineage
    let visible = objects.reduce(0) { $0 + ($1.view?.visibleFiles ?? 0) }
    let kept = objects.reduce(0) {
      $0 + Int($1.record.fileCount) - $1.record.files.count(where: \.isGone)
    }
    let date = RetentionPeriod.number(objects.studyValues.date)
    return StudyRetention(
      studyID: lineage.study.bytes, patientID: lineage.patient.bytes,
      date: date.map(RetentionPeriod.text) ?? "",
      modalities: Array(Set(stated.map(\.modality)).subtracting([""]).sorted().prefix(8)),
      files: UInt64(visible),
      storedAtMilliseconds: objects.map(\.record.storedAtMilliseconds).max() ?? 0,
      mark: DueList.mark(
        study: lineage.study.bytes, patient: lineage.patient.bytes, visible: visible, kept: kept))
  }
}
