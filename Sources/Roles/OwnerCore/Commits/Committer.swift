import Base
import ImagePipeline
import Logging
import Messages
import RPC
import SiteMessages

/// Commits drafts for one command. Every change of stored data goes through this type, so removal
/// budgets and alarms hold for all methods (docs/design/archive.md, section 4). Each commit
/// follows the owner's ``CommitRule``s.
package struct Committer: Sendable {
  package let owner: Owner
  package private(set) var context: CallContext
  package let command: PlainRow.Command
  /// The groups in which small objects are sent, or nil if each goes alone.
  package var groups: ObjectGroups?

  /// The most attempts at one commit. Each concurrent change of the same rows can make one attempt
  /// fail.
  private static let attempts = 32
  private static let conflicts: [Reason?] = [
    .rowChanged, .instanceExists, .instanceRejected, .instanceErased, .patientWithheld,
  ]

  /// - Parameter author: the sender of a waiting message that is applied now. The undo of that
  ///   sender's work then takes the change back too.
  package init(
    _ action: RowAction, id: CommandID? = nil, by author: String? = nil, at owner: Owner,
    _ context: CallContext
  ) {
    self.owner = owner
    self.context = context
    command = PlainRow.Command(action, by: author ?? context.author ?? owner.identity.node, id: id)
  }

  /// A committer that commits even if the caller has given up. Use it for changes that follow from
  /// the stored rows alone, and so cannot undo a later command.
  package var unattended: Committer {
    var committer = self
    committer.context = context.unattended
    return committer
  }

  /// Runs `body` with a new draft until no other commit comes between its reads and its commit.
  package func attempting<Value>(_ body: (Draft) async throws -> Value) async throws -> Value {
    try await owner.rows.requireLevel(context)
    let backoff = Backoff(first: .milliseconds(2), longest: .milliseconds(200))
    var created: Set<RowName> = []
    for failures in 1...Self.attempts {
      let draft = try Draft(at: owner, context)
      // Lookups miss a study that has no object any more.
      for name in created where failures > 2 { try await draft.load(row: name) }
      do { return try await body(draft) } catch let refusal as RPCError
        where Self.conflicts.contains(refusal.reason)
      {
        let new = draft.changes.filter { $0.version == 0 && Subject($0.name.id)?.level == .study }
        created.formUnion(new.map(\.name))
        try await Runtime.clock.sleep(for: backoff.delay(afterFailures: failures))
      }
    }
    throw RPCError(.aborted, "others keep changing the same data; try again")
  }

  /// Plans and commits the changes for the targets of a call.
  package func run(_ plan: (Draft) async throws -> [TargetOutcome]) async throws -> ChangeReply {
    try await attempting { draft in
      let outcomes = try await plan(draft)
      let undoDays = try await commit(draft)
      return ChangeReply(command: command.id.bytes, outcomes: outcomes, undoDays: undoDays)
    }
  }

  /// Writes the draft in as few commits as possible. Returns the masters' `undo_days`, or 0 if the
  /// draft has no changes.
  @discardableResult
  package func commit(_ draft: Draft) async throws -> UInt32 {
    try await complete(draft)
    let changes = nextRows(of: draft)
    let conditions = draft.conditions(besides: changes)
    let kind = DraftKind(of: draft, rows: changes, action: command.action)
    var undoDays: UInt32 = 0
    try await owner.alarms.counting(changes, of: draft, kind, by: command) { rows in
      let parts = rows.parts(ofBytes: RowLimits.commitBytes, sizeBytes: RowCipher.maximumBytes)
      for (index, part) in parts.enumerated() {
        // The first part may change the counts.
        let counts = index == 0 ? draft.tokenCounts(besides: part) : []
        undoDays = try await commit(part, conditions, counts, of: draft, kind) {
          try await owner.rows.send($0, context)
        }.undoDays
      }
    }
    try await followUp(draft)
    return undoDays
  }

  /// Whether the draft is small enough to be committed with an object.
  func fitsObject(_ draft: Draft) -> Bool {
    nextRows(of: draft).reduce(0) { $0 + RowCipher.maximumBytes(of: $1) }
      < RowLimits.commitBytes / 2 - 1024
  }

  private func nextRows(of draft: Draft) -> [PlainRow] {
    draft.changes.map { changed in
      var row = changed.next(by: command)
      if row.name.kind == .labels { row.markLabels(inheritedFrom: draft.before(row.name)) }
      return row
    }
  }

  /// Stores an object together with the draft, which must have the object's row. Returns the size
  /// of the object's shadows in bytes.
  package func commit(_ draft: Draft, with object: SealedObject) async throws -> UInt64 {
    try await complete(draft, storing: object.record)
    let rows = nextRows(of: draft)
    let kind = DraftKind(of: draft, rows: rows, action: command.action)
    var shadowBytes: UInt64 = 0
    _ = try await commit(
      rows, draft.conditions(besides: rows), draft.tokenCounts(besides: rows), of: draft, kind,
      storing: object.record
    ) { commit in
      var record = object.record
      // The index key (K_IDX) may have got a new version since the object was sealed.
      let keys = owner.keys.ring
      if record.pictures.first?.code?.indexKeyVersion != keys.current(.index)?.version {
        let cipher = PictureCipher(ObjectKeys(own: object.key))
        record.pictures = try ObjectCoder.remasked(record, cipher, keys: keys).pictures
      }
      let reply = try await put(object, new: GroupedObject(record: record, commit: commit))
      shadowBytes = reply.shadowBytes
      return reply.commit ?? CommitReply()
    }
    await owner.alarms.countUpload(rows, of: draft, kind, by: command)
    try await followUp(draft, storing: object.record)
    return shadowBytes
  }

  /// Does the long work that the rules have left to jobs for a committed draft. A command calls it
  /// last, so that a failure there leaves none of its own steps undone.
  package func conclude(_ draft: Draft) async throws {
    for rule in owner.commitRules { try await rule.conclude(draft) }
  }

  private func complete(_ draft: Draft, storing record: ObjectRecord? = nil) async throws {
    try await draft.carryAttachments(isUndo: command.action == .undo)
    for rule in owner.commitRules {
      try await rule.complete(draft, storing: record, for: command.action)
    }
  }

  private func followUp(_ draft: Draft, storing record: ObjectRecord? = nil) async throws {
    for rule in owner.commitRules {
      do { try await rule.followUp(draft, storing: record, by: self) } catch  where record != nil {
        // The files are stored, and a job or the next act does what is left.
        owner.logger.warning(
          "change after an upload not completed", metadata: ["error": "\(error)"])
      }
    }
  }

  private func commit(
    _ rows: [PlainRow], _ conditions: [RowVersion], _ tokenCounts: [TokenCount], of draft: Draft,
    _ kind: DraftKind, storing record: ObjectRecord? = nil,
    send: (RowCommit) async throws -> CommitReply
  ) async throws -> CommitReply {
    try draft.checkDamagedObjects()
    var effects = ChangeEffects(of: rows, in: draft, kind, storing: record)
    if kind == .patients, record != nil {
      let spared = owner.alarms.count(rows, of: draft, kind, by: command.person).sparedFiles
      effects.removedFiles -= min(effects.removedFiles, spared)
    }
    let caller = draft.naming.token(ofMemberBehind: command.person)
    let budget = owner.limits.removalsPerDay
    let summary = CommitSummary(rows, storing: record, in: draft)
    do {
      let reply = try await owner.rows.sealing(rows) { sealed in
        var commit = sealed
        commit.conditions = conditions
        commit.tokenCounts = tokenCounts
        commit.erasedNames = draft.erased.conditions
        if effects != ChangeEffects() {
          commit.caller = caller
          commit.effects = effects
          commit.hasRemovalBudget = context.hasRemovalBudget
          commit.removalBudget = UInt64(budget)
        }
        return try await owner.sending(summary) { try await send(commit) }
      }
      try await owner.alarms.note(reply, of: command)
      let moved = exchange(&draft.passages.unreported, with: [])
      if kind == .other { try await owner.alarms.noteNewPatient(of: moved.sorted(), by: command) }
      return reply
    } catch let refusal as RPCError where refusal.reason == .tooManyRemovals {
      let problem =
        "\(command.person) may remove or replace \(budget) files a day (removals_per_day)"
      throw try await owner.alarms.refusal(problem, of: command.person)
    } catch let refusal as RPCError {
      for rule in owner.commitRules {
        if let better = await rule.explain(refusal, of: rows, in: draft) { throw better }
      }
      throw refusal
    }
  }

  /// Sends a new object to the leader, with others if it is small.
  private func put(_ object: SealedObject, new header: GroupedObject) async throws -> GroupedReply {
    func alone() async throws -> GroupedReply {
      let reply = try await put(
        object, PutObjectHeader(record: header.record, commit: header.commit))
      return GroupedReply(commit: reply.commit, shadowBytes: reply.shadowBytes)
    }
    guard let groups, header.fitsGroup else { return try await alone() }
    var sealed: [UInt8] = []
    try await object.forEachPiece { sealed += $0 }
    return try await groups.put(
      (header, sealed),
      together: { group in
        let bytes = group.reduce(into: [UInt8]()) { $0 += $1.sealed }
        return try await send(PutObjectHeader(group: group.map(\.header))) { try await $0(bytes) }
          .group
      }, alone: alone)
  }

  /// Sends the object to the leader. Retries with the same bytes until the deadline.
  package func put(_ object: SealedObject, _ header: PutObjectHeader) async throws -> PutObjectReply
  {
    try await context.retrying { try await send(header) { try await object.forEachPiece($0) } }
  }

  /// Makes one `PutObject` call.
  ///
  /// - Parameter pieces: passes the encrypted bytes to its argument.
  private func send(
    _ header: PutObjectHeader, pieces: (([UInt8]) async throws -> Void) async throws -> Void
  ) async throws -> PutObjectReply {
    try await context.confirmCallerWaits()
    let call = try await owner.master.open(
      MasterCloudMethods.putObject, CallOptions(within: context))
    do {
      try await call.send(header)
      try await pieces { try await call.send(bulk: $0) }
      try await call.finishSending()
    } catch let error as RPCError {
      // A master answers a repeated upload before it has all bytes, and cancels the rest.
      guard error.code == .cancelled, !Task.isCancelled else { throw error }
    }
    return try await call.receiveOnly()
  }
}

extension CallContext {
  package var isFromGateway: Bool { caller?.role == .gateway }

  /// Whether the caller may see originals and change data.
  package var mayReview: Bool {
    caller.map { $0.roles.contains(.reader) && $0.roles.contains(.uploader) } == true
  }

  /// Whether the caller's removals are limited by `removals_per_day`. Only a person who calls with
  /// a certificate has no limit. A gateway has one, because its files can remove other files.
  var hasRemovalBudget: Bool { isFromGateway || standIn != nil }
}
