import Base
import ImagePipeline
import Jobs
import Logging
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Keeps each import of labels whole or absent, although it takes many commits
/// (docs/formats/rows.md#open-imports).
///
/// A row marks the import from its beginning to its end. If its client falls silent, a job undoes
/// its changes. The job compares counts of renewals, so no clocks must agree.
struct ImportKeeper: Sendable {
  /// An import with its number of renewals at one time.
  private struct Sighting: Hashable, Sendable {
    let command: [UInt8]
    let id: [UInt8]
    let renewals: UInt64

    var ticket: ImportTicket { ImportTicket(command: command, id: id) }

    init(_ ticket: ImportTicket, renewals: UInt64) {
      command = ticket.command
      id = ticket.id
      self.renewals = renewals
    }
  }

  let owner: Owner

  /// How long a client may be silent. It renews its import every 5 s.
  private static let patience = Duration.seconds(25)
  /// How long the row of an undone import stays, so that a late client does not report a success.
  private static let memory = Duration.days(14)

  func register(on router: inout Router) {
    router.unary(ImageOwnerMethods.beginLabelImport) { ticket, context in
      try await owner.afterImports(context) { try await begin(ticket, context) }
      return Empty()
    }
    router.unary(ImageOwnerMethods.renewLabelImport) { ticket, context in
      try await renew(ticket, context)
      return Empty()
    }
    router.unary(ImageOwnerMethods.finishLabelImport) { ticket, context in
      try await finish(ticket, context)
      return Empty()
    }
    router.unary(ImageOwnerMethods.abandonLabelImport, admittedBy: owner) { ticket, context in
      AbandonedImport(isUndone: try await abandon(ticket, context))
    }
  }

  // MARK: The client's steps

  private func begin(_ ticket: ImportTicket, _ context: CallContext) async throws {
    guard CommandID(ticket.command) != nil, ticket.id.count == 16 else {
      throw RPCError(.invalidArgument, "an import needs a command and an id")
    }
    try await edit(ticket, context) { draft, open in
      if open?.ticket == ticket { return }
      if open?.isPending == true { throw PendingImports(commands: [ticket.command]) }
      let now = Runtime.clock.wallTime().milliseconds
      let begun = OpenImport(ticket: ticket, state: .running, beganAtMilliseconds: now)
      draft[ticket.row].set(begun, parent: nil)
      // Masters keep the history while this row exists, even with `undo_days = 0`.
      draft[ticket.leaseRow].set(ImportLease(ticket: ticket, renewals: 0), parent: nil)
    }
  }

  private func renew(_ ticket: ImportTicket, _ context: CallContext) async throws {
    try await edit(ticket, context) { draft, _ in
      try await draft.require(ticket, toBe: .running)
      let lease = ImportLease(ticket: ticket, renewals: draft.renewals(of: ticket) + 1)
      draft[ticket.leaseRow].set(lease, parent: nil)
    }
  }

  private func finish(_ ticket: ImportTicket, _ context: CallContext) async throws {
    try await edit(ticket, context) { draft, open in
      // The call is repeated.
      if open == nil { return }
      try await draft.require(ticket, toBe: .running)
      draft[ticket.row].delete()
      draft[ticket.leaseRow].delete()
    }
  }

  /// Ends an import, and undoes its changes. Returns whether none of them is left.
  private func abandon(_ ticket: ImportTicket, _ context: CallContext) async throws -> Bool {
    let found = try await edit(ticket, context) { (draft, open) -> OpenImport? in
      guard var own = open, own.ticket == ticket else { return nil }
      if own.state == .running { own.state = .abandoned }
      draft[ticket.row].set(own, parent: nil)
      return own
    }
    guard let found else { return false }
    if !found.isPending { return true }
    let isUndone: Bool
    do {
      isUndone = try await UndoPlan.takeBack(found, at: owner, context)
    } catch let error as RPCError where error.code == .aborted {
      // The client and the job can undo an import at the same time.
      let open = try await Draft(at: owner, context).imports(of: [ticket.command]).first
      guard open?.ticket != ticket || open?.isPending == false else { throw error }
      return true
    }
    try await edit(ticket, context) { draft, open in
      guard var own = open, own.ticket == ticket else { return }
      own.state = .undone
      draft[ticket.row].set(own, parent: nil)
      draft[ticket.leaseRow].delete()
    }
    return isUndone
  }

  /// Commits a change of an import's rows.
  ///
  /// - Parameter change: gets the draft, and the import that has the ticket's command, if any.
  private func edit<Value>(
    _ ticket: ImportTicket, _ context: CallContext,
    _ change: (Draft, OpenImport?) async throws -> Value
  ) async throws -> Value {
    let committer = Committer(.label, at: owner, context)
    return try await committer.attempting { draft in
      try await draft.load([], .samples, typed: [ticket.row.id, ticket.leaseRow.id])
      let value = try await change(draft, draft.before(ticket.row).value(OpenImport.self))
      try await committer.commit(draft)
      return value
    }
  }

  // MARK: The job

  /// Adds the job. Each sighting waits for a renewal, and the search brings the imports of other
  /// owners and of ended processes.
  func addJob(to queue: JobQueue) {
    let backlog = JobBacklog<Sighting>(settling: Self.patience)
    let search = JobSearch<Sighting>(scope: .site, pauses: .every(.seconds(60))) { _ in
      let sightings = try await pendingImports()
      backlog.add(sightings.filter { !backlog.awaitsAttempt($0) })
      return JobPage<Sighting>([])
    }
    let job = Job<Sighting>(
      "abandoned imports", backlog: backlog, retries: JobRetries(raisesAlert: true), search: search
    ) { batch in
      for sighting in batch.items {
        if let later = try await examine(sighting) { backlog.add([later]) }
      }
    }
    queue.add(job.woken(by: owner.commits) { commit in commit.rows.compactMap(Self.sighting) })
  }

  private static func sighting(in row: PlainRow) -> Sighting? {
    if let lease = row.value(ImportLease.self), let ticket = lease.ticket {
      return Sighting(ticket, renewals: lease.renewals)
    }
    guard let open = row.value(OpenImport.self), open.state == .running, let ticket = open.ticket
    else { return nil }
    return Sighting(ticket, renewals: 0)
  }

  /// Returns the imports that need watching, and deletes the old rows of undone ones.
  private func pendingImports() async throws -> [Sighting] {
    var all: [OpenImport] = []
    try await owner.forEach(OpenImport.self, .background()) { all.append($0) }
    let oldest = (Runtime.clock.wallTime() - Self.memory).milliseconds
    var sightings: [Sighting] = []
    for found in all where found.isPending || found.beganAtMilliseconds < oldest {
      guard let ticket = found.ticket else { continue }
      try await edit(ticket, .background()) { draft, open in
        guard open == found else { return }
        if found.isPending {
          sightings.append(Sighting(ticket, renewals: draft.renewals(of: ticket)))
        } else {
          draft[ticket.row].delete()
        }
      }
    }
    return sightings
  }

  /// Undoes an import that was not renewed since the sighting. Otherwise returns a new sighting.
  private func examine(_ sighting: Sighting) async throws -> Sighting? {
    let ticket = sighting.ticket
    let draft = try Draft(at: owner, .background())
    try await draft.load([], .samples, typed: [ticket.row.id, ticket.leaseRow.id])
    guard let open = draft.before(ticket.row).value(OpenImport.self), open.ticket == ticket,
      open.isPending
    else { return nil }
    let renewals = draft.renewals(of: ticket)
    if open.state == .running, renewals != sighting.renewals {
      return Sighting(ticket, renewals: renewals)
    }
    let isUndone = try await abandon(ticket, .background(seconds: 3600))
    owner.logger.warning(
      "abandoned import undone",
      metadata: ["command": "\(ticket.command.shortID)", "completely": "\(isUndone)"])
    if isUndone { return nil }
    // The client is gone, so only an alarm can report the partial import.
    let detail =
      "the import of labels \(ticket.command.shortID) was cut off, and could not be taken back in"
      + " full; import its file again"
    try await owner.audit?.record(
      AuditEvent(action: "partial import", detail: detail, isAlarm: true))
    return nil
  }
}

extension ImportTicket {
  fileprivate var row: RowName { OpenImport.rowType.name(for: command) }
  fileprivate var leaseRow: RowName { ImportLease.rowType.name(for: command) }
}

extension Draft {
  fileprivate func renewals(of ticket: ImportTicket) -> UInt64 {
    guard let lease = before(ticket.leaseRow).value(ImportLease.self), lease.ticket == ticket else {
      return 0
    }
    return lease.renewals
  }
}
