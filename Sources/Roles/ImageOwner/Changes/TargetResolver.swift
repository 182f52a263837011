import Base
import Cases
import Dicom
import Enrollment
import ImagePipeline
import Messages
import RPC

/// Finds the patients, studies, series and files that people name, for all methods.
///
/// It compares each name with the sealed metadata, because a master could return any object.
struct TargetResolver {
  typealias Resolution = Result<[Subject], RPCError>

  private struct Hit {
    let subject: Subject
    let object: FoundObject
  }

  private let draft: Draft
  private var naming: SiteNaming { draft.naming }
  private var found: FoundObjects { draft.found }

  static let notStored = RPCError(.notStored, "nothing is stored under this name at this site")

  init(_ draft: Draft) { self.draft = draft }

  /// Returns the subjects of each target, also removed ones, and loads them to this depth.
  func resolve(_ targets: [SubjectTarget], _ depth: Draft.Depth) async throws -> [Resolution] {
    guard (1...RowLimits.targets).contains(targets.count) else {
      throw RPCError(.invalidArgument, "a call takes 1 to \(RowLimits.targets) targets")
    }
    var loaded: Set<[UInt8]> = []
    for (needed, group) in Dictionary(grouping: targets, by: { $0.depth ?? depth }) {
      let names = group.flatMap { (try? self.names(of: $0)) ?? [] }
      try await draft.load(names, needed)
      if needed == depth || depth == .samples { loaded.formUnion(names) }
    }
    // `hits(accession:)` needs the number of files in the studies of removed copies.
    let removed = targets.compactMap(\.accession).flatMap {
      found.objects(named: naming.token(.accession, $0))
    }
    .filter { $0.view?.visibleFiles == 0 }
    try await draft.load(Set(removed.map(\.lineage.study.bytes)).subtracting(loaded), .samples)
    let results = targets.map { target in Result { () throws(RPCError) in try subjects(of: target) }
    }
    let ids = results.flatMap { (try? $0.get()) ?? [] }.map(\.bytes)
    try await draft.load(Set(ids).subtracting(loaded), depth)
    return results
  }

  /// Returns the sorted ids that an erasure of the target names. A Patient ID also stands for a
  /// patient whose studies were all corrected, because their replaced copies still have that ID.
  /// Throws `SeveralPatients` if the target may cover several people.
  func erasedIDs(of target: SubjectTarget) async throws -> [[UInt8]] {
    var ids: Set<[UInt8]> = []
    let check = PersonCheck(draft: draft, purpose: .destruction)
    switch try await check.confirm(resolve([target], .objects), of: [target])[0] {
    case .success(let subjects): ids = Set(subjects.map(\.bytes))
    case .failure(let error): if error.reason != .notStored { throw error }
    }
    if case .patient(let typed) = target.name {
      let named = found.objects(named: try naming.consentToken(typed: typed).bytes)
        .filter { $0.common.patient.id == Patient.id(from: typed) }
      let former = named.filter { !ids.contains($0.lineage.patient.bytes) }
      try check.confirm(
        former: former, beside: named.filter { ids.contains($0.lineage.patient.bytes) })
      for object in former {
        ids.insert(naming.patientID(object.common.patient, in: object.lineage.study).bytes)
      }
    }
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
        return !target.patientIDs.contains { !$0.isEmpty && ($0 == study || $0 == alias) }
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
  func verify(file: Subject, in object: FoundObject) throws(RPCError) {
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
      // A study that was corrected still has the token of its former patient.
      return found.objects(named: names[0]).compactMap { object in
        if draft[.study(object.lineage.study)].content.patient == id {
          return Hit(subject: .patient(object.lineage.patient), object: object)
        }
        let isAlias = object.view?.labels()[Label.patient].map(Patient.id) == id
        return isAlias ? Hit(subject: .study(object.lineage.study), object: object) : nil
      }
    default: return hits(id: names[0])
    }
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
    guard patients.count <= 1 else {
      throw RPCError(.severalPatients, "\(patients.count) patients have this \(name)")
    }
    return hits
  }
}

extension SubjectTarget {
  fileprivate var accession: String? {
    switch name {
    case .uid(let text), .accession(let text): text
    default: nil
    }
  }

  /// The depth of the lookup that resolves the target, or nil if any depth will do.
  fileprivate var depth: Draft.Depth? {
    switch name {
    case .patient: .everything
    case .id(let id) where Subject(id) == nil: .everything
    case .uid: .descriptions
    default: widenedTo == .unspecified ? nil : .descriptions
    }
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
