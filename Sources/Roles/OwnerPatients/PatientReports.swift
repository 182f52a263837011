import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers `GetPatients`. A patient without a row is shown with the one that it will get.
struct PatientReports {
  private let call: ServerCall<GetPatientsRequest, PatientReport>
  private let owner: Owner
  private let request: GetPatientsRequest
  /// The studies, series and files that the request names, by their studies.
  private var namedIDs: [StudyID: [[UInt8]]] = [:]
  private var sent: Set<PatientID> = []
  /// The selected patients who have a study in doubt. Their reports always have their studies.
  private var withDoubtfulStudies: Set<PatientID> = []

  private static let patientsAtOnce = 32
  /// The size of a report's studies above which they lose their texts, to fit one message.
  private static let studyBytes = 768 << 10

  static func answer(_ call: ServerCall<GetPatientsRequest, PatientReport>, at owner: Owner)
    async throws
  {
    let request = try await call.receiveMessage()
    if let roles = call.context.caller?.roles, !roles.contains(.uploader) {
      // An officer must see whom an erasure takes, but must not search for people.
      guard roles.contains(.officer), request.namesOnlyIDs else {
        throw RPCError(.permissionDenied, "this needs the role uploader")
      }
    }
    var reports = Self(call: call, owner: owner, request: request)
    try await reports.send(try await reports.selected())
  }

  private mutating func selected() async throws -> [PatientID] {
    let draft = try Draft(at: owner, call.context)
    let register = PatientRegister(draft)
    let subjects: [Subject]
    switch request.selection {
    case .doubtful:
      try await draft.load([], .samples, typed: [PatientRegister.doubtMark])
      let limit = request.after.isEmpty ? Int(request.limit) : 0
      let patients = try await DoubtfulStudies(draft: draft).all(limit: limit).values
      withDoubtfulStudies = Set(patients.map(register.survivor))
      return withDoubtfulStudies.union(register.holders(of: PatientRegister.doubtMark)).sorted()
        .filter { request.after.lexicographicallyPrecedes($0.bytes) }
    case .target(let target):
      subjects = try await TargetResolver(draft).resolve([target], .samples)[0].get()
    case nil:
      let targets = request.ids.map { SubjectTarget(name: .id($0)) }
      subjects = try await TargetResolver(draft).resolve(targets, .samples)
        .flatMap { (try? $0.get()) ?? [] }
    }
    for subject in subjects where subject.level != .patient {
      for study in Set(draft.found.objects(of: subject).map(\.lineage.study)) {
        namedIDs[study, default: []].append(subject.bytes)
      }
    }
    var seen: Set<PatientID> = []
    return subjects.flatMap(draft.found.objects(of:))
      .map { register.survivor(of: $0.lineage.patient) }.filter { seen.insert($0).inserted }
  }

  private mutating func send(_ ids: [PatientID]) async throws {
    var room = request.limit == 0 ? Int.max : Int(request.limit)
    var onlyDoubtful = false
    if case .doubtful = request.selection { onlyDoubtful = true }
    for part in ids.parts(of: Self.patientsAtOnce) where room > 0 {
      let register = PatientRegister(try Draft(at: owner, call.context))
      try await register.load(part)
      try await register.load(part.flatMap { register[$0]?.doubtedPatients ?? [] })
      if !request.withoutStudies { try await register.loadObjects(of: part.prefix(room)) }
      for id in part where room > 0 {
        let report = try await self.report(on: id, register)
        if onlyDoubtful, !report.hasDoubts || !register.hasStudies(id) { continue }
        let doubted = request.withCandidates ? try await candidates(in: report, register) : []
        room -= 1
        if sent.insert(id).inserted { try await send(report) }
        for other in doubted where sent.insert(other).inserted {
          try await send(try await self.report(on: other, register))
        }
      }
    }
  }

  /// Returns the stored patients whom the doubts of a report name.
  private func candidates(in report: PatientReport, _ register: PatientRegister) async throws
    -> [PatientID]
  {
    let named = report.studies.flatMap(\.doubts).compactMap { PatientID($0.otherPatient) }
    try await register.load(named)
    let others = named.map(register.survivor)
    try await register.load(others)
    return (report.record?.doubtedPatients ?? []) + others.filter(register.hasStudies)
  }

  private func send(_ report: PatientReport) async throws {
    call.context.audit(files: [report.patientID])
    try await call.send(report)
  }

  private func report(on id: PatientID, _ register: PatientRegister) async throws -> PatientReport {
    let draft = register.draft
    try await register.adopt([id])
    let members = [id] + (register[id]?.formerIDs ?? []).compactMap { PatientID($0) }
    let hasStudies = !request.withoutStudies || withDoubtfulStudies.contains(id)
    let needsStudies = hasStudies || register[id]?.hasSeveralPeople != false
    if needsStudies { try await register.loadObjects(of: members) }
    let objects = members.flatMap { draft.found.objects(of: .patient($0)) }
    var studies = register.statements(in: objects)
    let issuers = Set(register[id]?.confirmed.map(\.issuer) ?? [])
    if register[id]?.hasSeveralPeople != false || issuers.count > 1 {
      try await register.read(&studies)
    }
    var record = register[id] ?? studies.record
    // A row has only the beginning of each split, and some of its studies may be gone.
    let splits = record.hasSeveralPeople ? studies.splits : []
    let isKnown = !splits.isEmpty || studies.allSatisfy(\.isRead)
    record.doubts =
      try await register.openDoubts(of: id)
      + (isKnown ? splits : record.doubts.filter(\.otherPatient.isEmpty))
    for label in Set(objects.compactMap { $0.view?.labels()[Label.patient] }).sorted() {
      record.add(PatientAlias(id: PatientTraits.id(from: label), isUnconfirmed: true))
    }
    let withheld = objects.contains { $0.view?.isWithheld == true }
    var report = PatientReport(patientID: id.bytes, record: record, withheld: withheld)
    guard hasStudies else { return report }
    let byStudy = Dictionary(grouping: objects, by: \.lineage.study)
    report.studies = studies.map { describe($0, byStudy[$0.study] ?? [], of: record) }
    let holds = try await draft.holds(under: report.studies.map(\.studyID))
    for (at, study) in report.studies.enumerated() {
      let own = holds[study.studyID] ?? []
      report.studies[at].holdIDs = own.map(\.id)
      report.holds += own.filter { !report.holds.contains($0) }
    }
    if report.encodedByteCount > Self.studyBytes {
      report.studies = report.studies.map {
        PatientStudy(
          studyID: $0.studyID, date: $0.date, counts: $0.counts, namedIDs: $0.namedIDs,
          holdIDs: $0.holdIDs, doubts: $0.doubts)
      }
    }
    return report
  }

  private func describe(_ study: StudyStatement, _ objects: [FoundObject], of record: PatientRecord)
    -> PatientStudy
  {
    let dicom = study.witness.common.dicom ?? DicomAttributes()
    let visible = objects.filter { $0.view?.visibleFiles != 0 }
    let modalities = (visible.isEmpty ? objects : visible).compactMap(\.common.dicom?.modality)
    var stated = study.alias
    if !study.isRead { stated.issuer = record.alias(fitting: stated)?.issuer ?? "" }
    if stated.id.isEmpty { stated.id = dicom.patientID }
    return PatientStudy(
      studyID: study.study.bytes, date: study.values.date, description: study.values.description,
      accession: study.values.accession, modalities: Set(modalities).subtracting([""]).sorted(),
      counts: SubjectCounts(
        series: UInt64(Set(visible.map(\.lineage.series)).count),
        files: UInt64(visible.reduce(0) { $0 + ($1.view?.visibleFiles ?? 0) })),
      stated: stated, namedIDs: namedIDs[study.study] ?? [],
      doubts: visible.first?.view?.doubts ?? [])
  }
}

extension GetPatientsRequest {
  fileprivate var namesOnlyIDs: Bool {
    switch selection {
    case .doubtful: return false
    case nil: return ids.allSatisfy { Subject($0) != nil }
    case .target(let target):
      guard case .id(let id) = target.name else { return false }
      return target == SubjectTarget(name: .id(id)) && Subject(id) != nil
    }
  }
}
