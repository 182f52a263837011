import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules
import UserCore

/// Answers the methods about data sets.
struct DatasetService {
  private let access: CaseAccess
  private let feature: DatasetsFeature
  private var context: CallContext { access.context }
  /// Sends one part of the answer.
  private let answer: @Sendable (DatasetsReply) async throws -> Void
  private let store: DatasetStore

  private static let maximumSets = 1000
  private static let maximumClasses = 2000
  private static let maximumWaiting = 20_000
  private static let replyBytes = 256 << 10

  private var person: Identity { context.identity }

  init<Request>(
    _ call: ServerCall<Request, DatasetsReply>, _ access: CaseAccess, _ feature: DatasetsFeature
  ) async throws {
    try await access.resources.link.require(access.context)
    self.access = access
    self.feature = feature
    answer = { try await call.send($0) }
    store = DatasetStore(rows: feature.rows, context: access.context)
  }

  // MARK: What a caller sees

  private func sees(_ set: Dataset) -> Bool {
    set.version > 0 && (set.pseudonymised || !access.isPseudonymised)
  }

  /// A researcher learns nothing about objections.
  private func shown(_ set: Dataset) -> Dataset {
    var set = set
    set.request = []
    if access.isPseudonymised {
      set.leftOut.removeAll { $0.reason == DatasetGap.withheld.rawValue }
    }
    return set
  }

  /// Returns the set that a reference means, also a deleted one.
  private func find(_ typed: String) async throws -> Dataset {
    let parts = typed.withoutOuterBlanks.split(separator: ":", omittingEmptySubsequences: false)
    let name = try Dataset.name(from: String(parts[0]))
    var found: Dataset?
    if parts.count > 1 {
      guard parts.count == 2, let version = UInt32(parts[1]) else {
        throw RPCError(.invalidArgument, "a version is a number, as in '\(name):2'")
      }
      found = try await store.set(named: name, version: version)
    } else {
      let all = try await store.all().filter(sees)
      let cited = all.filter { set in
        let isCited = ([set.digest] + set.formerDigests).contains { $0.hex.hasPrefix(name) }
        return name.count >= 12 && (set.id.hex == name || isCited)
      }
      let named = all.contains { $0.name == name } ? all.filter { $0.name == name } : cited
      found = named.last { $0.deletedAtMilliseconds == 0 } ?? named.last
    }
    guard let found, sees(found) else {
      let hint = access.isPseudonymised ? "; researchers see only sets that are pseudonymised" : ""
      throw RPCError(.notFound, "there is no data set '\(parts.joined(separator: ":"))'\(hint)")
    }
    return found
  }

  // MARK: Actions

  func list(of subjects: [[UInt8]]) async throws {
    guard subjects.isEmpty || !access.isPseudonymised else {
      throw RPCError(.permissionDenied, "the sets of a patient need the role officer or reader")
    }
    _ = try CatalogueView.subjects(subjects)
    var sets = try await store.all().filter(sees)
    var counts: [[UInt8]: UInt32] = [:]
    if !subjects.isEmpty {
      context.audit(files: subjects, detail: "the data sets of these cases")
      counts = try await store.counts(of: subjects)
      sets.removeAll { counts[$0.id] == nil }
    }
    for start in stride(from: 0, to: max(1, sets.count), by: 50) {
      let part = sets[start...].prefix(50)
      try await answer(
        DatasetsReply(sets: part.map(shown), subjectCases: part.compactMap { counts[$0.id] }))
    }
  }

  func read(_ reading: DatasetReading) async throws {
    if reading.withCases || !reading.numbers.isEmpty {
      try access.requireFiles(for: "the cases of a data set")
    }
    guard reading.numbers.count <= CatalogueView.maximumNamed else {
      throw RPCError(.invalidArgument, "at most \(CatalogueView.maximumNamed) cases can be named")
    }
    let set = try await find(reading.reference)
    guard set.deletedAtMilliseconds == 0 else {
      throw RPCError(.notFound, "the data set \(set.reference) was deleted")
    }
    context.audit(detail: "the data set \(set.reference)")
    let release = try await SeriesRelease(pseudonymised: set.pseudonymised, for: access)
    var tally = DatasetTally(set)
    func take(_ page: [DatasetCase]) async throws {
      let admitted = try await release.admitted(among: page)
      if reading.withCases { try await send(admitted.map(\.value)) }
      guard reading.numbers.isEmpty else { return }
      for (one, patient) in admitted { tally.add(one, of: patient) }
    }
    guard reading.numbers.isEmpty else {
      try await take(store.cases(reading.numbers, of: set))
      return try await answer(DatasetsReply(sets: [shown(set)]))
    }
    try await store.forEachPage(of: set, take)
    let card = try await compute { [tally] in tally.card }
    guard card.droppedCases > 0 || card.presentDigest == set.digest else {
      throw RPCError(.dataLoss, "the cases of \(set.reference) do not have its digest")
    }
    try await answer(DatasetsReply(sets: [shown(set)], card: card))
  }

  private func send(_ cases: [DatasetCase]) async throws {
    for part in cases.parts(ofBytes: Self.replyBytes, sizeBytes: \.encodedByteCount) {
      context.audit(files: part.map(\.seriesID))
      try await answer(DatasetsReply(cases: part))
    }
  }

  func delete(_ reference: String) async throws {
    guard reference.contains(":") else {
      throw RPCError(.invalidArgument, "name the version to delete, as in 'knee:2'")
    }
    let set = try await find(reference)
    let isOwn = Identity.person(named: set.author) == Identity.person(named: person.node)
    guard isOwn || person.roles.contains(.officer) else {
      throw RPCError(.permissionDenied, "only its author or an officer can delete \(set.reference)")
    }
    context.audit(detail: "deleted the data set \(set.reference)")
    let deleted = set.deletedAtMilliseconds > 0 ? set : try await store.delete(set)
    try await answer(DatasetsReply(sets: [shown(deleted)]))
  }

  // MARK: Freezing

  func freeze(_ plan: DatasetPlan, _ filter: SeriesFilter, ids: [[UInt8]]) async throws {
    let turn = try await feature.freezing.enter(for: context.caller)
    defer { turn.leave() }
    let all = try await store.all()
    if let done = all.first(where: { !plan.request.isEmpty && $0.request == plan.request }) {
      return try await read(DatasetReading(reference: done.reference))
    }
    var set = try planned(plan, among: all)
    set.filters = Dataset.describe(filter, ids: ids.count, isPseudonymised: set.pseudonymised)
    let release = try await SeriesRelease(pseudonymised: set.pseudonymised, for: access)
    let view = try await CatalogueView(current: access)
    let selection = try await DatasetSelection(
      for: set, filter: filter, ids: ids, in: view, release: release)
    try access.requireOnline()
    try release.requireOnline()
    guard selection.waiting.isEmpty else {
      let waiting = Array(selection.waiting.prefix(Self.maximumWaiting))
      return try await answer(DatasetsReply(waitingSeries: waiting))
    }
    try check(selection, for: set, needsTarget: !plan.target.isEmpty)
    let earlier = all.filter { $0.name == set.name && $0.deletedAtMilliseconds == 0 }
    context.audit(detail: "froze the data set \(set.reference)")
    var reply: DatasetsReply
    do {
      reply = try await DatasetFreezer(store: store, release: release, earlier: earlier)
        .freeze(selection, as: set)
    } catch {
      // The call may be cancelled. If this fails too, the job deletes the rows.
      let later = DatasetStore(rows: feature.rows, context: .background(seconds: 600))
      _ = await Task { [id = set.id] in try await later.discard(id) }.result
      throw error
    }
    reply.sets = reply.sets.map(shown)
    try await answer(reply)
  }

  /// Returns the next version of a set, without its cases.
  private func planned(_ plan: DatasetPlan, among all: [Dataset]) throws -> Dataset {
    let name = try Dataset.name(from: plan.name)
    guard all.count(where: { $0.deletedAtMilliseconds == 0 }) < Self.maximumSets else {
      throw RPCError(.failedPrecondition, "a site can have \(Self.maximumSets) data sets")
    }
    let own = all.filter {
      Identity.person(named: $0.author) == Identity.person(named: person.node)
    }
    guard own.count(where: { $0.deletedAtMilliseconds == 0 }) < Self.maximumSets / 4,
      own.count < 2 * Self.maximumSets
    else {
      throw RPCError(
        .failedPrecondition,
        "a person can have \(Self.maximumSets / 4) data sets, and freeze \(2 * Self.maximumSets)")
    }
    guard name.count < IDPrefix.shownDigits || !name.allSatisfy(\.isHexDigit) else {
      throw RPCError(.invalidArgument, "the name '\(name)' would be taken for a digest")
    }
    let versions = all.filter { $0.name == name }
    // The parts of a new version would tell who is in a set that the caller may not see.
    guard versions.allSatisfy({ sees($0) || $0.deletedAtMilliseconds > 0 }) else {
      throw RPCError(.alreadyExists, "a reader has taken the name '\(name)'; choose another one")
    }
    let last = versions.last { $0.deletedAtMilliseconds == 0 } ?? versions.last(where: sees)
    var set = Dataset(
      id: Runtime.entropy.bytes(DatasetRows.idBytes), name: name,
      version: (versions.last?.version ?? 0) + 1, author: person.node)
    set.request = Array(plan.request.prefix(16))
    set.target =
      plan.target.isEmpty ? last?.target ?? Label.diagnosis : Label.key(from: plan.target)
    set.shares = plan.shares.isEmpty ? last?.shares ?? Dataset.defaultShares : plan.shares
    set.seed = plan.seed == 0 ? last?.seed ?? 0 : plan.seed
    // Those who fetch a set by its name rely on its form, so a deleted version binds it too.
    set.pseudonymised =
      plan.pseudonymised || access.isPseudonymised || versions.contains(where: \.pseudonymised)
    try Dataset.check(shares: set.shares)
    if let kept = versions.last(where: { $0.deletedAtMilliseconds == 0 }),
      kept.seed != set.seed || kept.shares != set.shares
    {
      throw RPCError(
        .invalidArgument,
        "each patient keeps their part of \(kept.reference); another split or seed needs"
          + " another name"
      )
    }
    return set
  }

  private func check(_ selection: DatasetSelection, for set: Dataset, needsTarget: Bool)
    throws(RPCError)
  {
    guard !selection.candidates.isEmpty else {
      let causes = DatasetGap.allCases.filter { $0 != .withheld || !access.isPseudonymised }
        .compactMap { gap in selection.gaps[gap].map { "; \($0) left out: \(gap.text)" } }
      throw RPCError(.notFound, "the selection has no case for a data set" + causes.joined())
    }
    let values = Set(selection.candidates.flatMap(\.value.targets))
    let key = set.target.shortened(toBytes: 64)
    guard !values.isEmpty || !needsTarget else {
      let hint = set.pseudonymised ? "; pseudonymised cases have only their diagnosis" : ""
      throw RPCError(.invalidArgument, "no selected case has the label '\(key)'\(hint)")
    }
    guard values.count <= Self.maximumClasses,
      values.reduce(0, { $0 + $1.utf8.count }) <= Self.replyBytes
    else {
      throw RPCError(
        .invalidArgument, "the label '\(key)' has too many values for a target; choose another one")
    }
  }
}
