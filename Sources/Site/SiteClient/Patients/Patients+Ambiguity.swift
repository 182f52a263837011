import Base
import Cases
import Enrollment
import Messages
import RPC
import SiteMessages

/// Refusing a name that may mean several people.
extension Patients {
  /// The most refusals of one call that get their candidates. Each takes further calls.
  private static let explainedRefusals = 10

  /// Adds names, birth dates and studies to an owner's refusal of an ambiguous name. The owner
  /// states only ids, because its errors reach the audit. Returns other errors as they are.
  ///
  /// - Parameter target: what was refused. An officer can ask only about its whole id.
  package func explained(_ error: RPCError, of target: SubjectTarget? = nil) async -> RPCError {
    guard error.reason == .severalPatients else { return error }
    // A call without the role would raise an alarm.
    let roles = site.person.roles
    var ids: [[UInt8]] = []
    if case .id(let id) = target?.name, roles.contains(.officer) { ids = [id] }
    let words = error.message.split { !$0.isLetter && !$0.isNumber }.map(String.init)
    for word in words where word.hasPrefix("c") && roles.contains(.uploader) {
      if let id = try? await id(beginning: word) { ids.append(id) }
    }
    guard !ids.isEmpty,
      let found = try? await reports(GetPatientsRequest(withCandidates: true, ids: ids)),
      !found.isEmpty
    else { return error }
    return refusal(error.message, candidates: found)
  }

  func explained(_ outcomes: [TargetOutcome]) async -> [TargetOutcome] {
    var outcomes = outcomes
    let refused = outcomes.indices.filter { outcomes[$0].failure?.error.reason == .severalPatients }
    for place in refused.prefix(Self.explainedRefusals) {
      guard let error = outcomes[place].failure?.error else { continue }
      outcomes[place].failure?.message = await explained(error).message
    }
    return outcomes
  }

  /// Throws `SeveralPatients` unless each Patient ID, and each patient among the ids, is at most
  /// one person. It asks the user's daemon, so a reader or a researcher can call it.
  func requireOnePerson(patientIDs: [String], ids: [[UInt8]]) async throws {
    for id in patientIDs {
      let filter = SeriesFilter(patients: [id])
      let reply = try await site.list(ListSeriesRequest(filter: filter, withOmissions: true))
      var found = PatientReport.all(of: reply.series)
      if found.isEmpty { continue }
      // The person who is meant may be the withheld one.
      let hidden = Set(reply.omissions.map(\.patientID)).subtracting(found.map(\.patientID))
      found += hidden.map { PatientReport(patientID: $0, withheld: true) }
      if !hidden.isEmpty || Self.areSeveral(found) { throw ambiguous(id, found) }
    }
    for part in ids.filter({ Subject($0)?.level == .patient }).calls() {
      for report in PatientReport.all(of: try await site.series(of: part))
      where Self.areSeveral([report]) {
        throw ambiguous(report.patientID.hex, [report])
      }
    }
  }

  /// Whether the patients may be several people. Without rows, only what their studies state tells.
  static func areSeveral(_ reports: [PatientReport]) -> Bool {
    if reports.contains(where: { $0.record != nil }) {
      return reports.count > 1 || reports[0].record?.hasSeveralPeople == true
    }
    let stated = reports.flatMap(\.statedAliases)
    // A pseudonym is also the name. Only a split gives one to two patients.
    if stated.allSatisfy({ !$0.id.isEmpty && $0.name == $0.id }) { return reports.count > 1 }
    let traits = Set(
      stated.map { PatientTraits(name: $0.name, birthDate: $0.birthDate, sex: $0.sex) })
    return traits.contains { one in
      traits.contains { one.difference(from: $0, isStrict: true) != nil }
    }
  }

  func ambiguous(_ name: String, _ found: [PatientReport]) -> RPCError {
    refusal("'\(name.shortened(toBytes: 64))' may mean several people", candidates: found)
  }

  private func refusal(_ cause: String, candidates: [PatientReport]) -> RPCError {
    let shown = candidates.filter(isShown)
    let parts = [shown.candidatesText, shown.count < candidates.count ? "a withheld patient" : ""]
    let list = parts.filter { !$0.isEmpty }.joined(separator: "; ")
    return RPCError(.severalPatients, "\(cause); the candidates are \(list)")
  }
}
