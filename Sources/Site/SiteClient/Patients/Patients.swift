import Base
import Cases
import Enrollment
import Messages
import RPC
import SiteMessages

/// Finds the patients whom people name, and decides who is who (docs/use/patients.md).
package struct Patients: Sendable {
  /// The doubts that wait for staff.
  package struct Doubts: Sendable {
    package var doubts: [OpenDoubt] = []
    package var studies: [DoubtedStudy] = []
    /// Whether the limit may have cut the list.
    package var hasMore = false
    /// The number of doubts that are omitted because a patient is withheld.
    package var withheld = 0
  }

  let site: Site

  /// The time for one call. A patient can have thousands of series.
  private static let seconds = 600

  // MARK: Showing

  /// Returns all patients whom a typed name may mean. Throws `NotStored` if there is none.
  ///
  /// - Parameter name: a Patient ID, an id of any level or its first digits, a UID, or an accession
  ///   number.
  package func find(_ name: String) async throws -> [PatientReport] {
    let found = try await candidates(name).map(\.report).filter(isShown)
    guard !found.isEmpty else { throw Self.unknown(name) }
    return found
  }

  /// Returns the doubts of at most `limit` patients, or of all if that is 0.
  package func doubts(limit: UInt32 = 0, withStudies: Bool = true) async throws -> Doubts {
    let reports = try await reports(
      GetPatientsRequest(
        selection: .doubtful(Empty()), limit: limit, withCandidates: true,
        withoutStudies: !withStudies))
    let all = OpenDoubt.all(in: reports)
    let shown = all.filter { $0.patients.allSatisfy(isShown) }
    var found = Doubts(doubts: shown, withheld: all.count - shown.count)
    found.hasMore = limit > 0 && reports.count(where: \.hasDoubts) >= limit
    for var study in DoubtedStudy.all(in: reports) {
      guard study.patients.allSatisfy(isShown) else {
        found.withheld += 1
        continue
      }
      if withStudies, study.doubt.reason == .statements {
        study.waiting = try await waitingStatements(of: study.study.studyID)
      }
      found.studies.append(study)
    }
    return found
  }

  /// Returns the reports and diagnoses of a study that wait for a decision.
  private func waitingStatements(of study: [UInt8]) async throws -> [String] {
    let texts: [ReportText] = try await site.replies(
      to: ImageOwnerMethods.readWaitingStatements, SubjectTarget(name: .id(study)),
      seconds: Self.seconds)
    return texts.map(\.text)
  }

  /// Returns whom and what an erasure of these ids takes.
  package func preview(ofErasing ids: [[UInt8]]) async throws -> ErasurePreview {
    ErasurePreview(of: ids, reports: try await reports(GetPatientsRequest(ids: ids)))
  }

  // MARK: Deciding

  package func plan(merging names: [String]) async throws -> PatientPlan {
    PatientPlan(merging: try await resolve(names))
  }

  package func plan(splitting names: [String]) async throws -> PatientPlan {
    try await PatientPlan(splitting: resolve(names))
  }

  package func plan(moving names: [String], to patient: String) async throws -> PatientPlan {
    try await PatientPlan(moving: resolve(names), to: resolve([patient])[0])
  }

  package func plan(answering names: [String], with answer: PatientAct) async throws -> PatientPlan
  {
    try await PatientPlan(answering: resolve(names), with: answer)
  }

  /// Carries out a plan as the site's command.
  package func carryOut(_ plan: PatientPlan) async throws -> PatientOutcome {
    var outcome = TargetOutcome(ids: plan.patients.map(\.patientID))
    if let request = plan.request(as: site.command) {
      outcome = try await site.change(plan.act.method, request, count: 1)[0]
    }
    if let failure = outcome.failure { throw failure.error }
    return PatientOutcome(command: site.command, outcome: outcome)
  }

  // MARK: Names

  private func resolve(_ names: [String]) async throws -> [NamedPatient] {
    // Each report has all studies of its patient, so the ids of studies share one question.
    var ids: [String: [UInt8]] = [:]
    for name in names.distinct where names.count > 1 {
      guard let id = try await id(beginning: name), Subject(id)?.level == .study else { continue }
      ids[name] = id
    }
    var patients: [[UInt8]: PatientReport] = [:]
    for some in Array(ids.values).calls() {
      for report in try await reports(GetPatientsRequest(ids: some)) {
        for study in report.studies { patients[study.studyID] = report }
      }
    }
    var named: [String: NamedPatient] = [:]
    for name in names where named[name.withoutOuterBlanks] == nil {
      let found =
        if let id = ids[name], let report = patients[id] {
          [NamedPatient(report, studies: [id])]
        } else {
          try await candidates(name)
        }
      guard found.contains(where: { isShown($0.report) }) else { throw Self.unknown(name) }
      guard found.count == 1 else { throw ambiguous(name, found.map(\.report)) }
      named[name.withoutOuterBlanks] = found[0]
    }
    return names.compactMap { named[$0.withoutOuterBlanks] }
  }

  /// Returns each patient once. A text can be one's Patient ID and another's accession number.
  private func candidates(_ typed: String) async throws -> [NamedPatient] {
    let name = typed.withoutOuterBlanks
    if let id = try await id(beginning: name), case let found = try await named(.id(id)),
      !found.isEmpty
    {
      return found
    }
    let byNumber = try await named(.uid(name))
    do {
      let others = try await named(.patient(name)).filter { one in
        !byNumber.contains { $0.report.patientID == one.report.patientID }
      }
      return byNumber + others.map { NamedPatient($0.report) }
    } catch let error as RPCError where error.reason == .placeholderId && !byNumber.isEmpty {
      return byNumber
    }
  }

  private func named(_ name: SubjectTarget.Name) async throws -> [NamedPatient] {
    do {
      let request = GetPatientsRequest(selection: .target(SubjectTarget(name: name)))
      return try await reports(request).map { report in
        NamedPatient(report, studies: report.studies.filter { !$0.namedIDs.isEmpty }.map(\.studyID))
      }
    } catch let error as RPCError {
      guard error.reason == .notStored else { throw await explained(error) }
      return []
    }
  }

  func id(beginning name: String) async throws -> [UInt8]? {
    guard let prefix = IDPrefix(name), Subject(prefix.first) != nil else { return nil }
    if let whole = prefix.whole { return whole }
    // Only an owner knows removed subjects, but it completes no ids for a server.
    let ids = try await site.complete(
      CompletionRequest(digits: prefix.digits), at: site.isServer ? .imageUser : .imageOwner)
    guard ids.count < 2 else {
      throw RPCError(.invalidArgument, "several ids begin with \(prefix.digits); give more digits")
    }
    return ids.first
  }

  private static func unknown(_ name: String) -> RPCError {
    RPCError(
      .notStored, "no patient or study has the id or number '\(name.shortened(toBytes: 64))'")
  }

  func isShown(_ report: PatientReport) -> Bool { !report.withheld || site.purpose == .care }

  func reports(_ request: GetPatientsRequest) async throws -> [PatientReport] {
    try await site.replies(to: ImageOwnerMethods.getPatients, request, seconds: Self.seconds)
  }
}

extension Site {
  package var patients: Patients { Patients(site: self) }
}
