import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Applies each waiting merge or change of id when one of its patients gets pictures.
struct WaitingMerges: Sendable {
  let owner: Owner

  private static let namesAtOnce = 250

  /// Returns the job, whose items are ids and tokens of waiting rows. It finds what an upload has
  /// missed, because the merge has arrived at the same time, or because the daemon was lost.
  func job() -> Job<[UInt8]> {
    let search = JobSearch(scope: .site, pauses: .growing(from: .seconds(10), to: .seconds(1800))) {
      position -> JobPage<[UInt8]> in
      let request = ReadRowsRequest(selection: .type(WaitingPart.rowType.number), id: position)
      let page = try await owner.rows.read(request, .background())
      let merges = page.rows.filter { (try? page.cipher.open($0))?.isWaitingMerge == true }
      let last = page.rows.last?.id ?? []
      return JobPage(merges.map(\.id), next: position.lexicographicallyPrecedes(last) ? last : nil)
    }
    let job = Job(
      "waiting merges", backlog: JobBacklog(settling: .seconds(1)), batchSize: Self.namesAtOnce,
      retries: JobRetries(raisesAlert: true), search: search
    ) { try await deliver($0.items, .background()) }
    return job.woken(by: owner.commits) { commit in
      let ids = commit.rows.flatMap { $0.value(PatientRecord.self)?.patientIDs ?? [] }
      let naming = try? owner.naming
      let tokens = ids.compactMap { naming?.consentToken($0).bytes }
      return commit.rows.filter(\.isWaitingMerge).map(\.name.id)
        + tokens.map { WaitingRoom.token(ofPatient: $0) }
    }
  }

  /// Delivers the merges under these ids and tokens whose patients are stored, the earliest first.
  func deliver(_ names: [[UInt8]], _ context: CallContext) async throws {
    let draft = try Draft(at: owner, context)
    let all = try await WaitingRoom(draft).messages(under: names).compactMap { message in
      message.merge?.announcement.map { (row: message.rows[0], announcement: $0) }
    }
    let patients = AnnouncedPatients(in: draft)
    try await patients.load(for: all.map(\.announcement))
    let due = all.filter { patients.mayBeStored($0.announcement) }.sorted {
      $0.announcement.happenedAtMilliseconds < $1.announcement.happenedAtMilliseconds
    }
    for (row, _) in due {
      // The undo of the command that has brought the merge takes it back.
      let committer = Committer(
        .identify, id: draft[row].command, by: draft[row].content.person, at: owner, context)
      do {
        try await change(row, by: committer, apply)
      } catch let refusal as RPCError where refusal.refusesAnnouncement {
        try await change(row, by: committer) { WaitingRoom($1).mark($0, with: .refused) }
      }
    }
  }

  private func change(
    _ row: RowName, by committer: Committer, _ edit: (WaitingMessage, Draft) async throws -> Void
  ) async throws {
    try await committer.attempting { draft in
      guard let message = try await WaitingRoom(draft).messages(under: [row.id]).first else {
        return
      }
      try await edit(message, draft)
      try await committer.commit(draft)
    }
  }

  private func apply(_ message: WaitingMessage, in draft: Draft) async throws {
    guard let waiting = message.merge, let announcement = waiting.announcement else { return }
    let patients = AnnouncedPatients(in: draft)
    try await patients.load(for: [announcement])
    let (former, survivor) = try await patients.both(of: announcement)
    let outcome = try await AnnouncementPlan(waiting: waiting, patients.register)
      .apply(former: former, survivor: survivor)
    if outcome.result != .waiting { WaitingRoom(draft).end(message) }
  }
}

/// Delivers the merges that wait for an id which a commit gives to a patient, so that they are
/// applied when the upload or the announcement is answered. After a failure the job does it.
struct WaitingMergeRule: CommitRule {
  func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]
  {
    [WaitingRoom.token(ofPatient: naming.tokens(of: PatientAlias(id: file.patient.id)).id)]
  }

  /// Notes the waiting merges that a person undoes or drops.
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    guard [.undo, .label].contains(action), !draft.isTakeBack, draft.context.caller != nil else {
      return
    }
    let ended = draft.changes.filter(\.facts.deleted).map { draft.before($0.name) }
      .filter(\.isWaitingMerge).compactMap { $0.value(WaitingPart.self) }
      .compactMap { (try? WaitingAnnouncement(decoding: $0.change))?.announcement }
    if !ended.isEmpty { try await PatientRegister(draft).dismiss(ended) }
  }

  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    let merges = WaitingRoom(draft).loaded.filter(\.isMerge)
    if merges.isEmpty { return }
    let ids = Set(draft.changes.flatMap { $0.value(PatientRecord.self)?.patientIDs ?? [] })
    let due = merges.filter { $0.people.contains { ids.contains($0.id) } }
    if due.isEmpty { return }
    try await WaitingMerges(owner: draft.owner)
      .deliver(due.map { $0.rows[0].id }, committer.unattended.context)
  }
}

extension PlainRow {
  fileprivate var isWaitingMerge: Bool { value(WaitingPart.self)?.isMerge == true }
}
