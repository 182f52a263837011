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
/// The answers say which values differ, but never what they are, because a gateway asks.
struct StudyCheck {
  /// A study or a series that is compared without a list of its instances.
  private struct Whole {
    let subject: Subject
    let study: ListedStudy
    var series = ListedSeries()
  }

  private let draft: Draft
  private let request: CompareStudiesRequest
  /// The values that the scans of a study give it, for the studies whose documents needed them.
  private let valuesOfScans = Locked<[StudyID: StudyValues]>([:])

  private var studies: [ListedStudy] { request.studies }

  init(_ draft: Draft, _ request: CompareStudiesRequest) {
    self.draft = draft
    self.request = request
  }

  func answers() async throws -> [StoredStudy] {
    let series = studies.flatMap(\.series)
    let counts = [studies.count, series.count, series.reduce(0) { $0 + $1.instanceUids.count }]
    guard counts.allSatisfy({ $0 <= RowLimits.targets }) else {
      throw RPCError(
        .invalidArgument, "a call may name \(RowLimits.targets) studies, series and instances")
    }
    guard series.isEmpty else { return try await instances() }
    var answers = try await wholeStudies()
    try await addTwins(to: &answers, listing: nil)
    return answers
  }

  private func id(of study: ListedStudy) -> StudyID { draft.naming.studyID(uid: study.studyUid) }

  private func wholeStudies() async throws -> [StoredStudy] {
    let questions = studies.map { Whole(subject: .study(id(of: $0)), study: $0) }
    return try await summaries(of: questions).map {
      StoredStudy(files: $0.files, isIntact: $0.isIntact, differences: $0.differences)
    }
  }

  private func addCountedSeries(to answers: inout [StoredStudy]) async throws {
    var places: [Int] = []
    var questions: [Whole] = []
    for (at, study) in studies.enumerated() {
      for series in study.series where series.isCounted {
        let dicom = DicomAttributes(studyUid: study.studyUid, seriesUid: series.seriesUid)
        let subject = Subject.series(draft.naming.lineage(of: FileMetadata(dicom: dicom)).series)
        var values = series
        values.instanceNumbers = []
        places.append(at)
        questions.append(Whole(subject: subject, study: study, series: values))
      }
    }
    for (at, summary) in zip(places, try await summaries(of: questions)) {
      answers[at].countedSeries.append(summary)
    }
  }

  /// Answers from the masters' records, without reading a shadow.
  private func summaries(of questions: [Whole]) async throws -> [StoredSeries] {
    try await draft.load(questions.map(\.subject.bytes), .objects)
    // An object loses its shadows or its key as a whole, so one file stands for it.
    let samples = questions.map { question in
      draft.found.objects(of: question.subject).compactMap { draft.visibleFiles(of: $0).first }
        .compactMap { FileID($0.file.fileID) }
    }
    for part in Array(samples.joined()).parts(of: RowLimits.targets) {
      try await draft.findLost(among: part)
    }
    var answers: [StoredSeries] = []
    for (question, files) in zip(questions, samples) {
      let study = question.study
      var answer = StoredSeries(
        seriesUid: question.series.seriesUid,
        files: UInt64(draft.found.counts(question.subject.bytes).files),
        isIntact: draft.lost.isDisjoint(with: files))
      for object in draft.found.objects(of: question.subject)
      where draft[object.row].facts.removed.count < object.record.fileCount {
        let common = object.common
        if common.dicom == nil || !common.damage.isEmpty { answer.isIntact = false }
        let values = try await differences(
          of: common.dicom ?? DicomAttributes(), in: object,
          hasStudy: question.subject.level == .study
        ) { ListedValues(of: $0, listed: study, series: question.series) }
        answer.differences |= try await addingPatient(to: values, of: object, study).rawValue
      }
      answers.append(answer)
    }
    return answers
  }

  /// Notes that the PACS has listed the stored files, and names the studies that share their
  /// pictures.
  ///
  /// - Parameter files: the listed files of each study, or nil if the call names no instances.
  private func addTwins(to answers: inout [StoredStudy], listing files: [[FileCopy]]?) async throws
  {
    guard draft.context.isFromGateway, !request.pacs.isEmpty else { return }
    let objects: [[FoundObject]] = studies.indices.map { at in
      (files?[at] ?? []).map(\.object) + draft.found.objects(of: .study(id(of: studies[at])))
    }
    let search = TwinSearch(draft: draft, pacs: request.pacs, isThorough: files != nil)
    let twins = try await search.twins(of: objects, listing: Array((files ?? []).joined()))
    for (at, uids) in twins.enumerated() { answers[at].twinUids = uids }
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
    var listed: [[FileCopy]] = []
    for study in studies {
      var answer = StoredStudy(files: UInt64(draft.found.counts(id(of: study).bytes).files))
      var files: [FileCopy] = []
      for series in study.series {
        let own = found.removeFirst()
        if own.removedLevels.contains(.study) { answer.removed = true }
        if own.isRemoved { answer.removedSeries.append(series.seriesUid) }
        for (place, var state) in own.instances.enumerated() {
          if let (copy, dicom) = own.files[place] {
            let values = try await differences(of: dicom, in: copy.object, hasStudy: false) {
              ListedValues(of: $0, listed: study, series: series, at: place)
            }
            state.differences = try await addingPatient(to: values, of: copy.object, study).rawValue
            if unreadable.contains(copy.file.fileID) { state.intact = false }
            if request.withDigests { state.fileDigest = copy.opened?.metadata.fileDigest ?? [] }
            files.append(copy)
          }
          answer.instances.append(state)
        }
      }
      try await markRejected(in: &answer, of: study)
      answers.append(answer)
      listed.append(files)
    }
    try await addCountedSeries(to: &answers)
    try await addTwins(to: &answers, listing: listed)
    return answers
  }

  /// Counts the instances that a stored rejection note keeps out as removed.
  private func markRejected(in answer: inout StoredStudy, of study: ListedStudy) async throws {
    let id = self.id(of: study)
    guard draft.found.counts(id.bytes).files > 0 else { return }
    let absent = zip(answer.instances.indices, study.series.flatMap(\.instanceUids)).filter {
      let state = answer.instances[$0.0]
      return !state.stored && !state.erased && !state.removed
    }.map { (at: $0, token: draft.naming.token(.instance, $1)) }
    try await draft.load(absent.map(\.token), .samples, study: id)
    for (at, token) in absent { answer.instances[at].removed = draft.found.match(token).rejected }
  }

  /// Compares a file. A document or a derived picture has the values of its study where it states
  /// none. A scan does not, so that a correction which adds a value reaches each scan.
  ///
  /// - Parameter hasStudy: whether the draft has all objects of the file's study.
  private func differences(
    of dicom: DicomAttributes, in object: FoundObject, hasStudy: Bool,
    by compare: (DicomAttributes) -> ListedValues
  ) async throws -> ListedValues {
    let stated = compare(dicom)
    if stated.isDisjoint(with: .ofStudy) || object.common.isScan { return stated }
    let id = object.lineage.study
    var values = valuesOfScans.withLock { $0[id] }
    if values == nil {
      if !hasStudy { try await draft.load([id.bytes], .objects) }
      let chosen = draft.found.objects(of: .study(id)).filter(\.common.isScan).studyValues
      valuesOfScans.withLock { $0[id] = chosen }
      values = chosen
    }
    var completed = dicom
    completed.take(values ?? StudyValues(), onlyMissing: true)
    return compare(completed)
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
    guard request.readsContent else { return unreadable }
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
