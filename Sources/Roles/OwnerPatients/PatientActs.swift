import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Carries out what staff decide about patients (docs/use/patients.md#decisions).
struct PatientActs {
  private let register: PatientRegister
  private let command: CommandID
  private let aliases: SplitAliases
  private var draft: Draft { register.draft }

  private static let patientsAtOnce = 32

  static func answer(
    _ act: PatientAct, _ request: ChangePatientsRequest, at owner: Owner,
    _ context: CallContext
  )
    async throws -> ChangeReply
  {
    let needsTarget = [.merge, .move].contains(act)
    guard !request.subjects.isEmpty,
      needsTarget == (request.into != nil)
    else {
      throw RPCError(
        .invalidArgument, "a change needs subjects; only a merge and a move have 'into'")
    }
    let isOfPatients = [.merge, .confirm, .acceptAnnouncements, .rejectAnnouncements].contains(act)
    let limit = isOfPatients ? patientsAtOnce : PatientRegister.studiesAtOnce
    guard request.subjects.count <= limit else {
      throw RPCError(
        .invalidArgument, "name at most \(limit) subjects at once, and the others afterwards")
    }
    let targets = request.subjects + (request.into.map { [$0] } ?? [])
    try await PatientRegister.prepare(targets, at: owner, context)
    let committer = Committer(.identify, id: CommandID(request.command), at: owner, context)
    let reply = try await committer.run { draft in
      let acts = Self(
        register: PatientRegister(draft), command: committer.command.id, aliases: request.aliases)
      return [try await acts.plan(act, targets)]
    }
    context.audit(files: reply.outcomes.flatMap(\.ids))
    return reply
  }

  private func plan(_ act: PatientAct, _ targets: [SubjectTarget]) async throws -> TargetOutcome {
    var named = try await TargetResolver(draft).resolve(targets, .samples).map { try $0.get() }
    if act.answerName != nil {
      return try await DoubtfulStudies(draft: draft)
        .answer(act, for: studies(in: named).sorted(), as: command)
    }
    let everyone = Set(named.joined().flatMap(patients)).sorted()
    try await register.load(everyone)
    try await register.loadObjects(of: everyone)
    for id in everyone {
      guard register.isAdopted(id) else { throw PatientRegister.unreadable(id) }
      draft.depend(on: .patient(id))
    }
    let into = [.merge, .move].contains(act) ? try patient(of: named.removeLast()) : nil
    var outcome = TargetOutcome()
    let ids: [PatientID]
    if let into, act == .merge {
      let merge = PatientMerge(register: register, studiesAtOnce: PatientRegister.studiesAtOnce)
      let sources = try Set(named.map(patient)).subtracting([into]).sorted()
      outcome.counts = counts(of: sources.flatMap(register.objects))
      for source in sources {
        let announced = register.announcedValues(merging: source, into)
        try await merge.merge(source, into: into)
        if let announced { try await register.announce(announced, of: into) }
      }
      ids = [into]
    } else if act == .confirm {
      ids = try confirm(named.map(patient))
    } else if act == .acceptAnnouncements {
      ids = try Set(named.map(patient)).sorted()
      for id in ids { try await acceptChange(of: id) }
    } else if act == .rejectAnnouncements {
      ids = try Set(named.map(patient)).sorted()
      for id in ids { register.edit(id) { $0.rejectChange() } }
    } else {
      ids = [try await move(try studies(in: named), to: into, &outcome)]
    }
    let changes = draft.changes
    guard changes.parts(ofBytes: RowLimits.commitBytes, sizeBytes: Self.maximumBytes).count <= 1
    else { throw RPCError(.outOfRange, "this is too much for one step; name fewer subjects") }
    draft.context.audit(files: changes.filter { $0.name.kind == .study }.map(\.name.id))
    outcome.ids = ids.map(\.bytes)
    // A retry after a lost answer finds the changes of its own command, and reports them too.
    let rows = ids.map(RowName.patient) + named.joined().map { RowName(.study, $0.bytes) }
    outcome.changed = !changes.isEmpty || rows.contains(where: isDecided)
    return outcome
  }

  /// The size of a row, with room for the name of its author.
  private static func maximumBytes(of row: PlainRow) -> Int {
    RowCipher.maximumBytes(of: row) + 128
  }

  /// Whether a decision of this command has written the row. An import stores files under the same
  /// command.
  private func isDecided(_ name: RowName) -> Bool {
    let row = draft.before(name)
    return row.command == command && row.content.action == .identify
  }

  private func patients(of subject: Subject) -> [PatientID] {
    draft.found.objects(of: subject).map { register.survivor(of: $0.lineage.patient) }
  }

  private func patient(of subjects: [Subject]) throws -> PatientID {
    let ids = Set(subjects.flatMap(patients))
    guard let id = ids.first else { throw TargetResolver.notStored }
    guard ids.count == 1 else {
      throw RPCError(.severalPatients, "this names the patients \(ids.listed); give one's id")
    }
    return id
  }

  private func studies(in named: [[Subject]]) throws -> Set<StudyID> {
    guard named.joined().allSatisfy({ $0.level == .study }) else {
      throw RPCError(.invalidArgument, "this decision is about whole studies; give their ids")
    }
    for subjects in named { _ = try patient(of: subjects) }
    return Set(named.joined().compactMap { StudyID($0.bytes) })
  }

  private func counts(of objects: [FoundObject]) -> SubjectCounts {
    let visible = objects.filter { $0.view?.visibleFiles != 0 }
    return SubjectCounts(
      patients: UInt64(Set(objects.map(\.lineage.patient)).count),
      studies: UInt64(Set(objects.map(\.lineage.study)).count),
      series: UInt64(Set(visible.map(\.lineage.series)).count),
      files: UInt64(visible.reduce(0) { $0 + ($1.view?.visibleFiles ?? 0) }))
  }

  private func confirm(_ named: [PatientID]) throws -> [PatientID] {
    let ids = Set(named).sorted()
    guard ids.count == named.count else {
      throw RPCError(.invalidArgument, "two of these names are one patient; split its studies")
    }
    for id in ids {
      let merged = ids.filter { $0 != id }.flatMap { register[$0]?.formerIDs ?? [] }
      register.edit(id) { record in
        record.doubts.removeAll { merged.contains($0.otherPatient) }
        if ids.count == 1 { record.propose(splits: []) }
        for other in ids where other != id { record.separate(from: other) }
      }
    }
    return ids
  }

  private func acceptChange(of id: PatientID) async throws {
    guard let change = register[id]?.doubtedChange else { return }
    register.edit(id) { $0.doubtedChange = nil }
    try await register.announce(change.present, former: change.former.map { [$0] } ?? [], of: id)
    // Merges may wait for the new ids.
    _ = try await WaitingRoom(draft).messages(naming: register[id]?.patientIDs ?? [])
  }

  /// Gives studies to another patient, or to a new one for nil. Returns that patient.
  private func move(_ named: Set<StudyID>, to target: PatientID?, _ outcome: inout TargetOutcome)
    async throws -> PatientID
  {
    let parents = Set(named.flatMap { patients(of: .study($0)) })
    if target == nil {
      guard parents.count == 1, let source = parents.first else {
        throw RPCError(.severalPatients, "these studies are of the patients \(parents.listed)")
      }
      if named.allSatisfy({ isDecided(.study($0)) }) { return source }
      guard register.studies(of: source) != named || aliases == .dropped else {
        throw RPCError(.invalidArgument, "these are all studies of the patient \(source.shortID)")
      }
    }
    let sources = parents.filter { $0 != target }.sorted()
    let objects = sources.flatMap(register.objects).filter { named.contains($0.lineage.study) }
    let studies = Set(objects.map(\.lineage.study))
    outcome.counts = counts(of: objects)
    let id: PatientID
    if let target { id = target } else { id = try await newPatient(of: objects) }
    if studies.isEmpty { return id }
    try await register.survey(
      register[id]?.patientIDs.map { draft.naming.consentToken($0).bytes } ?? [])
    for study in studies.sorted() { try register.assign(study, to: id) }
    for source in sources {
      let hasLabels = !draft.labels(of: .patient(source)).isEmpty
      guard !hasLabels || !register.studies(of: source).isEmpty else {
        throw RPCError(
          .failedPrecondition,
          "the patient \(source.shortID) would lose its last study, and so its labels; merge the"
            + " patients, or remove these labels first")
      }
      if hasLabels { outcome.remark = "the labels of the patient \(source.shortID) stay with it" }
      try await register.forget(studies, of: source)
      guard target == nil, aliases != .stated else { continue }
      let takesAll = aliases == .dropped || register[source]?.isNameless == true
      register.edit(source) { $0.separate(from: id) }
      register.edit(id) { $0.separate(from: source) }
      try await dropAliases(of: source, from: id, studies, takesAll: takesAll)
    }
    if target == nil { try await register.relate(id) }
    try await PatientObjections(register).extend(around: id)
    if outcome.remark.isEmpty, studies.contains(where: draft.isWithheld) {
      outcome.remark = "an objection goes on to withhold the studies"
    }
    return id
  }

  private func newPatient(of objects: [FoundObject]) async throws -> PatientID {
    var studies = register.statements(in: objects)
    try await register.read(&studies)
    guard studies.allSatisfy(\.isRead) else {
      throw PatientRegister.unreadable(objects[0].lineage.patient)
    }
    let id = try await register.freeID(nil, else: ["\(command)"])
    // Staff have said whose these studies are not, but not that they are of one person.
    register.write(studies.record, of: id, isAdopted: true)
    return id
  }

  /// Takes from a new patient the aliases of the one who stays, under which its studies were filed
  /// by mistake.
  private func dropAliases(
    of source: PatientID, from id: PatientID, _ studies: Set<StudyID>, takesAll: Bool
  )
    async throws
  {
    let theirs = register[source] ?? PatientRecord()
    let isChanged = register.edit(id) { record in
      record.aliases.removeAll { takesAll || PatientMatch.isTaken($0, by: theirs) }
    }
    guard isChanged else { return }
    // Nobody knows who of the two has objected, so a release of one must not free the other.
    let hasObjected = studies.contains(where: draft.isWithheld)
    for study in studies.sorted() { try register.assign(study, to: id) }
    try await PatientObjections(register).extend(around: id, hasObjected: hasObjected)
  }
}
