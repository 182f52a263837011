import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages

/// Gives each waiting report to its study when that arrives, and drops those that have expired.
struct WaitingReports: Sendable {
  let owner: Owner

  private static let tokensAtOnce = 250

  /// Returns the job, whose items are the tokens of accession numbers. Its searches find what has
  /// expired, and what another owner or an ended process has missed.
  func job() -> Job<[UInt8]> {
    let search = JobSearch(scope: .site, pauses: .growing(from: .seconds(10), to: .seconds(1800))) {
      position -> JobPage<[UInt8]> in
      let page = try await page(after: position, .background())
      return JobPage(Self.tokens(of: page.rows), next: page.next.isEmpty ? nil : page.next)
    }
    let job = Job(
      "waiting reports", backlog: JobBacklog(settling: .seconds(1)), batchSize: Self.tokensAtOnce,
      retries: JobRetries(raisesAlert: true), search: search
    ) { try await settle($0.items) }
    // A report and its study can arrive at the same time, so both count.
    return job.woken(by: owner.commits) { commit in
      let waiting = commit.rows.filter { $0.facts.type == WaitingPart.rowType.number }
      return (commit.record?.tokens ?? []) + waiting.flatMap(\.facts.tokens)
    }
  }

  func settleAll() async throws {
    var after: [UInt8] = []
    repeat {
      let page = try await page(after: after, .background())
      for part in Self.tokens(of: page.rows).parts(of: Self.tokensAtOnce) { try await settle(part) }
      after = page.next
    } while !after.isEmpty
  }

  private static func tokens(of rows: [SealedRow]) -> [[UInt8]] {
    Set(rows.flatMap { $0.facts?.tokens ?? [] }).sorted { $0.lexicographicallyPrecedes($1) }
  }

  /// Lists a page of the waiting reports.
  func list(after: [UInt8], _ context: CallContext) async throws
    -> WaitingReportPage
  {
    let page = try await page(after: after, context)
    let draft = try Draft(at: owner, context)
    try await draft.load([], .samples, typed: page.rows.flatMap { $0.facts?.tokens ?? [] })
    let names = Set(page.rows.map(\.name))
    let reports = WaitingChange.all(in: draft).filter { names.contains($0.rows[0]) }.map {
      WaitingReport(
        accession: $0.accession, patientIDs: Array(($0.change.target?.patientIDs ?? []).prefix(2)),
        receivedAtMilliseconds: $0.receivedAt.milliseconds,
        expiresAtMilliseconds: $0.expiresAt.milliseconds)
    }
    return WaitingReportPage(reports: reports, next: page.next)
  }

  private func page(after: [UInt8], _ context: CallContext)
    async throws -> (rows: [SealedRow], next: [UInt8])
  {
    let request = ReadRowsRequest(selection: .type(WaitingPart.rowType.number), id: after)
    let rows = try await owner.rows.read(request, context).rows
    let last = rows.last?.id ?? []
    return (rows, after.lexicographicallyPrecedes(last) ? last : [])
  }

  /// Delivers or drops the reports that wait for these accession numbers, if their time has come.
  func settle(_ tokens: [[UInt8]]) async throws {
    let committer = Committer(.label, at: owner, .background())
    try await committer.attempting { draft in
      try await draft.load([], .samples, typed: tokens)
      var waiting = WaitingChange.all(in: draft)
      if waiting.isEmpty { return }
      let erased = try await WaitingChange.areErased(
        waiting.map { ($0.change, $0.receivedAt) }, in: draft)
      var ended = zip(waiting, erased).filter(\.1).map(\.0)
      waiting = zip(waiting, erased).filter { !$1 }.map(\.0)
      let labelling = Labelling(draft: draft, command: committer.command.id)
      for part in waiting.parts(of: RowLimits.targets) {
        for (one, outcome) in zip(part, try await labelling.plan(part.map(\.change))) {
          if outcome.failure == nil || one.expiresAt < Runtime.clock.wallTime() {
            ended.append(one)
          }
        }
      }
      for name in ended.flatMap(\.rows) { draft[name].delete() }
      try await committer.commit(draft)
    }
  }
}

/// Delivers the reports that an upload's lookup has found, so that they are there when it is
/// answered. After a failure the job does it.
struct WaitingReportRule: CommitRule {
  func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]
  {
    [naming.token(.accession, file.dicom?.accession ?? "")]
  }

  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    guard record != nil else { return }
    let tokens = Set(draft.storedRows(of: WaitingPart.rowType).flatMap(\.facts.tokens))
    if !tokens.isEmpty { try await WaitingReports(owner: draft.owner).settle(Array(tokens)) }
  }
}
