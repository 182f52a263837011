import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Compares studies that a PACS lists with the archive
/// (docs/operate/mirror.md#how-studies-are-found).
///
/// The answers say which values differ, but never what is stored, because a gateway asks.
struct StudyCheck {
  private let draft: Draft
  private let studies: [ListedStudy]
  private let readsContent: Bool

  init(_ draft: Draft, _ request: CompareStudiesRequest) {
    self.draft = draft
    studies = request.studies
    readsContent = request.readsContent
  }

  func answers() async throws -> [StoredStudy] {
    let series = studies.flatMap(\.series)
    let counts = [studies.count, series.count, series.reduce(0) { $0 + $1.instanceUids.count }]
    guard counts.allSatisfy({ $0 <= RowLimits.targets }) else {
      throw RPCError(
        .invalidArgument, "a call may name \(RowLimits.targets) studies, series and instances")
    }
    return try await series.isEmpty ? summaries() : instances()
  }

  /// Answers from the masters' records, without reading a shadow.
  private func summaries() async throws -> [StoredStudy] {
    let ids = studies.map { draft.naming.studyID(uid: $0.studyUid) }
    try await draft.load(ids.map(\.bytes), .objects)
    // An object loses its shadows or its key as a whole, so one file stands for it.
    let samples = ids.map { id in
      draft.found.objects(of: .study(id)).compactMap { draft.visibleFiles(of: $0).first }
        .compactMap { FileID($0.file.fileID) }
    }
    for part in Array(samples.joined()).parts(of: RowLimits.targets) {
      try await draft.findLost(among: part)
    }
    var answers: [StoredStudy] = []
    for (study, (id, files)) in zip(studies, zip(ids, samples)) {
      var answer = StoredStudy(
        files: UInt64(draft.found.counts(id.bytes).files),
        isIntact: draft.lost.isDisjoint(with: files))
      for object in draft.found.objects(of: .study(id))
      where draft[object.row].facts.removed.count < object.record.fileCount {
        let common = object.common
        if common.dicom == nil || !common.damage.isEmpty { answer.isIntact = false }
        let values = ListedValues(of: common.dicom ?? DicomAttributes(), listed: study)
        answer.differences |= try await addingPatient(to: values, of: object, study).rawValue
      }
      answers.append(answer)
    }
    return answers
  }

  private func instances() async throws -> [StoredStudy] {
    let questions = studies.flatMap { study in
      study.series.map {
        SeriesQuestion(study: study.studyUid, series: $0.seriesUid, instances: $0.instanceUids)
      }
    }
    var found = try await StoredCheck.states(of: questions, in: draft)[...]
    let unreadable = try await unreadable(among: found.flatMap(\.files).compactMap { $0?.copy })
    var answers: [StoredStudy] = []
    for study in studies {
      var answer = StoredStudy()
      for series in study.series {
        let own = found.removeFirst()
        if own.removedLevels.contains(.study) { answer.removed = true }
        if own.isRemoved { answer.removedSeries.append(series.seriesUid) }
        for (place, var state) in own.instances.enumerated() {
          if let (copy, dicom) = own.files[place] {
            let values = ListedValues(of: dicom, listed: study, series: series, at: place)
            state.differences = try await addingPatient(to: values, of: copy.object, study).rawValue
            if unreadable.contains(copy.file.fileID) { state.intact = false }
          }
          answer.instances.append(state)
        }
      }
      try await markRejected(in: &answer, of: study)
      answers.append(answer)
    }
    return answers
  }

  /// Counts the instances that a stored rejection note keeps out as removed.
  private func markRejected(in answer: inout StoredStudy, of study: ListedStudy) async throws {
    let id = draft.naming.studyID(uid: study.studyUid)
    guard draft.found.counts(id.bytes).files > 0 else { return }
    let absent = zip(answer.instances.indices, study.series.flatMap(\.instanceUids)).filter {
      let state = answer.instances[$0.0]
      return !state.stored && !state.erased && !state.removed
    }.map { (at: $0, token: draft.naming.token(.instance, $1)) }
    try await draft.load(absent.map(\.token), .samples, study: id)
    for (at, token) in absent { answer.instances[at].removed = draft.found.match(token).rejected }
  }

  /// Adds whether another Patient ID is also unknown for the object's patient. Staff may have made
  /// the PACS's merge here too.
  private func addingPatient(to values: ListedValues, of object: FoundObject, _ study: ListedStudy)
    async throws -> ListedValues
  {
    guard values.contains(.patientID) else { return values }
    let register = PatientRegister(draft)
    try await register.load([object.lineage.patient])
    let id = PatientTraits.id(from: study.patient?.id ?? "")
    let aliases = register[object.lineage.patient]?.aliases.filter { !$0.isUnconfirmed } ?? []
    return aliases.contains { PatientTraits.id(from: $0.id) == id } && !id.isEmpty
      ? values : values.union(.patient)
  }

  /// Returns the ids of the files that are lost, or whose bytes cannot be read now.
  private func unreadable(among copies: [FileCopy]) async throws -> Set<[UInt8]> {
    try await draft.findLost(among: copies.compactMap { FileID($0.file.fileID) })
    var unreadable = Set(draft.lost.map(\.bytes))
    guard readsContent else { return unreadable }
    let files = StoredCopies(draft)
    try await files.open(copies)
    for copy in copies {
      do { try await files.content(of: copy).forEachPiece { _ in } } catch {
        // An outage says nothing about this file.
        let isOutage = (error as? RPCError).map {
          [.unavailable, .deadlineExceeded].contains($0.code) && $0.reason != .notEnoughShadows
        }
        if Task.isCancelled || isOutage == true { throw error }
        unreadable.insert(copy.file.fileID)
      }
    }
    return unreadable
  }
}
