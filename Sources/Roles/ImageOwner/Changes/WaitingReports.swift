import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// A change of labels that has arrived before its study (docs/formats/rows.md#waiting-reports).
struct WaitingChange {
  let change: LabelChange
  let receivedAt: Timestamp
  /// The position in its request, which orders changes of the same time.
  let position: UInt32
  let rows: [RowName]

  /// How long a change waits. Most studies of a hospital's feed never reach an archive.
  static let patience = Duration.days(90)
  private static let partBytes = 60 << 10

  var expiresAt: Timestamp { receivedAt + Self.patience }

  var accession: String { change.target?.accession ?? "" }

  /// Drafts the rows of a change, unless an equal one waits already.
  static func keep(_ changes: [LabelChange], in draft: Draft) async throws {
    let now = Runtime.clock.wallTime().milliseconds
    var parts: [(part: WaitingPart, token: [UInt8])] = []
    for (position, change) in zip(UInt32(0)..., changes) {
      guard case .accession(let number) = change.target?.name else { continue }
      let bytes = change.encoded()
      let key = draft.naming.token(.waiting, sha256(bytes).hex)
      let pieces = bytes.parts(of: partBytes)
      parts += zip(UInt32(0)..., pieces).map { index, piece in
        let part = WaitingPart(
          change: piece, key: key, number: index, count: UInt32(pieces.count),
          receivedAtMilliseconds: now, position: position)
        return (part, draft.naming.token(.accession, number))
      }
    }
    try await draft.load([], .samples, typed: parts.map(\.part.name.id))
    for (part, token) in parts where draft[part.name].typedValue == nil {
      draft[part.name].set(part, parent: nil, tokens: [token])
    }
  }

  /// Returns the changes in the rows that a draft has loaded, the earliest first. A change that
  /// lacks a part is empty, and only expires.
  static func all(in draft: Draft) -> [WaitingChange] {
    let parts = draft.storedRows(of: WaitingPart.rowType).compactMap { $0.value(WaitingPart.self) }
    return Dictionary(grouping: parts, by: \.key).values.map { group in
      let sorted = group.sorted { $0.number < $1.number }
      let whole = sorted.count == sorted[0].count ? sorted.flatMap(\.change) : []
      return WaitingChange(
        change: (try? LabelChange(decoding: whole)) ?? LabelChange(),
        receivedAt: Timestamp(milliseconds: sorted[0].receivedAtMilliseconds),
        position: sorted[0].position, rows: sorted.map(\.name))
    }.sorted {
      ($0.receivedAt, $0.position, $0.rows[0].id.hex) < (
        $1.receivedAt, $1.position, $1.rows[0].id.hex
      )
    }
  }

  /// Returns for each change whether it is about an erased patient, and not clearly later than the
  /// erasure.
  static func areErased(_ changes: [(change: LabelChange, received: Timestamp)], in draft: Draft)
    async throws -> [Bool]
  {
    let rules = changes.map { change, received -> [ErasureRule] in
      let target = change.target ?? SubjectTarget()
      let described = target.described ?? PatientDescription()
      let arrival = Int(received.milliseconds / 86_400_000)
      let day = min(arrival, CalendarDay(change.labels[Label.date])?.number ?? arrival)
      return target.patientIDs.prefix(16).enumerated().map { index, id in
        var alias = PatientAlias(id: id, birthDate: described.birthDate, name: described.name)
        alias.issuer = described.issuers.dropFirst(index).first ?? ""
        // No stored study has an empty UID, so only the patient counts.
        return ErasureRule(.stated(CalendarDay(number: day)), patient: alias, in: draft) {
          ($0.studyID(uid: ""), nil)
        }
      }
    }
    if rules.allSatisfy(\.isEmpty) { return rules.map { _ in false } }
    try await draft.load([], .samples, typed: [KeptOut.keysRow.id])
    var verdicts: [Bool] = []
    for own in rules {
      var isErased = false
      for rule in own where !isErased { isErased = try await rule.refusal() != nil }
      verdicts.append(isErased)
    }
    return verdicts
  }
}

extension WaitingPart {
  fileprivate var name: RowName {
    Self.rowType.name(for: key + [UInt8(truncatingIfNeeded: number)])
  }
}

/// Gives each waiting report to its study when that arrives, and drops those that have expired.
struct WaitingReports: Sendable {
  /// The tokens of the accession numbers that this daemon has committed since it last looked.
  private let arrived = Locked<Set<[UInt8]>>([])

  private static let maximumArrived = 100_000
  private static let tokensAtOnce = 250
  /// The pauses between passes, which find what another owner or an ended process has missed.
  private static let pauses = Backoff(first: .seconds(10), longest: .seconds(1800))

  /// Notes the accession numbers of a commit. A report and its study can arrive at the same time,
  /// so both count.
  func note(_ rows: [PlainRow], storing record: ObjectRecord?) {
    let waiting = rows.filter { $0.facts.type == WaitingPart.rowType.number }
    let tokens = (record?.tokens ?? []) + waiting.flatMap(\.facts.tokens)
    if tokens.isEmpty { return }
    arrived.withLock { if $0.count < Self.maximumArrived { $0.formUnion(tokens) } }
  }

  func start(on workers: Workers, at owner: ImageOwner, if runsJobs: @escaping @Sendable () -> Bool)
  {
    var passes = 0
    var nextPass = Instant.now
    workers.start(Worker("waiting reports", every: .seconds(1), priority: .utility)) {
      do {
        try await deliverArrived(at: owner)
        guard runsJobs(), Instant.now >= nextPass else { return .idle }
        passes += 1
        nextPass = Instant.now + Self.pauses.delay(afterFailures: passes)
        try await Self.pass(at: owner)
      } catch let error as RPCError where [.unavailable, .deadlineExceeded].contains(error.code) {
        // This worker need not report that the masters are unreachable.
      }
      return .idle
    }
  }

  /// Delivers the reports that an upload's lookup has found, so that they are there when it is
  /// answered. After a failure the worker does it.
  static func deliver(foundBy draft: Draft) async {
    let tokens = Set(draft.storedRows(of: WaitingPart.rowType).flatMap(\.facts.tokens))
    if !tokens.isEmpty { try? await settle(Array(tokens), at: draft.owner) }
  }

  private func deliverArrived(at owner: ImageOwner) async throws {
    let tokens = arrived.withLock { $0 }.sorted { $0.lexicographicallyPrecedes($1) }
    for part in tokens.parts(of: Self.tokensAtOnce) {
      arrived.withLock { $0.subtract(part) }
      do { try await Self.settle(part, at: owner) } catch {
        arrived.withLock { $0.formUnion(part) }
        throw error
      }
    }
  }

  /// Settles all waiting reports. The purge of an erasure does so too.
  static func pass(at owner: ImageOwner) async throws {
    var after: [UInt8] = []
    repeat {
      let page = try await page(after: after, at: owner, .background())
      let tokens = Set(page.rows.flatMap { $0.facts?.tokens ?? [] })
      for part in tokens.sorted(by: { $0.lexicographicallyPrecedes($1) }).parts(of: tokensAtOnce) {
        try await settle(part, at: owner)
      }
      after = page.next
    } while !after.isEmpty
  }

  /// Lists a page of the waiting reports.
  static func list(after: [UInt8], at owner: ImageOwner, _ context: CallContext) async throws
    -> WaitingReportPage
  {
    let page = try await page(after: after, at: owner, context)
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

  private static func page(after: [UInt8], at owner: ImageOwner, _ context: CallContext)
    async throws -> (rows: [SealedRow], next: [UInt8])
  {
    let request = ReadRowsRequest(selection: .type(WaitingPart.rowType.number), id: after)
    let rows = try await owner.rows.read(request, context).rows
    let last = rows.last?.id ?? []
    return (rows, after.lexicographicallyPrecedes(last) ? last : [])
  }

  /// Delivers or drops the reports that wait for these accession numbers, if their time has come.
  private static func settle(_ tokens: [[UInt8]], at owner: ImageOwner) async throws {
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
