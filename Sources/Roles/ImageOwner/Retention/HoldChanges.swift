import Base
import Cases
import Enrollment
import ImagePipeline
import Messages
import RPC
import SiteRules

/// Places and releases legal holds (docs/design/retention.md#holds).
struct HoldChanges {
  let draft: Draft
  let command: PlainRow.Command
  private var register: PatientRegister { PatientRegister(draft) }

  /// The most tokens of a new hold. The others are for studies that leave their patient.
  private static let firstTokens = 160

  /// Drafts one hold for each target.
  func place(_ request: HoldRequest) async throws -> RetentionReply {
    let reason = try LegalHold.reason(from: request.reason)
    let resolutions = try await TargetResolver(draft).resolve(request.targets, .samples)
    var reply = RetentionReply()
    for (target, resolution) in zip(request.targets, resolutions) {
      var subjects: [Subject] = []
      do {
        subjects = try self.subjects(of: target, resolution)
      } catch {
        reply.outcomes.append(TargetOutcome(failure: ItemFailure(error)))
        reply.holds.append(LegalHold())
        continue
      }
      let (hold, outcome) = try await place(on: subjects, namedBy: target, because: reason)
      reply.holds.append(hold)
      reply.outcomes.append(outcome)
    }
    return reply
  }

  /// Returns the patients and studies of a target. A Patient ID may have none yet.
  private func subjects(of target: SubjectTarget, _ resolution: TargetResolver.Resolution)
    throws(RPCError) -> [Subject]
  {
    if case .patient = target.name, case .failure(let error) = resolution,
      error.reason == .notStored
    {
      return []
    }
    let all = try resolution.get().flatMap { subject in
      subject.level == .patient
        ? [subject] : draft.found.objects(of: subject).map { Subject.study($0.lineage.study) }
    }
    return Set(all).sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }
  }

  private func place(on subjects: [Subject], namedBy target: SubjectTarget, because reason: String)
    async throws -> (LegalHold, TargetOutcome)
  {
    var names = subjects.map(\.bytes)
    var key = names.map(\.hex).joined()
    if case .patient(let typed) = target.name {
      names.insert(try draft.naming.consentToken(typed: typed).bytes, at: 0)
      key = names[0].hex
    }
    let patients = Set(subjects.compactMap(\.patientID).map(register.survivor)).sorted()
    let (further, others) = try await reach(of: patients)
    var seen: Set<[UInt8]> = [[]]
    names = (names + further).filter { seen.insert($0).inserted }

    // A repeated command finds its hold, and another reason gives another hold. No name is used
    // twice, because a restore takes the highest version of a row.
    let mark = Holds.token(for: draft.naming.token(.alias, "hold \(key) \(reason)"))
    try await draft.load([], .samples, typed: [mark])
    let name =
      draft.rows(withToken: mark).first { !$0.facts.deleted }?.name
      ?? LegalHold.rowType.name(for: Runtime.entropy.bytes(ObjectLimits.tokenBytes))
    let present: LegalHold? = draft[name].value()
    let hold =
      present
      ?? LegalHold(
        id: name.id, reason: reason, subject: subjects.first?.bytes ?? [], placedBy: command.person,
        placedAtMilliseconds: Runtime.clock.wallMilliseconds())
    if present == nil {
      let tokens = [mark] + names.prefix(Self.firstTokens).map(Holds.token)
      draft[name].set(hold, parent: subjects.first, tokens: tokens)
    }
    var outcome = TargetOutcome(ids: subjects.prefix(16).map(\.bytes), counts: counts(of: subjects))
    outcome.changed = present == nil || draft.before(name).command == command.id
    if !others.isEmpty {
      outcome.remark = "the hold also covers \(others.listed), who may be the same person"
    }
    draft.context.audit(files: outcome.ids, detail: "placed the \(hold.text)")
    return (hold, outcome)
  }

  /// Returns the ids and tokens under which these people have studies or may get some, and the
  /// further patients who have one of them.
  private func reach(of patients: [PatientID]) async throws -> ([[UInt8]], Set<PatientID>) {
    try await register.load(patients)
    var names = patients.map(\.bytes)
    var others: Set<PatientID> = []
    var tokens: [[UInt8]] = []
    for id in patients {
      // A split that comes between could take a study that has none of these names.
      draft.depend(on: .patient(id))
      let record = register[id] ?? PatientRecord()
      others.formUnion(
        try await register.openDoubts(of: id).compactMap { PatientID($0.otherPatient) })
      names += record.confirmed.map { draft.naming.tokens(of: $0).id }
      tokens += register.searchTokens(for: record.aliases) + record.formerIDs
    }
    try await register.survey(tokens)
    others.formUnion(tokens.flatMap(register.holders))
    others.subtract(patients)
    return (names + others.sorted().map(\.bytes) + tokens, others)
  }

  private func counts(of subjects: [Subject]) -> SubjectCounts {
    subjects.map { draft.found.counts($0.bytes) }.reduce(into: SubjectCounts()) { sum, part in
      sum.patients = sum.patients.addingClamped(part.patients)
      sum.studies = sum.studies.addingClamped(part.studies)
      sum.series = sum.series.addingClamped(part.series)
      sum.files = sum.files.addingClamped(part.files)
    }
  }

  /// Drafts the release of the hold whose id begins with these digits.
  func release(_ digits: String) async throws -> RetentionReply {
    guard let prefix = IDPrefix(digits) else {
      throw RPCError(.invalidArgument, "the id of a hold has 12 to 32 hexadecimal digits")
    }
    let names = try await draft.loadRows(of: LegalHold.rowType).filter { prefix.matches($0.id) }
    guard let name = names.first else {
      throw RPCError(.notFound, "no hold in force has the id \(prefix.digits)")
    }
    guard names.count == 1 else {
      throw RPCError(
        .invalidArgument, "several holds begin with \(prefix.digits); give more digits")
    }
    let hold = draft.hold(in: name)
    // By its tokens the row keeps removed files from expiring, until masters drop it.
    let tokens = draft[name].facts.tokens
    draft[name].delete()
    draft[name].facts.tokens = tokens
    draft.context.audit(
      files: hold.subject.isEmpty ? [] : [hold.subject], detail: "released the \(hold.text)")
    return RetentionReply(holds: [hold])
  }
}
