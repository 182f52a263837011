import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Says whether frozen cases may still be given out, and whose they are now.
struct DatasetPresence: Sendable {
  struct State: Sendable {
    /// The present patient of the series, or nil if the masters give none of its files.
    var patient: PatientID?
    var isAdmitted = false
  }

  /// The site's main catalogue, without withheld patients.
  let view: CatalogueView

  /// Returns the state of each case.
  ///
  /// - Parameter isPseudonymised: asks the gate about each file, which needs a call for each case.
  func states(of cases: [DatasetCase], isPseudonymised: Bool) async throws -> [State] {
    let user = view.access.user
    var access = CaseAccess(
      user: isPseudonymised ? user.pseudonymised : user, context: view.access.context,
      purpose: isPseudonymised ? .research : .browsing)
    access.readsFrozen = true
    let centrals = try cases.map { try Self.central(of: $0) }
    var states = try await view.index.files(centrals).map { file -> State? in
      guard !isPseudonymised, let entry = file?.entry, entry.site == user.site,
        entry.problem.isEmpty
      else { return nil }
      return State(patient: PatientID(entry.patientID), isAdmitted: view.access.admits(entry))
    }
    let unknown = cases.indices.filter { states[$0] == nil }
    let asked = unknown.loading { [access] in try await Self.state(of: cases[$0], access) }
    for try await (at, state) in asked { states[at] = state }
    try access.requireOnline()
    if isPseudonymised {
      let store = DatasetStore(at: user, access.context)
      for (at, isAdmitted) in try await user.approvals.admits(cases, by: store).enumerated()
      where !isAdmitted {
        states[at]?.isAdmitted = false
      }
    }
    return states.map { $0 ?? State() }
  }

  private static func central(of one: DatasetCase) throws -> FileID {
    try FileID(received: Array(one.files.dropFirst(16 * Int(one.central)).prefix(16)))
  }

  private static func state(of one: DatasetCase, _ access: CaseAccess) async throws -> State {
    let fetched: FetchedFile
    do {
      fetched = try await access.reader.batch([central(of: one)], withContents: false).files[0]
    } catch let error as RPCError where error.reason == .notStored { return State() }
    let view = try fetched.view.get()
    guard view.record.site == access.user.site else { return State() }
    if let flaw = view.flaw { throw flaw }
    let ids = one.fileIDs
    let verdicts = try await access.decide(ids.map { ObjectFile(fileID: $0.bytes) }, in: view)
    let permits = verdicts.compactMap { try? $0.get() }
    return State(
      patient: view.lineage.patient,
      isAdmitted: permits.count == ids.count && painting(by: permits) == one.painting)
  }

  /// Returns the digest of the boxes that are painted in a case's files. If it changes, so do the
  /// bytes.
  static func painting(by permits: [Permit]) -> [UInt8] {
    guard permits.contains(where: { !$0.boxes.isEmpty }) else { return [] }
    let digests = permits.flatMap { sha256($0.boxes.flatMap { sha256($0.encoded()) }) }
    return Array(sha256(digests).prefix(8))
  }
}
