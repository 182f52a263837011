import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Gives each waiting result to its study when that arrives. It marks the waiting messages that
/// need a person, and drops those that are erased or have expired.
struct WaitingReports: Sendable {
  let owner: Owner

  private static let namesAtOnce = 250

  /// Returns the job, whose items are tokens and ids of rows. Its searches find what is overdue,
  /// and what another owner or an ended process has missed.
  func job() -> Job<[UInt8]> {
    let search = JobSearch(scope: .site, pauses: .growing(from: .seconds(10), to: .seconds(1800))) {
      position -> JobPage<[UInt8]> in
      let page = try await owner.waitingRows(after: position, .background())
      return JobPage(page.rows.map(\.id), next: page.next.isEmpty ? nil : page.next)
    }
    let job = Job(
      "waiting reports", backlog: JobBacklog(settling: .seconds(1)), batchSize: Self.namesAtOnce,
      retries: JobRetries(raisesAlert: true), search: search
    ) { try await settle($0.items) }
    return job.woken(by: owner.commits) { commit in
      (commit.record?.tokens ?? []) + commit.rows.flatMap(Self.names(wokenBy:))
    }
  }

  /// A result and its study can arrive at the same time, so both count. So does a change of a
  /// patient, after which a refused result may fit.
  private static func names(wokenBy row: PlainRow) -> [[UInt8]] {
    if row.name.kind == .study { return [WaitingRoom.token(ofStudy: row.name.id)] }
    if row.facts.deleted { return [] }
    if row.facts.type == WaitingPart.rowType.number { return [row.name.id] }
    guard row.facts.type == PatientRecord.rowType.number, row.version > 1 else { return [] }
    return row.facts.tokens.map(WaitingRoom.token(ofPatient:))
  }

  func settleAll() async throws {
    var after: [UInt8] = []
    repeat {
      let page = try await owner.waitingRows(after: after, .background())
      for part in page.rows.map(\.id).parts(of: Self.namesAtOnce) { try await settle(part) }
      after = page.next
    } while !after.isEmpty
  }

  /// Delivers, marks or drops the messages with these tokens or rows.
  func settle(_ names: [[UInt8]]) async throws {
    // Each sender has its own commit, so that the undo of its work finds the delivered results.
    var done: Set<String> = []
    var hasMore = true
    while hasMore {
      hasMore = try await Committer(.label, at: owner, .background()).attempting { draft in
        let all = try await WaitingRoom(draft).messages(under: names)
        let bySender = Dictionary(grouping: all) { draft.before($0.rows[0]).content.person }
        let senders = Set(bySender.keys).subtracting(done)
        guard let sender = senders.min() else { return false }
        let committer = Committer(.label, by: sender, at: owner, draft.context)
        try await settle(bySender[sender] ?? [], in: draft, by: committer)
        done.insert(sender)
        return senders.count > 1
      }
    }
  }

  private func settle(_ all: [WaitingMessage], in draft: Draft, by committer: Committer)
    async throws
  {
    let room = WaitingRoom(draft)
    let erased = try await room.areErased(all.map { ($0.entry, $0.receivedAt) })
    for (message, isErased) in zip(all, erased) where isErased { room.end(message) }
    let waiting = zip(all, erased).filter { !$1 }.map(\.0)
    // Another job delivers merges, and marks those that it cannot apply.
    var absent = waiting.filter { $0.isMerge && $0.trouble != .refused }
    let labelling = Labelling(draft: draft, command: committer.command.id)
    for part in waiting.filter({ !$0.isMerge }).parts(of: RowLimits.targets) {
      let outcomes = try await labelling.plan(results: part.map(\.entry.change))
      for (message, outcome) in zip(part, outcomes) {
        if outcome.failure == nil {
          room.end(message)
        } else if draft.hasStudy(of: message.entry.change) {
          room.mark(message, with: .refused)
        } else {
          absent.append(message)
        }
      }
    }
    try await expire(absent, in: room)
    try await committer.commit(draft)
  }

  /// Marks the messages without pictures that are overdue, and drops those that have expired.
  private func expire(_ messages: [WaitingMessage], in room: WaitingRoom) async throws {
    let now = Runtime.clock.wallTime()
    var dropped: [String] = []
    for message in messages {
      if message.trouble == .overdue, message.expiresAt < now {
        room.end(message)
        dropped.append(message.rows[0].id.shortID)
      } else {
        room.mark(message, with: message.overdueAt < now ? .overdue : nil)
      }
    }
    // The audit comes before the commit, so that a crash cannot hide the loss.
    for ids in dropped.parts(of: 16) {
      let detail = "no pictures have come within 120 days: \(ids.joined(separator: " "))"
      try await owner.audit?.record(AuditEvent(action: "dropped waiting reports", detail: detail))
    }
  }
}

extension Owner {
  /// Returns a page of the rows of waiting messages, and the position after it.
  func waitingRows(after: [UInt8], _ context: CallContext) async throws
    -> (rows: [SealedRow], next: [UInt8])
  {
    let request = ReadRowsRequest(selection: .type(WaitingPart.rowType.number), id: after)
    let page = try await rows.read(request, context).rows
    let last = page.last?.id ?? []
    return (page, after.lexicographicallyPrecedes(last) ? last : [])
  }
}

/// Delivers the reports that an upload's lookup has found, so that they are there when it is
/// answered. After a failure the job does it.
struct WaitingReportRule: CommitRule {
  func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]
  {
    guard let dicom = file.dicom else { return [] }
    let study = naming.studyID(uid: dicom.studyUid)
    return [naming.token(.accession, dicom.accession), WaitingRoom.token(ofStudy: study.bytes)]
  }

  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    guard let record else { return }
    let rows = draft.storedRows(of: WaitingPart.rowType)
    if rows.isEmpty { return }
    // The lookup may also have brought the patient's results for other studies.
    let series = SeriesID(draft[RowName(.object, record.objectID)].facts.parent)
    let study = series.flatMap { draft.lineage(of: $0)?.study.bytes } ?? []
    let tokens = Set(record.tokens + [WaitingRoom.token(ofStudy: study)])
    let own = rows.filter { !tokens.isDisjoint(with: $0.facts.tokens) }.map(\.name.id)
    if !own.isEmpty { try await WaitingReports(owner: draft.owner).settle(own) }
  }
}
