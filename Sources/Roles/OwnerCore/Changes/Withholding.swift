import Base
import Cases
import Dicom
import Enrollment
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Records and ends the objections of patients (docs/use/patients.md#objections).
struct Withholding {
  private typealias Consent = PatientConsent

  private let request: WithholdRequest
  private let committer: Committer
  private var isOnlyForStudies: Bool { request.withheld && request.onlyStudies }

  init(_ request: WithholdRequest, at owner: Owner, _ context: CallContext) {
    self.request = request
    committer = Committer(
      request.withheld ? .withhold : .release, id: CommandID(request.command), at: owner, context)
  }

  /// Withholds or releases the patients of the request.
  ///
  /// Masters hide a withheld patient from other sites at once. The patient's series then leave
  /// their collections, so that the keys for these sites are gone, and a release shares nothing.
  func answer() async throws -> ChangeReply {
    if !request.withheld { try await unshare() }
    let reply = try await committer.run { draft in
      var outcomes: [TargetOutcome] = []
      var reaches: [ObjectionReach?] = []
      for (target, found) in zip(request.targets, try await consents(draft)) {
        do {
          let reach = try found.get()
          try refuseRelease(of: reach.consents, by: target, draft)
          outcomes.append(try apply(reach.consents, draft))
          reaches.append(reach)
        } catch {
          outcomes.append(TargetOutcome(failure: ItemFailure(error)))
          reaches.append(nil)
        }
      }
      // A later target may release whom an earlier one has left withheld.
      for (at, reach) in reaches.enumerated() {
        guard let reach else { continue }
        let remarks = try await request.withheld ? reach.alsoWithheld() : reach.stillWithheld()
        outcomes[at].remark = remarks.joined(separator: "; ")
      }
      return outcomes
    }
    if request.withheld { try await unshare() }
    return reply
  }

  /// Returns the sorted Patient IDs of all withheld patients.
  static func objections(at owner: Owner, _ context: CallContext) async throws -> [String] {
    let found = try await owner.rows.read(ReadRowsRequest(selection: .kind(.consent)), context)
    return try found.rows.map { try found.cipher.open($0) }.filter(\.facts.withheld)
      .map(\.content.patient).filter { !$0.isEmpty }.sorted()
  }

  private func consents(_ draft: Draft) async throws -> [Result<ObjectionReach, any Error>] {
    let register = PatientRegister(draft)
    let resolutions = try await TargetResolver(draft).resolve(request.targets, .samples)
    let subjects = resolutions.flatMap { (try? $0.get()) ?? [] }
    let patients = subjects.flatMap(draft.found.objects(of:)).map(\.lineage.patient)
    // The objection must be recorded before its caller gives up.
    draft.patients.readStudies = 100
    try await register.adopt(patients.map(register.survivor))
    var all: [Result<ObjectionReach, any Error>] = []
    for (target, resolution) in zip(request.targets, resolutions) {
      let named = Result { try consents(namedBy: target, resolution, draft) }
      let own = (try? resolution.get()) ?? []
      var others: Set<Consent> = []
      if case .success = named { others = try await further(for: target, own, register) }
      all.append(named.map { ObjectionReach($0.union(others), of: own, register) })
    }
    try await PatientObjections(register).load(all.flatMap { (try? $0.get().consents) ?? [] })
    return all
  }

  /// Returns the consents of the typed Patient ID, or of the named studies.
  private func consents(
    namedBy target: SubjectTarget, _ resolution: TargetResolver.Resolution, _ draft: Draft
  ) throws -> Set<Consent> {
    guard case .patient(let id) = target.name else {
      let studies = try resolution.get().flatMap(draft.found.objects(of:)).map(\.lineage.study)
      if isOnlyForStudies { return Set(studies.map { Consent(ownOf: $0, draft.naming) }) }
      return Set(Set(studies).map { Consent(of: $0, in: draft) })
    }
    guard id.utf8.count <= Label.maximumValueBytes else {
      throw RPCError(.invalidArgument, "a Patient ID has at most \(Label.maximumValueBytes) bytes")
    }
    _ = try draft.naming.consentToken(typed: id)
    return [Consent(id: Patient.id(from: id), draft.naming)]
  }

  /// Returns the consents of the other ids of the target's people. An objection covers all who may
  /// be meant, and a release only those who surely are.
  private func further(
    for target: SubjectTarget, _ subjects: [Subject], _ register: PatientRegister
  )
    async throws -> Set<Consent>
  {
    let draft = register.draft
    let objections = PatientObjections(register)
    var patients = Set(subjects.flatMap(draft.found.objects(of:)).map(\.lineage.patient))
    var typedID: String?
    if case .patient(let typed) = target.name, case let id = PatientTraits.id(from: typed) {
      typedID = id
      let tokens = [draft.naming.consentToken(id).bytes, draft.naming.token(ofOtherID: id)]
      // A placeholder names no person, only the studies that have it.
      if id.isEmpty { return [] }
      for token in tokens { draft.depend(onToken: token) }
    }
    if isOnlyForStudies, typedID == nil { return [] }
    patients = Set(patients.map(register.survivor))
    var all: Set<Consent> = []
    if request.withheld {
      for id in patients.sorted() { all.formUnion(try await objections.consents(around: id)) }
      return all
    }
    if let typedID {
      patients = patients.filter { register[$0]?.patientIDs.contains(typedID) == true }
      if patients.count > 1 { return [] }
    }
    for id in patients.sorted() { all.formUnion(try await objections.consents(of: id)) }
    try await register.survey(all.map(\.token.bytes))
    // Somebody else with one of these ids may have objected too.
    return all.filter { register.holders(of: $0.token.bytes).allSatisfy(patients.contains) }
  }

  private func objects(of consent: Consent, _ draft: Draft) -> [FoundObject] {
    PatientObjections(PatientRegister(draft)).objects(of: consent)
  }

  /// Throws `SeveralPatients` if the release of one patient would also release another. An
  /// objection holds for all patients who share a Patient ID.
  private func refuseRelease(of consents: Set<Consent>, by target: SubjectTarget, _ draft: Draft)
    throws(RPCError)
  {
    if case .patient = target.name { return }
    for consent in consents where !request.withheld && draft[.consent(consent.token)].facts.withheld
    {
      let named = objects(of: consent, draft).filter {
        draft[.study($0.lineage.study)].content.patient == consent.patient
      }
      guard Set(named.map(\.lineage.patient)).count > 1 else { continue }
      throw RPCError(
        .severalPatients, "several patients have this Patient ID; --patient releases all of them")
    }
  }

  private func apply(_ consents: Set<Consent>, _ draft: Draft) throws -> TargetOutcome {
    var outcome = TargetOutcome()
    var files: [FileCopy] = []
    for consent in consents {
      let name = RowName.consent(consent.token)
      if request.withheld {
        if try PatientObjections(PatientRegister(draft)).withhold(consent) {
          outcome.changed = true
        }
      } else if draft[name].facts.withheld {
        draft[name].facts.withheld = false
        draft[name].content.patient = consent.patient
        outcome.changed = true
      }
    }
    var seen: Set<ObjectID> = []
    var patients: Set<PatientID> = []
    for consent in consents {
      let objects = objects(of: consent, draft)
      // A data set or a hold may keep removed files, so their patients count too.
      patients.formUnion(objects.map(\.lineage.patient))
      files += objects.filter { seen.insert($0.id).inserted }.flatMap(draft.visibleFiles)
      draft.context.audit(
        detail: "\(request.withheld ? "withheld" : "released") patient \(consent.token)")
      for (study, objects) in Dictionary(grouping: objects, by: \.lineage.study)
      where !request.withheld && draft.isWithheld(study) {
        if draft[.study(study)].content.patient == consent.patient {
          forgetFormerPatients(of: study, objects, keeping: consent, draft)
        }
        if !draft.isWithheld(study) { outcome.changed = true }
      }
    }
    draft.context.audit(files: files.map(\.file.fileID))
    outcome.counts = SubjectCounts(of: files)
    outcome.ids = patients.sorted().prefix(16).map(\.bytes)
    return outcome
  }

  /// Removes from a corrected study the consents of former patients whom no visible file names. The
  /// release of the study's present patient calls this.
  private func forgetFormerPatients(
    of study: StudyID, _ objects: [FoundObject], keeping consent: Consent, _ draft: Draft
  ) {
    let views = objects.compactMap(\.view).filter { $0.flaw == nil }
    guard views.count == objects.count else { return }
    let ids = views.filter { $0.visibleFiles > 0 }.flatMap(\.common.patientIDs)
    let named = Set(ids).map { draft.naming.consentToken($0) } + [consent.token]
    let kept: [[UInt8]] = named.map(\.bytes)
    draft[.study(study)].facts.consents.removeAll { !kept.contains($0) }
  }

  private func unshare() async throws {
    try await committer.attempting { draft in
      let consents = Set(try await consents(draft).flatMap { (try? $0.get().consents) ?? [] })
      try await PatientObjections(PatientRegister(draft)).unshare(consents, isLoaded: true)
      try await committer.unattended.commit(draft)
    }
  }
}
