import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Finds the pooled heads that have learned from a patient who is withheld now
/// (docs/operate/federation.md#if-a-patient-objects).
final class ObjectedHeads: Sendable {
  /// The rows of one campaign's head.
  private struct Head {
    var record: TrainingRecord
    var writtenAt: Timestamp
    var tokens: Set<[UInt8]> = []
  }

  private struct Answer {
    /// The version of the site's exclusions, or empty if the answer is outdated.
    var version: [UInt8] = []
    var time = Timestamp.earliest
    var campaigns: [String] = []
  }

  private let owner: Owner
  private let last = Locked(Answer())
  private let backlog = JobBacklog<Never>()

  /// The name in the record of a head whose campaign has reached its end.
  static let pooledMark = Array("pooled".utf8)
  /// How long another owner's new head may go unnoticed.
  private static let lifetime = Duration.seconds(600)

  init(at owner: Owner) {
    self.owner = owner
    owner.commits.observe { [last] commit in
      guard commit.rows.contains(where: { $0.facts.type == Learners.rowType }) else { return }
      last.withLock { $0.version = [] }
    }
  }

  /// Returns the job that finds the heads if that takes too long for a call.
  func job() -> Job<Never> {
    Job("pooled heads", backlog: backlog, pauses: .never) { [self] in
      try await refresh(.background(seconds: 600))
      return JobStep()
    }
  }

  /// Returns the names of their campaigns. If the masters are slow, it returns the last answer.
  func campaigns() async -> [String] {
    if owner.link.outage == nil {
      do { try await refresh(.background(seconds: 1)) } catch { backlog.searchSoon() }
    }
    return last.withLock { $0.campaigns }
  }

  private func refresh(_ context: CallContext) async throws {
    let known = last.withLock { $0 }
    let now = Runtime.clock.wallTime()
    let reply = try await owner.master.unary(
      MasterCloudMethods.checkExcluded, CheckExcludedRequest(), CallOptions(within: context))
    if reply.version == known.version, now < known.time + Self.lifetime { return }
    let campaigns = try await find(context)
    last.withLock { $0 = Answer(version: reply.version, time: now, campaigns: campaigns) }
  }

  private func find(_ context: CallContext) async throws -> [String] {
    let heads = try await latestHeads(context)
    if heads.isEmpty { return [] }
    let consents = try await owner.rows.read(ReadRowsRequest(selection: .kind(.consent)), context)
    let withheld = consents.rows.filter { $0.facts?.withheld == true }.map(\.id)
    var studies: Set<[UInt8]> = []
    for part in withheld.parts(of: RowLimits.targets) {
      let draft = try Draft(at: owner, context)
      try await draft.load(part, .samples)
      for object in part.flatMap({ draft.found.objects(named: $0) }) {
        studies.insert(Learners.token(for: object.lineage.study.bytes))
      }
    }
    return heads.filter { !$0.tokens.isDisjoint(with: studies) }.map(\.record.campaign).sorted()
  }

  /// Returns the heads whose place no later one has taken.
  private func latestHeads(_ context: CallContext) async throws -> [Head] {
    var heads: [String: Head] = [:]
    try await owner.forEachPage(ofType: TrainingRecord.rowType, context) { rows, cipher in
      for row in rows.compactMap({ try? cipher.open($0) }) {
        guard let record: TrainingRecord = row.value(), record.isHead else { continue }
        let first = Head(record: record, writtenAt: row.writtenAt)
        var head = heads[row.facts.learner] ?? first
        head.writtenAt = min(head.writtenAt, row.writtenAt)
        head.tokens.formUnion(row.facts.tokens)
        heads[row.facts.learner] = head
      }
    }
    let mark = Learners.token(for: Self.pooledMark)
    let pooled = heads.values.filter { $0.tokens.contains(mark) }
    return heads.values.filter { head in
      !pooled.contains { later in
        let isSame = head.record.target.isEmpty || later.record.target == head.record.target
        return isSame && later.writtenAt > head.writtenAt
      }
    }
  }
}
