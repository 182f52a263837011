import Base
import Cases
import Enrollment
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Answers `Retention` (docs/design/retention.md).
struct RetentionCall {
  typealias Call = ServerCall<RetentionRequest, RetentionReply>

  private let call: Call
  private let owner: ImageOwner
  private let committer: Committer

  private static let holdsAtOnce = 100
  private static let longestWait = Duration.seconds(540)

  static func answer(_ call: Call, at owner: ImageOwner) async throws {
    let request = try await call.receiveMessage()
    guard let act = request.act else { throw RPCError(.invalidArgument, "the request is empty") }
    let isListing = act == .listRules(Empty()) || act == .listHolds(Empty())
    let role: Role =
      switch act {
      case .exportHolds, .importHold, .importRule: .admin
      default: .officer
      }
    guard isListing || call.context.caller?.roles.contains(role) == true,
      role == .officer || !call.context.hasRemovalBudget
    else {
      throw RPCError(
        .permissionDenied, "this needs the role \(role == .admin ? "admin" : "officer")")
    }
    let committer = Committer(.retain, id: CommandID(request.command), at: owner, call.context)
    try await Self(call: call, owner: owner, committer: committer).answer(act)
  }

  private func answer(_ act: RetentionRequest.Act) async throws {
    let draft = try Draft(at: owner, call.context)
    switch act {
    case .listRules:
      call.context.audit(detail: "listed the rules")
      var reply = try await RetentionClock(in: draft).reply
      reply.rules = try await draft.rules()
      try await call.send(reply)
    case .listHolds:
      call.context.audit(detail: "listed the holds")
      try await send(try await draft.loadRows(of: LegalHold.rowType).map(draft.hold))
    case .erasure(let order):
      call.context.audit(detail: "looked for holds against an erasure")
      try await send(try await draft.holds(against: order))
    case .due(let question):
      try await DueSurvey.answer(question, call, in: draft)
    case .hold(let request):
      try await PatientRegister.prepare(request.targets, at: owner, call.context)
      try await place { try await $0.place(request) }
    case .exportHolds(let question): try await export(over: question.studyIDs, draft)
    case .importHold(let carried): try await place { try await $0.take(carried) }
    case .importRule(let typed):
      let rule = try typed.checked()
      try await change { try await add(rule, $0, $1) }
    case .release(let digits):
      try await change { draft, _ in
        try await HoldChanges(draft: draft, command: committer.command).release(digits)
      }
    case .setRule(let typed):
      let rule = try typed.checked()
      try await change { try await replaceRules(named: rule.name, by: rule, $0, $1) }
    case .removeRule(let name):
      try await change { try await replaceRules(named: name, by: nil, $0, $1) }
    case .confirmedDay(let day):
      try await change { _, clock in
        try clock.confirm(day: Int(day))
        call.context.audit(detail: "confirmed the date")
        return RetentionReply()
      }
    }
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
    call.context.audit(detail: "exported the holds")
    if studies.isEmpty {
      return try await send(draft.loadRows(of: LegalHold.rowType).map(draft.holdWithPatientIDs))
    }
    try await draft.load([], .samples, typed: [DateAnchor.row.id])
    let covered = try await draft.holds(under: studies).map {
      NameHolds(name: $0.key, holdIDs: $0.value.map(\.id))
    }
    try await call.send(RetentionReply(covered: covered))
  }

  private func send(_ holds: [LegalHold]) async throws {
    let sorted = holds.sorted { $0.placedAtMilliseconds < $1.placedAtMilliseconds }
    for part in sorted.isEmpty ? [[]] : sorted.parts(of: Self.holdsAtOnce) {
      try await call.send(RetentionReply(holds: part))
    }
  }

  private func change(_ plan: (Draft, RetentionClock) async throws -> RetentionReply) async throws {
    let reply = try await committer.attempting { draft in
      let clock = try await RetentionClock(in: draft)
      let reply = try await plan(draft, clock)
      try await committer.commit(draft)
      return reply
    }
    try await call.send(reply)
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
      call.context.audit(detail: "removed the rule '\(former[0].name)'")
      return RetentionReply(rules: former)
    }
    if former != [rule] {
      for row in named { draft[row].delete() }
      try insert(rule, beside: all.count - named.count, draft)
    }
    clock.anchorIfNeeded()
    call.context.audit(detail: "the rule \(rule.text)")
    return RetentionReply(rules: former)
  }

  /// Drafts a rule of another cluster. It replaces none, so the longer period counts.
  private func add(_ rule: RetentionRule, _ draft: Draft, _ clock: RetentionClock) async throws
    -> RetentionReply
  {
    let all = try await draft.rules()
    if !all.contains(rule) { try insert(rule, beside: all.count, draft) }
    clock.anchorIfNeeded()
    call.context.audit(detail: "imported the rule \(rule.text)")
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

/// The date by which studies are due (docs/design/retention.md#the-date).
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
