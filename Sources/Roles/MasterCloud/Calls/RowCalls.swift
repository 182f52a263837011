import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Commits and reads the rows of the caller's site.
struct RowCalls: Sendable {
  let expiry: Expiry
  let log: any ReplicatedLog
  let queries: StateQueries

  private var undoDays: Int { expiry.undoDays }

  private typealias Call = ServerCall<ReadRowsRequest, ReadRowsReply>
  private static let maximumOutdated = 1000
  private static let maximumCommands = 1000

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.commit) { try await commit($0, $1) }
    router.streaming(MasterCloudMethods.readRows) { call in
      try await readRows(call)
      try await log.flushJournal()
    }
  }

  private func permits(_ kind: RowKind, _ context: CallContext) -> Bool {
    kind.isForUsers || context.identity.role == .imageOwner
  }

  private func commit(_ commit: RowCommit, _ context: CallContext) async throws -> CommitReply {
    try RowRules.check(commit)
    let kinds =
      commit.rows.filter { !DatasetRows.isName($0.name) }.map(\.kind)
      + commit.conditions.map(\.kind)
    guard kinds.allSatisfy({ permits($0, context) }),
      commit.caller.isEmpty && commit.tokenCounts.isEmpty || context.identity.role == .imageOwner
    else {
      throw RPCError(
        .permissionDenied, "a user's daemon changes only lists, settings and data sets")
    }
    let site = context.identity.site
    context.audit(
      files: commit.rows.filter { [.labels, .series, .study].contains($0.kind) }.map(\.id),
      detail: "\(commit.rows.count) rows")
    try await log.readBarrier()
    try await RowRules.checkKeys(of: commit, at: site, against: queries.keys)
    let removed = try await queries.audit(commit, context)
    let outcome = try await log.propose(
      .commitRows(CommitRows(site: site, commit: commit)), client: commit.requestID(at: site))
    try outcome.check()
    if undoDays == 0, !removed.isEmpty { try await expiry.eraseFiles() }
    var reply = outcome.commit ?? CommitReply()
    reply.undoDays = UInt32(undoDays)
    return reply
  }

  private func readRows(_ call: Call) async throws {
    let request = try await call.receiveMessage()
    let context = call.context
    let site = context.identity.site
    try await log.readBarrier()
    let now = Runtime.clock.wallTime()
    let dates = try await undoableDates(for: request, at: now, context)
    // Round up, except for the hour in which a version awaits its expiry.
    let period = now.duration(since: dates.lowerBound) + Duration.hours(23)
    let days = UInt32(period.components.seconds / 86_400)
    if case .sinceMilliseconds(let time) = request.selection, request.latestCommands > 0 {
      let since = min(max(Timestamp(milliseconds: time), dates.lowerBound), dates.upperBound)
      let commands = try await latestCommands(
        Int(request.latestCommands), in: since...dates.upperBound, context)
      return try await call.send(ReadRowsReply(undoDays: days, commands: commands))
    }
    if case .unmarked(let wanted) = request.selection, permits(.typed, context) {
      let found = try await queries.read(context) {
        try $0.typedRowIndex(of: site).subjects(wanted, after: request.id)
      }
      return try await call.send(ReadRowsReply(subjectIDs: found.unmarked, next: found.next))
    }
    if request.erased, permits(.typed, context) {
      let found = try await queries.read(context) {
        try $0.erasedNames(of: site).entries(after: request.id)
      }
      return try await call.send(ReadRowsReply(erasedNames: found))
    }
    let (selected, isCut) = try await selection(for: request, in: dates, context)
    var hasSent = false
    func send(_ rows: [SealedRow]) async throws {
      hasSent = true
      try await call.send(ReadRowsReply(rows: rows, undoDays: days, isCut: isCut))
    }
    var seen: Set<RowName> = []
    let names = selected.filter {
      (permits($0.kind, context) || request.namesTypedRow || request.listsDecisions
        || DatasetRows.isName($0))
        && seen.insert($0).inserted
    }
    switch request.selection {
    case .kind, .outdated, .datasets,
      .type where !request.withVersions:
      try await queries.stream(names, context, { try $0.row($1, at: site) }, send: send)
    default:
      let versions = try await queries.flatMap(names, context) {
        try $0.rowTable(of: site).versions(of: $1)
      }
      try await queries.stream(versions, context, { try $0.row($1, at: site) }, send: send)
    }
    if !hasSent { try await send([]) }
  }

  /// Returns the dates of the changes that can be undone. With `undo_days = 0`, a command is still
  /// found while an import is open, so that an owner can take that import back.
  private func undoableDates(
    for request: ReadRowsRequest, at now: Timestamp, _ context: CallContext
  ) async throws -> ClosedRange<Timestamp> {
    let site = context.identity.site
    return try await queries.read(context) { (reader) -> ClosedRange<Timestamp> in
      let history = reader.rowHistory
      var days = undoDays
      if days == 0, case .commandDigits? = request.selection, try history.hasOpenImport(at: site) {
        days = 1
      }
      return try history.dates(undoDays: days, at: now)
    }
  }

  private func latestCommands(
    _ count: Int, in dates: ClosedRange<Timestamp>, _ context: CallContext
  ) async throws -> [[UInt8]] {
    guard context.identity.role == .imageOwner else {
      throw RPCError(.permissionDenied, "a user's daemon reads only lists and settings")
    }
    let count = min(count, Self.maximumCommands)
    var commands: [[UInt8]] = []
    var seen: Set<[UInt8]> = []
    var next: RowHistory.Write?
    repeat {
      let page = try await queries.read(context) { [next] in
        try $0.rowHistory.latestCommands(at: context.identity.site, in: dates, from: next)
      }
      commands += page.ids.filter { seen.insert($0).inserted }
      next = page.next
    } while next != nil && commands.count < count
    return Array(commands.prefix(count))
  }

  /// Returns the names of the selected rows, and whether `firstRows` has left out some.
  private func selection(
    for request: ReadRowsRequest, in dates: ClosedRange<Timestamp>, _ context: CallContext
  ) async throws -> (names: [RowName], isCut: Bool) {
    guard case .commandDigits(let digits) = request.selection, request.firstRows > 0 else {
      return (try await names(for: request, in: dates, context), false)
    }
    let site = context.identity.site
    let limit = min(Int(request.firstRows), StateQueries.itemsAtOnce)
    let since = max(Timestamp(milliseconds: request.commandSinceMilliseconds), dates.lowerBound)
    var found: [RowName] = []
    var isCut = false
    for command in try await commands(startingWith: digits, context) {
      let first = try await queries.read(context) {
        try $0.rowHistory.writes(
          by: command, at: site, since: since, until: dates.upperBound, after: nil, limit: limit + 1
        ).map(\.name)
      }
      isCut = isCut || first.count > limit
      // A history counts the files of a series together.
      found += try await queries.flatMap(Array(first.prefix(limit)), context) {
        try [$1] + $0.rowHistory.objects(besides: $1, by: command, at: site)
      }
    }
    return (found, isCut)
  }

  private func commands(startingWith digits: String, _ context: CallContext) async throws
    -> [CommandID]
  {
    let prefix = try CallLimits.prefix(digits)
    return try await queries.read(context) {
      try $0.rowHistory.commands(startingWith: prefix, at: context.identity.site)
    }
  }

  /// Returns the names of the rows that the request selects. Names may repeat, and their rows need
  /// not exist.
  private func names(
    for request: ReadRowsRequest, in dates: ClosedRange<Timestamp>, _ context: CallContext
  ) async throws -> [RowName] {
    let site = context.identity.site
    switch request.selection {
    case .kind(let kind):
      guard permits(kind, context) || request.namesTypedRow else {
        throw RPCError(.permissionDenied, "a user's daemon reads only lists and settings")
      }
      return request.id.isEmpty ? try await names(of: kind, context) : [RowName(kind, request.id)]
    case .type(let number):
      return try await queries.read(context) {
        try $0.typedRowIndex(of: site)
          .names(.type(number), after: request.id, limit: CallLimits.maximumListed)
      }
    case .datasets(let selection):
      try CallLimits.check(selection.ids + selection.subjects, atMost: RowLimits.targets)
      let named = try await queries.read(context) {
        try $0.datasetTable(of: site).names(selection, limit: CallLimits.maximumListed)
      }
      return try await named
        + queries.flatMap(selection.subjects, context) {
          try $0.datasetTable(of: site).names(under: $1)
        }
    case .unmarked: throw RPCError(.permissionDenied, "only an owner's daemon derives rows")
    case .outdated:
      return try await outdated(after: RowName(request.afterKind, request.id), context)
    case .historyOf(let id):
      let matches = try await queries.read(context) { try $0.nameTable(of: site).matches(of: id) }
      let names = try await queries.flatMap(matches, context) {
        try $0.rowTable(of: site).names(applyingTo: $1)
      }
      let below = try await queries.read(context) {
        let rows = $0.rowTable(of: site)
        // A patient's history also has the studies that have left.
        return try rows.typedRows(below: id) + rows.names(.study, below: id)
      }
      // A study or a patient may be left without objects, and a consent may have none yet.
      return names + below + [RowKind.study, .labels, .consent].map { RowName($0, id) }
    case .commandDigits(let digits):
      let since = Timestamp(milliseconds: request.commandSinceMilliseconds)
      let found = try await commands(startingWith: digits, context)
      return try await written(by: found, since: since, in: dates, context)
    case .sinceMilliseconds(let time):
      return try await written(by: [nil], since: Timestamp(milliseconds: time), in: dates, context)
    case nil: throw RPCError(.invalidArgument, "the request selects no rows")
    }
  }

  private func page(after name: RowName, _ context: CallContext) async throws -> [RowName] {
    try await queries.read(context) {
      try $0.rowTable(of: context.identity.site).names(after: name, limit: CallLimits.maximumListed)
    }
  }

  private func names(of kind: RowKind, _ context: CallContext) async throws -> [RowName] {
    var names: [RowName] = []
    while true {
      let next = try await page(after: names.last ?? RowName(kind, []), context)
      names += next.filter { $0.kind == kind }
      guard next.last?.kind == kind else { return names }
      try StateQueries.checkSelection(names.count)
    }
  }

  private func outdated(after start: RowName, _ context: CallContext) async throws -> [RowName] {
    let site = context.identity.site
    let keys = try await queries.read(context) { try $0.keyTable.outdatedKeys(of: site) }
    guard keys.contains(where: { $0.name.kind == .image }) else { return [] }
    var after = permits(start.kind, context) ? start : RowName(.list, [])
    var names: [RowName] = []
    while names.count < Self.maximumOutdated, case let next = try await page(after: after, context),
      let last = next.last
    {
      after = last
      names += try await queries.flatMap(next, context) { reader, name in
        let row = try reader.rowTable(of: site).present(name)
        return keys.isDisjoint(with: row?.keys(at: site) ?? []) ? [] : [name]
      }
    }
    return Array(names.prefix(Self.maximumOutdated))
  }

  /// Returns the names of the rows that these commands have written since `time`.
  ///
  /// - Parameter commands: nil stands for all commands.
  private func written(
    by commands: [CommandID?], since time: Timestamp, in dates: ClosedRange<Timestamp>,
    _ context: CallContext
  )
    async throws -> [RowName]
  {
    let since = max(time, dates.lowerBound)
    var names: [RowName] = []
    for command in commands {
      var writes: [RowHistory.Write] = []
      repeat {
        writes = try await queries.read(context) { [last = writes.last] in
          try $0.rowHistory.writes(
            by: command, at: context.identity.site, since: since, until: dates.upperBound,
            after: last)
        }
        names += writes.map(\.name)
        try StateQueries.checkSelection(names.count)
      } while !writes.isEmpty
    }
    return names
  }
}

extension ReadRowsRequest {
  /// Whether the request names one typed row. A user's daemon reads long reports in this way.
  fileprivate var namesTypedRow: Bool { selection == .kind(.typed) && !id.isEmpty }

  /// Whether the request lists the decisions of the review, which are the rows of type 10. A user's
  /// daemon needs them for the diagnoses in its data sets.
  fileprivate var listsDecisions: Bool { selection == .type(10) && !withVersions }
}
