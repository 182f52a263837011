import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Shows people the messages that wait for their pictures, and drops them on request.
struct WaitingList {
  let owner: Owner
  let context: CallContext

  /// Lists a page of all waiting messages.
  func page(after: [UInt8]) async throws -> WaitingReportPage {
    let page = try await owner.waitingRows(after: after, context)
    let draft = try Draft(at: owner, context)
    let names = Set(page.rows.map(\.name))
    let messages = try await WaitingRoom(draft).messages(under: names.map(\.id))
    let reports = try await describe(messages.filter { names.contains($0.rows[0]) }, in: draft)
    return WaitingReportPage(reports: reports, next: page.next)
  }

  /// Lists the first messages that need a person.
  func troubled() async throws -> WaitingReportPage {
    let draft = try await surveyed()
    let messages = try await WaitingRoom(draft)
      .messages(in: draft.storedRows(of: WaitingPart.rowType))
    return WaitingReportPage(reports: try await describe(messages, in: draft))
  }

  /// Counts the messages that need a person, with one lookup of bounded size.
  func count(into status: inout NodeStatusReply) async throws {
    let draft = try await surveyed()
    func count(_ trouble: WaitingMessage.Trouble) -> UInt32 {
      UInt32(trouble.marks.flatMap { draft.rows(withToken: $0) }.count)
    }
    status.refusedReports = count(.refused)
    status.overdueReports = count(.overdue)
    status.hasMoreReports = draft.surveys.values.contains(where: \.isCrowded)
  }

  /// Drops the messages with these ids.
  func drop(_ ids: [[UInt8]]) async throws -> ChangeReply {
    guard (1...RowLimits.targets).contains(ids.count),
      ids.allSatisfy({ $0.count == ObjectLimits.tokenBytes })
    else { throw RPCError(.invalidArgument, "give 1 to \(RowLimits.targets) whole ids") }
    context.audit(detail: ids.prefix(16).map(\.shortID).joined(separator: " "))
    return try await Committer(.label, at: owner, context).run { draft in
      let room = WaitingRoom(draft)
      let wanted = Set(ids)
      let messages = try await room.messages(under: ids).filter { wanted.contains($0.rows[0].id) }
      try await Dismissals(draft: draft).note(waiting: messages)
      for message in messages { room.end(message) }
      let dropped = Set(messages.map { $0.rows[0].id })
      return ids.map { TargetOutcome(changed: dropped.contains($0)) }
    }
  }

  private func surveyed() async throws -> Draft {
    let draft = try Draft(at: owner, context)
    try await draft.load([], .samples, surveyed: WaitingMessage.Trouble.allCases.flatMap(\.marks))
    return draft
  }

  private func describe(_ messages: [WaitingMessage], in draft: Draft) async throws
    -> [WaitingReport]
  {
    var refusals: [[UInt8]: String] = [:]
    let refused = messages.filter { $0.trouble == .refused && !$0.isMerge }
    let labelling = Labelling(draft: draft, isPreview: true)
    for part in refused.parts(of: RowLimits.targets) {
      let outcomes = try await labelling.plan(results: part.map(\.entry.change))
      for (message, outcome) in zip(part, outcomes) {
        guard let error = outcome.failure?.error else { continue }
        refusals[message.key] =
          error.reason == .notStored
          ? "its study has come under another Patient ID" : error.message.shortened(toBytes: 300)
      }
    }
    return messages.map { message in
      var ids: [String] = []
      for alias in message.people where !ids.contains(alias.id) { ids.append(alias.id) }
      var report = WaitingReport(
        accession: message.entry.change.studyName, patientIDs: Array(ids.prefix(2)),
        receivedAtMilliseconds: message.receivedAt.milliseconds,
        expiresAtMilliseconds: message.trouble == .refused ? 0 : message.expiresAt.milliseconds)
      report.id = message.rows[0].id
      report.isMerge = message.isMerge
      switch message.trouble {
      case .refused?:
        report.reason = refusals[message.key] ?? "it could not be applied when its pictures came"
      case .overdue?: report.reason = "no pictures have come within 90 days"
      case nil: break
      }
      return report
    }
  }
}
