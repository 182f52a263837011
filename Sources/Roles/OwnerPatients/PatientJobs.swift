import Base
import Jobs
import OwnerCore

extension Backfill {
  /// The job that gives rows to the patients of format 1, and completes merges that were cut off.
  static let patients = Backfill(
    name: "patients", level: .patient, mark: PatientRegister.adoptedMark,
    fill: { subject, draft in
      guard let id = subject.patientID else { return }
      let register = PatientRegister(draft)
      draft.patients.loaded.insert(id)
      if register.survivor(of: id) != id { return try await register.resumeMerge(of: id) }
      try await register.adopt([id])
      guard register.isAdopted(id) else { throw PatientRegister.unreadable(id) }
    })
}

/// Takes the names of erased and expired studies out of the rows of patients who are proposed for a
/// split.
struct ProposedSplits: Sendable {
  let owner: Owner

  func job() -> Job<PatientID> {
    let search = JobSearch(scope: .site, pauses: .every(.hours(1))) { _ in
      JobPage(try await patients())
    }
    return Job(
      "proposed splits", priority: .background, retries: JobRetries(raisesAlert: true),
      search: search
    ) { try await update($0.items[0]) }
  }

  func patients() async throws -> [PatientID] {
    let mark = PatientRegister.doubtMark
    let all = PatientRegister(try Draft(at: owner, .background()))
    try await all.draft.load([], .samples, typed: [mark])
    return all.holders(of: mark).filter { all[$0]?.hasSeveralPeople == true }
  }

  func update(_ id: PatientID) async throws {
    let committer = Committer(.derive, at: owner, .background())
    try await committer.attempting { draft in
      let register = PatientRegister(draft)
      try await register.load([id])
      try await register.dropDeparted(from: id)
      try await committer.commit(draft)
    }
  }
}
