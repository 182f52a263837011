import Base
import Cases
import Dicom
import Enrollment
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Places and releases legal holds (docs/design/archive.md#10-legal-holds).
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
    var patientIDs: [String] = []
    if case .patient(let typed) = target.name {
      patientIDs = [typed]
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
    patientIDs += patients.flatMap { register[$0]?.confirmed ?? [] }.map(\.id)
    var hold =
      present
      ?? LegalHold(
        id: name.id, reason: reason, subject: subjects.first?.bytes ?? [], placedBy: command.person,
        placedAtMilliseconds: Runtime.clock.wallMilliseconds(), patientIDs: Self.usable(patientIDs))
    if present == nil {
      let tokens = [mark] + names.prefix(Self.firstTokens).map(Holds.token)
      draft[name].set(hold, parent: subjects.first, tokens: tokens)
    }
    hold.patientIDs = []
    var outcome = TargetOutcome(ids: subjects.prefix(16).map(\.bytes), counts: counts(of: subjects))
    outcome.changed = present == nil || draft.before(name).command == command.id
    if !others.isEmpty {
      outcome.remark = "the hold also covers \(others.listed), who may be the same person"
    }
    draft.context.audit(files: outcome.ids, detail: "placed the \(hold.text)")
    return (hold, outcome)
  }

  private static func usable(_ patientIDs: [String]) -> [String] {
    var seen: Set<String> = [""]
    return Array(
      patientIDs.map(Patient.id).filter {
        $0.utf8.count <= LegalHold.reasonBytes && seen.insert($0).inserted
      }.prefix(LegalHold.maximumPatientIDs))
  }

  /// Drafts a hold of another cluster. If its tokens need several rows, each is a hold.
  ///
  /// The rows are named after the hold, so a repeated import adds only what is missing, and places
  /// nothing that officers have released here.
  func take(_ carried: CarriedHold) async throws -> RetentionReply {
    var hold = try (carried.hold ?? LegalHold()).checked()
    var (names, subject, failures) = try await names(for: carried)
    let origin = hold.id
    try await draft.load([], .samples, typed: [origin])
    // The export is of this site.
    if draft.before(RowName(.typed, origin)).version > 0 { return RetentionReply() }
    var rows: [RowName] = []
    func nextRow() async throws -> RowName {
      rows.append(LegalHold.rowType.name(for: origin + Array(" \(rows.count)".utf8)))
      try await draft.load([], .samples, typed: [rows[rows.count - 1].id])
      return rows[rows.count - 1]
    }
    var row = try await nextRow()
    while draft.before(row).version > 0 {
      let known = Set(draft.before(row).facts.tokens)
      names.removeAll { known.contains(Holds.token(for: $0)) }
      row = try await nextRow()
    }
    hold.subject = subject?.bytes ?? []
    // A hold without a token would count as a rule.
    let parts = names.isEmpty && rows.count == 1 ? [[origin]] : names.parts(of: Self.firstTokens)
    for part in parts where !part.isEmpty {
      hold.id = row.id
      draft[row].set(hold, parent: subject, tokens: part.map(Holds.token))
      draft.context.audit(detail: "imported the \(hold.text)")
      row = try await nextRow()
    }
    return RetentionReply(outcomes: failures.prefix(1).map { TargetOutcome(failure: $0) })
  }

  /// Returns the ids and tokens that a carried hold must cover, its subject, and why files of it
  /// are not found.
  private func names(for carried: CarriedHold) async throws -> ([[UInt8]], Subject?, [ItemFailure])
  {
    let typed = Self.usable(carried.hold?.patientIDs ?? [])
    let targets =
      typed.map { SubjectTarget(name: .patient($0)) }
      + carried.patientFiles.map { SubjectTarget(name: .fileDigest($0), widenedTo: .patient) }
      + carried.studyFiles.map { SubjectTarget(name: .fileDigest($0)) }
    var subjects: [Subject] = []
    var failures: [ItemFailure] = []
    for part in targets.parts(of: RowLimits.targets) where !part.isEmpty {
      for (target, found) in zip(part, try await TargetResolver(draft).resolve(part, .samples)) {
        do { subjects += try self.subjects(of: target, found) } catch {
          failures.append(ItemFailure(error))
        }
      }
    }
    let patients = Set(subjects.compactMap(\.patientID).map(register.survivor))
    let studies = subjects.filter { subject in
      subject.level == .study
        && !draft.found.objects(of: subject).contains { patients.contains($0.lineage.patient) }
    }
    let names =
      try await typed.map { draft.naming.consentToken($0).bytes } + reach(of: patients.sorted()).0
      + studies.map(\.bytes)
    var seen: Set<[UInt8]> = [[]]
    return (names.filter { seen.insert($0).inserted }, subjects.first, failures)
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
