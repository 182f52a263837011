import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers a request to follow announcements, or to preview that.
struct AnnouncementCall {
  /// The error that an announcement was refused after it may have changed the draft.
  private struct SpoiledDraft: Error {
    let index: Int
    let refusal: RPCError
  }

  private let isPreview: Bool
  private let committer: Committer
  private let ticket: ImportTicket
  /// The announcements, each in its usable form or as its refusal.
  private var items: [Result<PatientAnnouncement, RPCError>]

  /// The most announcements about stored patients in one commit.
  private static let changesAtOnce = 100

  static func answer(
    _ request: AnnouncementRequest, isPreview: Bool, at owner: Owner, _ context: CallContext
  ) async throws -> AnnouncementReply {
    guard request.announcements.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call takes at most \(RowLimits.targets) announcements")
    }
    try await owner.rows.requireLevel(
      ClusterLevel.ofHospitalRecords, for: "an announced change of a patient", context)
    let now = Runtime.clock.wallTime()
    var call = Self(
      isPreview: isPreview,
      committer: Committer(.identify, id: CommandID(request.command), at: owner, context),
      ticket: ImportTicket(command: request.command, id: request.importID),
      items: request.announcements.map { stated in
        Result { () throws(RPCError) in try stated.checked(at: now) }
      })
    var reply = AnnouncementReply(command: isPreview ? [] : call.committer.command.id.bytes)
    var count = call.items.count
    while reply.outcomes.count < call.items.count {
      do {
        let (outcomes, undoDays) = try await call.commit(count, from: reply.outcomes.count)
        // A commit may end after one announcement. Reading further ahead than twice the last
        // commit would look up the same patients again and again.
        count = 2 * outcomes.count
        reply.outcomes += outcomes
        reply.undoDays = max(reply.undoDays, undoDays)
        if isPreview { continue }
        let routine = outcomes.count { $0.result == .ignored || $0.result == .unchanged }
        owner.noteRoutine(messages: routine, context)
        let changed = outcomes.filter { $0.result == .applied || $0.result == .doubted }
        context.audit(files: changed.flatMap(\.patientIDs))
      } catch let spoiled as SpoiledDraft {
        call.items[spoiled.index] = .failure(spoiled.refusal)
        count = spoiled.index + 1 - reply.outcomes.count
      }
    }
    return reply
  }

  /// Applies up to `count` announcements in one commit. Returns their outcomes, and `undo_days`.
  private func commit(_ count: Int, from first: Int) async throws -> ([AnnouncementOutcome], UInt32)
  {
    // A preview commits nothing, so all its announcements need one draft.
    let part = items[first...].prefix(isPreview ? items.count : count)
    return try await committer.attempting { draft in
      draft.importID = ticket.id
      let outcomes = try await plan(part, in: draft)
      if isPreview || draft.changes.isEmpty { return (outcomes, 0) }
      if !ticket.id.isEmpty { try await draft.require(ticket, toBe: .running) }
      return (outcomes, try await committer.commit(draft))
    }
  }

  private func plan(_ part: ArraySlice<Result<PatientAnnouncement, RPCError>>, in draft: Draft)
    async throws -> [AnnouncementOutcome]
  {
    let patients = AnnouncedPatients(in: draft)
    try await patients.load(for: part.compactMap { try? $0.get() })
    var outcomes: [AnnouncementOutcome] = []
    var changes = 0
    for (index, item) in zip(part.indices, part) {
      let announcement: PatientAnnouncement
      let named: (former: AnnouncedPatient?, survivor: AnnouncedPatient?)
      do {
        announcement = try item.get()
        named = try await patients.both(of: announcement)
      } catch let refusal as RPCError
        where refusal.refusesAnnouncement || (try? item.get()) == nil
      {
        outcomes.append(AnnouncementOutcome(failure: ItemFailure(refusal)))
        continue
      }
      let outcome: AnnouncementOutcome
      do {
        outcome = try await AnnouncementPlan(announcement, patients.register)
          .apply(former: named.former, survivor: named.survivor)
      } catch let refusal as RPCError where refusal.refusesAnnouncement {
        throw SpoiledDraft(index: index, refusal: refusal)
      }
      outcomes.append(outcome)
      if outcome.result != .ignored { changes += 1 }
      // A merge is completed, and waiting merges follow a new id, before the next announcement.
      let hasNewIDs = announcement.kind != .update && outcome.result == .applied
      if !isPreview, hasNewIDs || changes >= Self.changesAtOnce { break }
    }
    return outcomes
  }
}
