import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers the methods about rules of retention and legal holds (docs/operate/retention.md).
struct RetentionCall {
  let context: CallContext
  /// Sends one part of the answer.
  let send: @Sendable (RetentionReply) async throws -> Void
  private let owner: Owner
  private let committer: Committer

  private static let holdsAtOnce = 100
  private static let longestWait = Duration.seconds(540)

  static func register(on router: inout Router, at owner: Owner) {
    typealias Methods = ImageOwnerMethods
    func add<Request>(
      _ method: Method<Request, RetentionReply>,
      command: @escaping @Sendable (Request) -> [UInt8] = { _ in [] },
      _ answer: @escaping @Sendable (RetentionCall, Request) async throws -> Void
    ) {
      router.streaming(method) { call in
        let request = try await call.receiveMessage()
        try await owner.admitted(call.context) {
          let committer = Committer(
            .retain, id: CommandID(command(request)), at: owner, call.context)
          let retention = Self(
            context: call.context, send: { try await call.send($0) }, owner: owner,
            committer: committer)
          try await answer(retention, request)
        }
      }
    }
    add(Methods.listRules) { call, _ in try await call.listRules() }
    add(Methods.setRule, command: \.command) { call, request in
      let rule = try (request.rule ?? RetentionRule()).checked()
      try await call.change { try await call.replaceRules(named: rule.name, by: rule, $0, $1) }
    }
    add(Methods.removeRule, command: \.command) { call, request in
      try await call.change { try await call.replaceRules(named: request.name, by: nil, $0, $1) }
    }
    add(Methods.importRule, command: \.command) { call, request in
      let rule = try (request.rule ?? RetentionRule()).checked()
      try await call.change { try await call.add(rule, $0, $1) }
    }
    add(Methods.listDue) { try await DueSurvey.answer($1, $0, in: $0.newDraft()) }
    add(Methods.confirmDate, command: \.command) { call, request in
      try await call.change { _, clock in
        try clock.confirm(day: Int(request.day))
        return RetentionReply()
      }
    }
    add(Methods.listHolds) { call, _ in
      let draft = try call.newDraft()
      try await call.send(holds: draft.loadRows(of: LegalHold.rowType).map(draft.hold))
    }
    add(Methods.findHolds) { try await $0.send(holds: $0.newDraft().holds(against: $1)) }
    add(Methods.placeHolds, command: \.command) { call, request in
      try await PatientRegister.prepare(request.targets, at: owner, call.context)
      try await call.place { try await $0.place(request) }
    }
    add(Methods.releaseHold, command: \.command) { call, request in
      try await call.change { draft, _ in
        try await HoldChanges(draft: draft, command: call.committer.command).release(request.name)
      }
    }
    add(Methods.exportHolds) { try await $0.export(over: $1.studyIDs, $0.newDraft()) }
    add(Methods.importHold, command: \.command) { call, request in
      try await call.place { try await $0.take(request.hold ?? CarriedHold()) }
    }
  }

  private func newDraft() throws -> Draft { try Draft(at: owner, context) }

  private func listRules() async throws {
    let draft = try newDraft()
    var reply = try await RetentionClock(in: draft).reply
    reply.rules = try await draft.rules()
    try await send(reply)
  }

  /// Places holds. Masters refuse them while they carry out an erasure at the site.
  private func place(_ plan: (HoldChanges) async throws -> RetentionReply) async throws {
    let deadline = Instant.now + Self.longestWait
    while true {
      do {
        return try await change { draft, _ in
          try await plan(HoldChanges(draft: draft, command: committer.command))
        }
      } catch let error as RPCError where error.code == .aborted {
        guard Instant.now >= deadline else { continue }
        throw RPCError(.aborted, "the hold is not placed, because an erasure still runs; try again")
      }
    }
  }

  /// Sends all holds with their Patient IDs, or else says which holds cover these studies.
  private func export(over studies: [[UInt8]], _ draft: Draft) async throws {
    guard studies.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call names at most \(RowLimits.targets) studies")
    }
    if studies.isEmpty {
      return try await send(
        holds: draft.loadRows(of: LegalHold.rowType).map(draft.holdWithPatientIDs))
    }
    try await draft.load([], .samples, typed: [DateAnchor.row.id])
    let covered = try await draft.holds(under: studies).map {
      NameHolds(name: $0.key, holdIDs: $0.value.map(\.id))
    }
    try await send(RetentionReply(covered: covered))
  }

  private func send(holds: [LegalHold]) async throws {
    let sorted = holds.sorted { $0.placedAtMilliseconds < $1.placedAtMilliseconds }
    for part in sorted.isEmpty ? [[]] : sorted.parts(of: Self.holdsAtOnce) {
      try await send(RetentionReply(holds: part))
    }
  }

  private func change(_ plan: (Draft, RetentionClock) async throws -> RetentionReply) async throws {
    let reply = try await committer.attempting { draft in
      let clock = try await RetentionClock(in: draft)
      let reply = try await plan(draft, clock)
      try await committer.commit(draft)
      return reply
    }
    try await send(reply)
  }

  /// Drafts the removal of the rules with a name, and a new rule in their place.
  private func replaceRules(
    named name: String, by rule: RetentionRule?, _ draft: Draft, _ clock: RetentionClock
  ) async throws -> RetentionReply {
    let all = try await draft.loadRows(of: RetentionRule.rowType)
    let named = all.filter { draft.rule(in: $0).isNamed(name) }
    let former = named.map(draft.rule)
    guard let rule else {
      guard !named.isEmpty else {
        throw RPCError(.notFound, "there is no rule '\(name.shortened(toBytes: 64))'")
      }
      for row in named { draft[row].delete() }
      context.audit(detail: "removed the rule '\(former[0].name)'")
      return RetentionReply(rules: former)
    }
    if former != [rule] {
      for row in named { draft[row].delete() }
      try insert(rule, beside: all.count - named.count, draft)
    }
    clock.anchorIfNeeded()
    context.audit(detail: "the rule \(rule.text)")
    return RetentionReply(rules: former)
  }

  /// Drafts a rule of another cluster. It replaces none, so the longer period counts.
  private func add(_ rule: RetentionRule, _ draft: Draft, _ clock: RetentionClock) async throws
    -> RetentionReply
  {
    let all = try await draft.rules()
    if !all.contains(rule) { try insert(rule, beside: all.count, draft) }
    clock.anchorIfNeeded()
    context.audit(detail: "imported the rule \(rule.text)")
    return RetentionReply()
  }

  private func insert(_ rule: RetentionRule, beside count: Int, _ draft: Draft) throws {
    guard count < RetentionRule.maximumCount else {
      throw RPCError(.outOfRange, "a site has at most \(RetentionRule.maximumCount) rules")
    }
    let row = RetentionRule.rowType.name(for: Runtime.entropy.bytes(ObjectLimits.tokenBytes))
    draft[row].set(rule, parent: nil)
  }
}

extension Draft {
  /// Returns the site's rules in the order of their names.
  func rules() async throws -> [RetentionRule] {
    try await loadRows(of: RetentionRule.rowType).map(rule)
      .sorted { ($0.name, $0.years) < ($1.name, $1.years) }
  }

  /// Returns the rule in a loaded row. A rule that cannot be read keeps everything.
  fileprivate func rule(in name: RowName) -> RetentionRule {
    let stored: RetentionRule? = before(name).value()
    return (try? stored?.checked()) ?? RetentionRule(unreadable: name.id)
  }
}

/// The date by which studies are due (docs/operate/retention.md#confirm-the-date).
struct RetentionClock {
  private let draft: Draft
  private let leader: LeaderClock
  private let now = Runtime.clock.wallTime()

  /// Asks the leader for its times, and loads the anchor.
  init(in draft: Draft) async throws {
    self.draft = draft
    try await draft.load([], .samples, typed: [DateAnchor.row.id])
    let replies = try await draft.owner.rows.collect(
      MasterCloudMethods.lookup, LookupRequest(withClock: true), draft.context)
    leader = replies.last?.clock ?? LeaderClock()
  }

  var sureTime: Timestamp {
    DateAnchor.sureTime(from: draft[DateAnchor.row].value(), by: leader, now: now)
  }

  /// A reply with the dates.
  var reply: RetentionReply {
    let lags = now.duration(since: sureTime) > Duration.days(2)
    return RetentionReply(
      today: Self.text(sureTime), clockToday: lags ? Self.text(now) : "")
  }

  private static func text(_ time: Timestamp) -> String { String(timeText(time).prefix(10)) }

  /// Drafts the first anchor. Later rules leave it alone, because the clock may be wrong by then.
  func anchorIfNeeded() {
    if draft[DateAnchor.row].value(DateAnchor.self) == nil { anchor(at: sureTime) }
  }

  /// Drafts an anchor at the present date, if an officer's date agrees with both clocks.
  func confirm(day: Int) throws(RPCError) {
    let clocks = [now, Timestamp(milliseconds: leader.dateMilliseconds)]
    for (clock, name) in zip(clocks, ["owner's daemon", "leading master"])
    where abs(Int(clock.milliseconds / 86_400_000) - day) > 1 {
      throw RPCError(
        .invalidArgument,
        "the \(name) has the date \(Self.text(clock)); correct its clock, or give today's date")
    }
    anchor(at: min(clocks[0], clocks[1]))
  }

  private func anchor(at time: Timestamp) {
    let anchor = DateAnchor(
      dateMilliseconds: time.milliseconds, runningMilliseconds: leader.runningMilliseconds)
    draft[DateAnchor.row].set(anchor, parent: nil)
  }
}
