import Base
import Cases
import Dicom
import Enrollment
import ImagePipeline
import Messages
import RPC

/// Records and ends the objections of patients (docs/design/archive.md, section 1).
struct Withholding {
  /// The consent row of a patient.
  private struct Consent: Hashable {
    let token: ConsentToken
    /// The Patient ID; empty for a study that names no patient.
    let patient: String
    var study: StudyID?
  }

  private let request: WithholdRequest
  private let committer: Committer

  init(_ request: WithholdRequest, at owner: ImageOwner, _ context: CallContext) {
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
      zip(request.targets, try await consents(draft)).map { target, found in
        do {
          try refuseRelease(of: found.get(), by: target, draft)
          return try apply(found.get(), draft)
        } catch {
          return TargetOutcome(failure: ItemFailure(error))
        }
      }
    }
    if request.withheld { try await unshare() }
    return reply
  }

  /// Returns the sorted Patient IDs of all withheld patients.
  static func objections(at owner: ImageOwner, _ context: CallContext) async throws -> [String] {
    let found = try await owner.rows.read(ReadRowsRequest(selection: .kind(.consent)), context)
    return try found.rows.map { try found.cipher.open($0) }.filter(\.facts.withheld)
      .map(\.content.patient).filter { !$0.isEmpty }.sorted()
  }

  private func consents(_ draft: Draft) async throws -> [Result<Set<Consent>, any Error>] {
    let resolutions = try await TargetResolver(draft).resolve(request.targets, .samples)
    let all = zip(request.targets, resolutions).map { target, resolution in
      Result<Set<Consent>, any Error> {
        if case .patient(let id) = target.name {
          guard id.utf8.count <= Label.maximumValueBytes else {
            throw RPCError(
              .invalidArgument, "a Patient ID has at most \(Label.maximumValueBytes) bytes")
          }
          return [
            Consent(token: try draft.naming.consentToken(typed: id), patient: Patient.id(from: id))
          ]
        }
        let studies = try resolution.get().flatMap(draft.found.objects(of:)).map(\.lineage.study)
        return Set(
          studies.map { study in
            let id = draft[.study(study)].content.patient
            return id.isEmpty
              ? Consent(token: draft.naming.consentToken(unnamed: study), patient: "", study: study)
              : Consent(token: draft.naming.consentToken(id), patient: id)
          })
      }
    }
    let found = all.flatMap { (try? $0.get()) ?? [] }
    try await draft.load(found.flatMap { [$0.token.bytes, $0.study?.bytes ?? []] }, .everything)
    return all
  }

  private func objects(of consent: Consent, _ draft: Draft) -> [FoundObject] {
    if let study = consent.study { return draft.found.objects(of: .study(study)) }
    return draft.found.objects(named: consent.token.bytes).filter {
      draft.before(.study($0.lineage.study)).facts.consents.contains(consent.token.bytes)
    }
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
      if request.withheld, let study = consent.study {
        try draft.add(consents: [consent.token], to: study)
      }
      if draft[name].facts.withheld != request.withheld || draft.damaged.contains(name) {
        draft[name].facts.withheld = request.withheld
        draft[name].content.patient = consent.patient
        outcome.changed = true
      }
      let objects = objects(of: consent, draft)
      files += objects.flatMap(draft.visibleFiles)
      draft.context.audit(
        detail: "\(request.withheld ? "withheld" : "released") patient \(consent.token)")
      for (study, objects) in Dictionary(grouping: objects, by: \.lineage.study)
      where !request.withheld && draft.isWithheld(study) {
        if draft[.study(study)].content.patient == consent.patient {
          forgetFormerPatients(of: study, objects, keeping: consent, draft)
        }
        if draft.isWithheld(study) {
          outcome.remark = "a study stays withheld under another Patient ID"
        } else {
          outcome.changed = true
        }
      }
    }
    draft.context.audit(files: files.map(\.file.fileID))
    outcome.counts = SubjectCounts(of: files)
    outcome.ids = Set(files.map(\.object.lineage.patient)).sorted().prefix(16).map(\.bytes)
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
      for consent in try await consents(draft).flatMap({ (try? $0.get()) ?? [] }) {
        for object in objects(of: consent, draft) where draft.isWithheld(object.lineage.study) {
          draft[.series(object.lineage.series)].facts.collection = ""
          Sharing(draft: draft).align(object)
        }
      }
      try await committer.unattended.commit(draft)
    }
  }
}
