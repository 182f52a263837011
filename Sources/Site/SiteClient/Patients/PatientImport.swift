import Base
import Cases
import Enrollment
import Messages
import RPC
import SiteMessages

/// Splits, moves and merges imported studies until they have the patients of a ``PatientTable``.
/// It asks for nothing but declared differences if the upload has placed all studies right.
package struct PatientImport {
  package typealias Change = (PatientAct, ChangePatientsRequest) async throws -> TargetOutcome

  private struct Study {
    let id: [UInt8]
    let relation: PatientTable.Relation
    /// The id of the patient who has the study now.
    var patient: [UInt8]
  }

  /// The stored studies of each person, by the file that stands for the person. The studies with
  /// the present alias come first, and the moved ones last.
  private var people: [[UInt8]: [Study]] = [:]
  private var differences: [PatientTable.Row] = []
  private let command: CommandID
  private let change: Change
  private let hasAlias: ([UInt8]) async throws -> Bool
  /// What could not be done.
  package private(set) var failures: [RPCError] = []

  /// Creates the import of a table.
  ///
  /// - Parameters:
  ///   - rows: the lines of the table.
  ///   - stored: the owner's answer for each imported file, by its SHA-256.
  ///   - command: the id by which the changes can be undone.
  ///   - change: calls the owner.
  ///   - hasAlias: asks the owner whether the patient with an id has a confirmed alias.
  package init(
    _ rows: [PatientTable.Row], stored: [[UInt8]: StoreReply], as command: CommandID,
    change: @escaping Change, hasAlias: @escaping ([UInt8]) async throws -> Bool = { _ in false }
  ) {
    self.hasAlias = hasAlias
    self.command = command
    self.change = change
    differences = rows.filter { $0.relation == .differentPerson }
    for relation in [PatientTable.Relation.study, .mergedStudy, .splitStudy, .movedStudy] {
      for row in rows where row.relation == relation {
        guard let reply = stored[row.file] else {
          failures.append(RPCError(.notStored, "the file \(row.file.hex) is not stored"))
          continue
        }
        people[row.patient, default: []].append(
          Study(id: reply.studyID, relation: relation, patient: reply.patientID))
      }
    }
  }

  /// Makes the changes. Throws if the owner does not answer.
  package mutating func run() async throws {
    let all = people.keys.sorted { $0.lexicographicallyPrecedes($1) }
    // People without an alias come last, so that the others keep the patients of their uploads.
    let nameless = Set(people.filter { $0.value.first?.relation == .splitStudy }.keys)
    let order = all.filter { !nameless.contains($0) } + all.filter(nameless.contains)
    var taken: Set<[UInt8]> = []
    for person in order { try await separate(person, from: &taken) }
    // A merge would take along the studies that must still leave.
    for person in order { try await moveStudies(of: person) }
    for person in order {
      guard let home = home(of: person) else { continue }
      let others = ownPatients(of: person).filter { $0 != home }
      if !others.isEmpty { _ = try await apply(.merge, others, into: home) }
    }
    var declared: Set<Set<[UInt8]>> = []
    for row in differences {
      guard let first = home(of: row.patient), let second = home(of: row.file), first != second,
        declared.insert([first, second]).inserted
      else { continue }
      _ = try await apply(.confirm, [first, second])
    }
  }

  /// Splits the person's studies off each patient who is another person already, or who has an
  /// alias although the person had none.
  private mutating func separate(_ person: [UInt8], from taken: inout Set<[UInt8]>) async throws {
    let isNameless = people[person]?.first?.relation == .splitStudy
    for patient in ownPatients(of: person) {
      var mustLeave = !taken.insert(patient).inserted
      if !mustLeave, isNameless { mustLeave = try await hasAlias(patient) }
      guard mustLeave else { continue }
      var studies = people[person] ?? []
      let leaving = studies.indices.filter {
        studies[$0].patient == patient && studies[$0].relation != .movedStudy
      }
      let holders = try await apply(
        .split, leaving.map { studies[$0].id }, aliases: isNameless ? .dropped : .stated)
      guard let new = holders.first(where: { $0 != patient }) else {
        if !holders.isEmpty {
          failures.append(RPCError(.aborted, "the patient \(patient.hex) was not split"))
        }
        // Further changes would join this person's other studies to a stranger.
        people[person] = nil
        return
      }
      for place in leaving { studies[place].patient = new }
      people[person] = studies
    }
  }

  private mutating func moveStudies(of person: [UInt8]) async throws {
    let moved = (people[person] ?? []).filter { $0.relation == .movedStudy }
    guard let home = home(of: person) else {
      failures += moved.map {
        RPCError(.notStored, "the patient of the study \($0.id.hex) is not stored")
      }
      return
    }
    let astray = moved.filter { $0.patient != home }.map(\.id)
    if !astray.isEmpty { _ = try await apply(.move, astray, into: home) }
  }

  /// Returns the patients of the studies that state the person, each once.
  private func ownPatients(of person: [UInt8]) -> [[UInt8]] {
    var seen: Set<[UInt8]> = []
    return (people[person] ?? []).filter { $0.relation != .movedStudy }.map(\.patient).filter {
      seen.insert($0).inserted
    }
  }

  private func home(of person: [UInt8]) -> [UInt8]? { ownPatients(of: person).first }

  /// Returns the patients who have the studies afterwards, or none after a refusal.
  private mutating func apply(
    _ act: PatientAct, _ ids: [[UInt8]], into: [UInt8]? = nil, aliases: SplitAliases = .unspecified
  ) async throws -> [[UInt8]] {
    let outcome = try await change(
      act,
      ChangePatientsRequest(
        command: command.bytes, subjects: ids.map { SubjectTarget(name: .id($0)) },
        into: into.map { SubjectTarget(name: .id($0)) }, aliases: aliases))
    guard let failure = outcome.failure else { return outcome.ids }
    failures.append(failure.error)
    return []
  }
}
