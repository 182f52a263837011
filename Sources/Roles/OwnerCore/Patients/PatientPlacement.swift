import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Finds the patient of a study from what its arriving files state
/// (docs/use/patients.md#matching).
struct PatientPlacement {
  private let register: PatientRegister
  private let stated: PatientAlias
  private let otherIDs: [PatientAlias]
  private var studyDay: CalendarDay?
  private var draft: Draft { register.draft }

  /// The most studies that an upload reads or moves with its own commit.
  private static let studiesAtOnce = 100

  init(of stated: PatientAlias, otherIDs: [PatientAlias] = [], in draft: Draft) {
    register = PatientRegister(draft)
    self.stated = stated
    self.otherIDs = otherIDs
  }

  init(of metadata: FileMetadata, _ ids: StatedIDs, in draft: Draft) {
    let isOwnID = !Patient.id(from: metadata.dicom?.patientID ?? "").isEmpty
    let alias = PatientAlias(
      id: metadata.patient.id, issuer: isOwnID ? ids.issuer : "", of: metadata.dicom)
    self.init(of: alias, otherIDs: ids.others, in: draft)
    studyDay = CalendarDay(metadata.dicom?.studyDate)
    draft.patients.readStudies = Self.studiesAtOnce
  }

  /// The id that a new patient gets if it is free.
  func usualID(in study: StudyID) -> PatientID {
    let patient = Patient(id: PatientTraits.id(from: stated.id), birthDate: stated.birthDate)
    return draft.naming.patientID(patient, in: study)
  }

  /// Returns the typed and the surveyed names of a lookup after which a usual study needs no other.
  func names(for study: StudyID) -> (typed: [[UInt8]], surveyed: [[UInt8]]) {
    let id = usualID(in: study)
    return ([RowName.patient(id).id], [id.bytes] + register.searchTokens(for: [stated] + otherIDs))
  }

  /// Finds the patients of the studies to which labels have given another Patient ID.
  static func followLabels(in draft: Draft) async throws {
    let all = exchange(&draft.patients.labelled, with: [:]).sorted { $0.key < $1.key }
      .map { (study: $0.key, placement: Self(of: $0.value, in: draft)) }
    let names = all.map { $0.placement.names(for: $0.study) }
    try await draft.load(
      [], .samples, typed: names.flatMap(\.typed), surveyed: names.flatMap(\.surveyed))
    for (study, placement) in all { try await placement.place(study) }
  }

  // MARK: New studies

  /// Gives the study to the patient whom it joins, or to a new one.
  func place(_ study: StudyID) async throws {
    try await give(study, to: try await match(for: study))
  }

  private func match(for study: StudyID, besides former: PatientID? = nil) async throws
    -> PatientID?
  {
    let tokens = draft.naming.tokens(of: stated)
    if tokens.all.isEmpty { return nil }
    _ = try await register.search(for: [stated], and: [usualID(in: study).bytes])
    var ids = Set(tokens.all.flatMap(register.holders)).filter { $0 != former }
    if ids.count > 1, !register.isCrowded(tokens.id) {
      // A patient whose studies have all left makes no id ambiguous.
      try await register.load(ids)
      ids = ids.filter(register.hasStudies)
    }
    var candidates: [PatientID: PatientRecord] = [:]
    for id in ids where draft.surveys[id.bytes]?.erased != true { candidates[id] = register[id] }
    for id in try await formerHolders(among: candidates) { candidates[id] = nil }
    return PatientMatch.patient(
      for: stated, among: candidates, isCrowded: register.isCrowded(tokens.id))
  }

  /// Returns the patients with whom the study shares only an id that had ended before its day.
  private func formerHolders(among candidates: [PatientID: PatientRecord]) async throws
    -> [PatientID]
  {
    guard let studyDay else { return [] }
    let ids = Array(candidates.filter { $0.value.hasOnlyEndedID(of: stated) }.keys)
    try await register.loadAnnouncementLogs(of: ids)
    return ids.filter { id in
      let time = register.announcementLog(of: id).numberAtMilliseconds
      let noted = draft.before(.announcements(id)).writtenAt.milliseconds
      return studyDay.isAfter(announcementAt: time > 0 ? time : noted)
    }
  }

  /// Gives the study and its aliases to a patient, or to a new one for nil.
  @discardableResult
  private func give(_ study: StudyID, to known: PatientID?, isPresent: Bool = false) async throws
    -> PatientID
  {
    let traits = PatientTraits(stated)
    let values =
      traits.id.isEmpty
      ? ["\(study)"] : [traits.id, traits.birthDate, traits.nameKey, traits.issuerKey]
    let id: PatientID
    if let known {
      id = known
    } else {
      id = try await register.freeID(usualID(in: study), else: values)
      register.write(PatientRecord(), of: id, isAdopted: true)
    }
    // A patient without studies has missed the objections of those who may be the same person.
    let isBack = register[id]?.doubtedPatients.isEmpty == false && !register.hasStudies(id)
    let isChanged = addAliases(to: id, isPresent: isPresent)
    try register.assign(study, to: id, stating: stated.id)
    if isChanged || isBack { try await register.relate(id) }
    return id
  }

  private func addAliases(to id: PatientID, isPresent: Bool = false) -> Bool {
    register.edit(id) { record in
      record.add(stated, isPresent: isPresent)
      for other in otherIDs { record.add(other) }
    }
  }

  /// Returns the adopted patient of a stored study.
  private func patient(of study: StudyID) async throws -> PatientID {
    let id = register.survivor(of: try PatientID(received: draft[.study(study)].facts.parent))
    try await register.adopt([id])
    return id
  }

  // MARK: Further files

  /// Checks that further files of a stored study are of its patient, and notes what they add.
  /// Throws `SeveralPatients` if they name another person.
  ///
  /// - Parameters:
  ///   - isKnown: whether the study has ever had the files' Patient ID.
  ///   - isNote: whether the file is a rejection note, which may state the correction that follows.
  func join(_ study: StudyID, isKnown: Bool, isNote: Bool) async throws {
    var own: [PatientAlias] = []
    let id = try await patient(of: study)
    if let record = register[id], !record.hasSeveralPeople {
      own = record.confirmed
      if record.alias(fitting: stated) != nil || record.admits(stated) {
        if addAliases(to: id) { try await register.relate(id) }
        return
      }
    }
    if isNote, own.contains(where: { PatientMatch.keepsPerson(from: $0, to: stated) }) {
      return try await correct(study, formerly: draft.found.objects(of: .study(study)).first)
    }
    guard isKnown else {
      throw RPCError(
        .severalPatients,
        "the stored study \(study) has the same UID, but another Patient ID; correct one of them")
    }
    // The files of a former patient may arrive after a correction or a move.
    guard draft[.study(study)].content.patient == stated.id else { return }
    own += register.statements(in: draft.found.objects(of: .study(study))).map(\.alias)
    own.removeAll { $0.id != stated.id }
    guard !own.isEmpty,
      !own.contains(where: {
        PatientMatch.fits($0, stated) || PatientMatch.keepsPerson(from: $0, to: stated)
      })
    else { return }
    let values = PatientTraits(own[0]).difference(from: PatientTraits(stated), isStrict: true)
    throw RPCError(
      .severalPatients,
      "the stored study \(study) has the same UID and Patient ID, but the \(values ?? "patients")"
        + " differ; correct one of them")
  }

  // MARK: Corrections

  /// Follows files that replace those of a study, or that give it its first Patient ID.
  ///
  /// - Parameter source: an object with the former files. It is in another study if the correction
  ///   changes the Study Instance UID.
  func correct(_ study: StudyID, formerly source: FoundObject?) async throws {
    guard let source else { return try await place(study) }
    let current = try await patient(of: source.lineage.study)
    let record = register[current] ?? PatientRecord()
    let old = register.statements(in: [source])[0].alias
    // No alias fits the former files if staff have moved the study.
    let held = record.alias(fitting: old)
    if !record.hasSeveralPeople, record.alias(fitting: stated) != nil {
      try await give(study, to: current)
      return
    }
    if PatientMatch.fits(held ?? old, stated)
      || held == nil && PatientMatch.keepsPerson(from: old, to: stated)
    {
      if study != source.lineage.study {
        try register.assign(study, to: current, stating: stated.id)
      }
      return
    }
    try await register.loadObjects(of: [current])
    let target = try await match(for: study, besides: current)
    try await register.loadObjects(of: target.map { [$0] } ?? [])
    if try await keepPerson(current, known: held, in: study, as: target) { return }
    let hasObjected = draft.isWithheld(study)
    let new = try await give(study, to: target)
    if register.studies(of: current).isEmpty {
      // No proposed merge can carry the objection of a patient without studies.
      guard hasObjected, let held, PatientMatch.keepsPerson(from: held, to: stated) else { return }
      return try await PatientObjections(register).extend(around: new, hasObjected: true)
    }
    if record.hasSeveralPeople {
      try await register.forget([study], of: current)
    } else if let held,
      PatientMatch.mayKeepPerson(from: held, to: stated)
        || PatientMatch.keepsPerson(from: held, to: stated)
    {
      register.proposeMerge(of: current, and: new, because: .corrected)
      try await PatientObjections(register).extend(around: new)
    }
  }

  /// Gives the whole patient the corrected identity, if the correction shows that it is the same
  /// person. Returns whether it does.
  ///
  /// - Parameters:
  ///   - old: the patient's alias that the former files state.
  ///   - target: another patient who has the corrected identity already.
  private func keepPerson(
    _ current: PatientID, known old: PatientAlias?, in study: StudyID, as target: PatientID?
  ) async throws -> Bool {
    guard var record = register[current], register.isAdopted(current), !record.hasSeveralPeople
    else { return false }
    let merge = PatientMerge(register: register, studiesAtOnce: Self.studiesAtOnce)
    if let target {
      guard !register.areStrangers(current, target),
        (try? merge.check(current, into: target)) != nil
      else { return false }
    }
    let isSole = register.studies(of: current) == [study]
    let isUnidentified = record.confirmed.map { PatientTraits($0) }
      .allSatisfy { $0.id.isEmpty || $0.isUnidentified }
    let isRenamed = target == nil && old.map { PatientMatch.renames($0, to: stated) } == true
    // A patient with studies that never had the former alias may be a twin.
    let isRefiled = old.map { alias in
      PatientMatch.keepsPerson(from: alias, to: stated)
        && target.map { hasOnlyStudies($0, formerlyOf: alias) } != false
    }
    if let old,
      PatientMatch.provesPerson(
        from: old, to: stated, of: record, joining: target.flatMap { register[$0] },
        isSole: isSole),
      record.add(stated)
    {
      if let target { try await merge.merge(current, into: target) }
      let hasObjected = PatientTraits(old).id.isEmpty && draft.isWithheld(study)
      let id = try await give(study, to: target ?? current, isPresent: true)
      // Further studies of a patient who had no id are found by the new one.
      for other in register.studies(of: id) where PatientConsent(of: other, in: draft).study != nil
      {
        try register.assign(other, to: id)
      }
      try await PatientObjections(register).extend(around: id, hasObjected: hasObjected)
    } else if isSole, isUnidentified || isRefiled == true && !isRenamed {
      // The former alias does not go on to name the person: it may be that of a twin, and the id of
      // an emergency may be given out again.
      let hasObjected = draft.isWithheld(study)
      let id = try await give(study, to: target)
      try await merge.merge(current, into: id, keepsAliases: false)
      try await PatientObjections(register).extend(around: id, hasObjected: hasObjected)
    } else if isSole, isRenamed {
      register.edit(current) { $0.aliases.removeAll { $0 == old } }
      try await give(study, to: current, isPresent: true)
    } else {
      return false
    }
    return true
  }

  /// Whether each study of a loaded patient has replaced files that state this alias.
  private func hasOnlyStudies(_ id: PatientID, formerlyOf alias: PatientAlias) -> Bool {
    let former = register.objects(of: id).filter {
      PatientMatch.fits(PatientAlias(id: $0.common.patient.id, of: $0.common.dicom), alias)
        && $0.view?.hidden.isEmpty == false
    }
    return Set(former.map(\.lineage.study)) == register.studies(of: id)
  }
}
