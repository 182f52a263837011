import Base
import Cases
import Dicom
import Enrollment
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Finds the patients, studies, series and files that people name, for all methods.
///
/// It compares each name with the sealed metadata, because a master could return any object.
package struct TargetResolver {
  package typealias Resolution = Result<[Subject], RPCError>

  private struct Hit {
    let subject: Subject
    let object: FoundObject
  }

  private let draft: Draft
  private let patientDepth: Draft.Depth
  private var naming: SiteNaming { draft.naming }
  private var found: FoundObjects { draft.found }
  private var register: PatientRegister { PatientRegister(draft) }

  package static let notStored = RPCError(
    .notStored, "nothing is stored under this name at this site")

  /// - Parameter patientDepth: how much of the patients with a Patient ID is looked up at least.
  package init(_ draft: Draft, patientDepth: Draft.Depth = .everything) {
    self.draft = draft
    self.patientDepth = patientDepth
  }

  /// Returns the subjects of each target, also removed ones, and loads them to this depth.
  package func resolve(_ targets: [SubjectTarget], _ depth: Draft.Depth) async throws
    -> [Resolution]
  {
    guard (1...RowLimits.targets).contains(targets.count) else {
      throw RPCError(.invalidArgument, "a call takes 1 to \(RowLimits.targets) targets")
    }
    var loaded: Set<[UInt8]> = []
    for (needed, group) in Dictionary(grouping: targets, by: { $0.depth(patientDepth) ?? depth }) {
      let names = group.flatMap { (try? self.names(of: $0)) ?? [] }
      try await draft.load(names, needed, typed: group.flatMap(patientTokens))
      if needed == depth || depth == .samples { loaded.formUnion(names) }
    }
    // `hits(accession:)` needs the number of files in the studies of removed copies.
    let removed = targets.compactMap(\.accession).flatMap {
      found.objects(named: naming.token(.accession, $0))
    }
    .filter { $0.view?.visibleFiles == 0 }
    try await draft.load(Set(removed.map(\.lineage.study.bytes)).subtracting(loaded), .samples)
    let named = Set(targets.flatMap(patients).map(\.bytes)).subtracting(loaded)
    try await draft.load(named, depth)
    loaded.formUnion(named)
    let results = targets.map { target in Result { () throws(RPCError) in try subjects(of: target) }
    }
    let ids = results.flatMap { (try? $0.get()) ?? [] }.map(\.bytes)
    try await draft.load(Set(ids).subtracting(loaded), depth)
    return try await withMergedPatients(results, depth)
  }

  /// Returns the tokens of the rows of the patients whom a target may name.
  private func patientTokens(of target: SubjectTarget) -> [[UInt8]] {
    switch target.name {
    case .patient(let typed):
      let id = PatientTraits.id(from: typed)
      return id.isEmpty ? [] : [naming.consentToken(id).bytes, naming.token(ofOtherID: id)]
    case .id(let id) where Subject(id)?.level == .patient: return [id]
    case .day(let day): return Array(patientTokens(of: day.whole).prefix(1))
    default: return []
    }
  }

  /// Returns the patients whose rows have the target's Patient ID, or its id as a former one. Other
  /// Patient IDs count only if nobody has the id as its own.
  package func patients(namedBy target: SubjectTarget) -> [PatientID] {
    patientTokens(of: target).map(register.holders).first { !$0.isEmpty } ?? []
  }

  /// Lets a patient stand for the whole person while a merge is under way.
  private func withMergedPatients(_ results: [Resolution], _ depth: Draft.Depth) async throws
    -> [Resolution]
  {
    func members(of id: PatientID) -> [PatientID] {
      let survivor = register.survivor(of: id)
      return [survivor] + (register[survivor]?.formerIDs ?? []).compactMap { PatientID($0) }
    }
    var known = Set(results.flatMap { (try? $0.get()) ?? [] }.compactMap(\.patientID))
    // The survivor's row names the others.
    for _ in 0..<2 {
      let new = Set(known.flatMap(members)).subtracting(known)
      try await draft.load(new.map(\.bytes), depth)
      known.formUnion(new)
    }
    return results.map { result in
      result.map { subjects in
        var seen: Set<Subject> = []
        return subjects.flatMap { subject -> [Subject] in
          guard let id = subject.patientID else { return [subject] }
          return (members(of: id) + [id]).map(Subject.patient)
            .filter { $0 == subject || !found.objects(of: $0).isEmpty }
        }.filter { seen.insert($0).inserted }
      }
    }
  }

  /// Returns the sorted ids that an erasure of the target names. A Patient ID also stands for a
  /// patient whose studies were all corrected, because their replaced copies still have that ID.
  /// Throws `SeveralPatients` if the target may cover several people.
  package func erasedIDs(of target: SubjectTarget) async throws -> [[UInt8]] {
    try await PatientRegister.prepare([target], at: draft.owner, draft.context)
    var subjects: [Subject] = []
    let check = PersonCheck(draft: draft, purpose: .destruction)
    switch try await check.confirm(resolve([target], .objects), of: [target])[0] {
    case .success(let confirmed): subjects = confirmed
    case .failure(let error): if error.reason != .notStored { throw error }
    }
    if case .patient(let typed) = target.name {
      let present = subjects.compactMap(\.patientID)
      subjects += try await check.formerPatients(withID: typed, besides: present)
        .map(Subject.patient)
    }
    let ids = Set(subjects.map(\.bytes))
    return ids.sorted { $0.lexicographicallyPrecedes($1) }
  }

  private func names(of target: SubjectTarget) throws(RPCError) -> [[UInt8]] {
    switch target.name {
    case .id(let id) where id.count == FileID.byteCount: [id]
    case .fileDigest(let digest) where digest.count == 32: [naming.fileID(fileDigest: digest).bytes]
    case .uid(let uid) where !uid.isEmpty:
      [naming.studyID(uid: uid).bytes]
        + [.series, .instance, .accession].map { naming.token($0, uid) }
    case .accession(let number) where !number.isEmpty: [naming.token(.accession, number)]
    case .patient(let id): [try naming.consentToken(typed: id).bytes]
    case .day(let day): try names(of: day.whole)
    default:
      throw RPCError(
        .invalidArgument, "a target is an id, a digest, a UID, an accession number or a patient")
    }
  }

  private func subjects(of target: SubjectTarget) throws(RPCError) -> [Subject] {
    var hits = try hits(of: target)
    if !target.patientIDs.isEmpty {
      hits.removeAll { hit in
        let study = draft[.study(hit.object.lineage.study)].content.patient
        let alias = hit.object.view?.labels()[Label.patient]
        let ids = register[hit.object.lineage.patient]?.patientIDs ?? []
        return !target.patientIDs.contains {
          !$0.isEmpty && ($0 == study || $0 == alias || ids.contains($0))
        }
      }
    }
    guard !hits.isEmpty else { throw Self.notStored }
    var seen: Set<Subject> = []
    var subjects: [Subject] = []
    for hit in hits {
      let wider = hit.object.lineage.subjects.first {
        $0.level == target.widenedTo && $0.level.rawValue < hit.subject.level.rawValue
      }
      if wider != nil, hit.subject.level == .file { try verify(file: hit.subject, in: hit.object) }
      if seen.insert(wider ?? hit.subject).inserted { subjects.append(wider ?? hit.subject) }
    }
    return subjects
  }

  /// Throws unless the object has this file. Its description must have been looked up.
  package func verify(file: Subject, in object: FoundObject) throws(RPCError) {
    if naming.fileID(fileDigest: object.common.fileDigest).bytes == file.bytes { return }
    guard found.copies(file.bytes).contains(where: { $0.object === object && $0.opened != nil })
    else { throw RPCError(.notEnoughShadows, "the file cannot be read now; name its series") }
  }

  private func hits(of target: SubjectTarget) throws(RPCError) -> [Hit] {
    let names = try names(of: target)
    switch target.name {
    case .uid(let uid):
      let series = found.objects(named: names[1]).filter { $0.common.dicom?.seriesUid == uid }
      let instances = found.copies(names[2]).filter {
        $0.opened?.metadata.dicom?.instanceUid == uid
      }
      let groups = [
        hits(id: names[0]), series.map { Hit(subject: .series($0.lineage.series), object: $0) },
        hits(files: instances), hits(accession: uid),
      ]
      return try ofOnePatient(groups.first { !$0.isEmpty } ?? [], "UID or accession number")
    case .accession(let number):
      return try ofOnePatient(hits(accession: number), "accession number")
    case .patient(let typed):
      let id = Patient.id(from: typed)
      let objects = found.objects(named: names[0])
      // A study that was corrected still has the token of its former patient.
      var own = objects.filter { draft[.study($0.lineage.study)].content.patient == id }
        .map { Hit(subject: .patient($0.lineage.patient), object: $0) }
      if own.isEmpty || !register.holders(of: names[0]).isEmpty {
        own += patients(namedBy: target).flatMap { hits(id: $0.bytes) }
      }
      let whole = Set(own.map(\.object.lineage.patient))
      return own
        + objects.filter {
          $0.view?.labels()[Label.patient].map(Patient.id) == id
            && !whole.contains($0.lineage.patient)
        }.map { Hit(subject: .study($0.lineage.study), object: $0) }
    case .day(let day): return try hits(on: day, of: target)
    default: return hits(id: names[0]) + patients(namedBy: target).flatMap { hits(id: $0.bytes) }
    }
  }

  /// Returns the study of a patient on a day. Only a confirmed Patient ID counts.
  private func hits(on day: PatientDay, of target: SubjectTarget) throws(RPCError) -> [Hit] {
    let id = Patient.id(from: day.patient)
    let holders = Set(patients(namedBy: target))
    let studies = try hits(of: day.whole).map(\.object).filter { object in
      let isConfirmed =
        day.whole.name != .patient(day.patient) || holders.contains(object.lineage.patient)
        || draft[.study(object.lineage.study)].content.patient == id
      // A corrected study has its former date in removed copies.
      let isPresent =
        object.view?.visibleFiles != 0 || found.counts(object.lineage.study.bytes).files == 0
      return isConfirmed && isPresent
        && CalendarDay(object.common.dicom?.studyDate)?.text == day.date
    }
    let all = studies.map { Hit(subject: .study($0.lineage.study), object: $0) }
    let hits = try ofOnePatient(all, "Patient ID")
    let ids = Set(hits.map(\.object.lineage.study)).sorted()
    guard ids.count <= 1 else {
      throw RPCError(
        .invalidArgument,
        "the patient has \(ids.count) studies on this day:"
          + " \(ids.prefix(8).map(\.bytes.shortID).joined(separator: ", ")); name one by its"
          + " accession number")
    }
    return hits
  }

  private func hits(id: [UInt8]) -> [Hit] {
    guard let subject = Subject(id) else {
      guard let objectID = ObjectID(id), let object = found.object(objectID) else { return [] }
      return hits(files: found.files(of: object))
    }
    return found.objects(named: id).filter { object in
      object.lineage.subjects.contains(subject)
        || found.copies(id).contains { $0.object === object }
    }.map { Hit(subject: subject, object: $0) }
  }

  private func hits(files: [FileCopy]) -> [Hit] {
    files.compactMap { copy in
      FileID(copy.file.fileID).map { Hit(subject: .file($0), object: copy.object) }
    }
  }

  /// Returns the studies with this accession number. After a correction only removed copies have
  /// the former number, which then no longer names the study.
  private func hits(accession: String) -> [Hit] {
    found.objects(named: naming.token(.accession, accession))
      .filter { $0.common.dicom?.accession == accession }
      .filter { $0.view?.visibleFiles != 0 || found.counts($0.lineage.study.bytes).files == 0 }
      .map { Hit(subject: .study($0.lineage.study), object: $0) }
  }

  /// Returns the hits, or throws `SeveralPatients` if they are not of one patient. Removed copies
  /// count only if there are no others, because a correction leaves them behind.
  private func ofOnePatient(_ all: [Hit], _ name: String) throws(RPCError) -> [Hit] {
    let visible = all.filter { $0.object.view?.visibleFiles != 0 }
    let hits = visible.isEmpty ? all : visible
    let patients = Set(
      hits.map { hit in
        let id = draft[.study(hit.object.lineage.study)].content.patient
        return id.isEmpty ? "\(hit.object.lineage.patient)" : id
      })
    let people = Set(hits.map { register.survivor(of: $0.object.lineage.patient) })
    guard patients.count <= 1 || people.count == 1 else {
      throw RPCError(
        .severalPatients, "\(people.count) patients have this \(name): \(people.listed)")
    }
    return hits
  }
}

extension SubjectTarget {
  package var accession: String? {
    switch name {
    case .uid(let text), .accession(let text): text
    default: nil
    }
  }

  /// The depth of the lookup that resolves the target, or nil if any depth will do.
  fileprivate func depth(_ ofPatient: Draft.Depth) -> Draft.Depth? {
    switch name {
    case .patient: ofPatient
    case .day: .objects
    case .id(let id) where Subject(id) == nil: .everything
    case .uid: .descriptions
    default: widenedTo == .unspecified ? nil : .descriptions
    }
  }
}

extension PatientDay {
  /// The target that names the whole patient.
  fileprivate var whole: SubjectTarget {
    let id = [UInt8](hex: patient) ?? []
    return SubjectTarget(name: Subject(id)?.level == .patient ? .id(id) : .patient(patient))
  }
}

extension TargetOutcome {
  /// Runs the edit for one target, and records an error as the outcome, so that other targets go
  /// on.
  init(
    _ resolution: TargetResolver.Resolution, edit: ([Subject], inout TargetOutcome) throws -> Void
  ) {
    self.init()
    do {
      let subjects = try resolution.get()
      ids = subjects.prefix(16).map(\.bytes)
      try edit(subjects, &self)
    } catch {
      failure = ItemFailure(error)
    }
  }
}

extension SubjectCounts {
  init(of files: [FileCopy]) {
    let series = Set(files.map(\.object.lineage))
    self.init(
      patients: UInt64(Set(series.map(\.patient)).count),
      studies: UInt64(Set(series.map(\.study)).count), series: UInt64(series.count),
      files: UInt64(files.count))
  }
}
