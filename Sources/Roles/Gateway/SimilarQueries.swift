import Base
import Dicom
import DicomNetwork
import Messages
import RPC
import SiteMessages

/// Collects the objects that are sent to SIMILAR by study, and sends one answer for each study.
final class SimilarQueries: Sendable {
  private struct Key: Hashable {
    let title: String
    let study: String
  }

  struct Picture {
    let entry: SpoolEntry
    let study: String
    let candidate: QueryCandidate

    init(_ entry: SpoolEntry, _ header: DicomObject?) {
      self.entry = entry
      study = header?.dataSet.string(.studyUID) ?? ""
      candidate = QueryCandidate(header)
    }
  }

  private struct State {
    /// Studies that are not complete.
    var open: [Key: (pictures: [Picture], lastArrival: Instant)] = [:]
    /// The calling title of each object that is being received.
    var arriving: [String] = []
    /// The studies that each open association has sent.
    var senders: [ObjectIdentifier: Set<Key>] = [:]
    /// Whether studies may be answered. It is false while the spool is read, so that no study is
    /// answered in parts.
    var isStarted = false
    var studies = 0
    var entries: Set<SpoolEntry> = []
    var problem: String?
  }

  private let context: GatewayContext
  private let readers: Readers?
  private let state = Locked(State())
  /// Bounds the answers in memory.
  private let answering = AdmissionGate(name: "answers", places: 4, bytes: 1, queueLimit: 4096)

  private static let maximumStudies = 256
  /// The longest wait for an association that is still open. Some senders keep theirs open after a
  /// study.
  private static let longestPause = Duration.seconds(30)
  private static let maximumAttempts = 8
  /// The time after which the gateway stops retrying a query.
  private static let retryWindow = Duration.hours(1)

  init(_ context: GatewayContext, _ readers: Readers?) {
    self.context = context
    self.readers = readers
  }

  func start() { state.withLock { $0.isStarted = true } }

  var hasRoom: Bool { state.withLock { $0.studies < Self.maximumStudies } }

  /// Receives an object with `body`. No study of this caller becomes complete meanwhile, however
  /// long a large object takes.
  func receiving(from title: String, _ body: () async throws -> Status) async throws -> Status {
    state.withLock { $0.arriving.append(title) }
    defer {
      state.withLock { state in
        if let index = state.arriving.firstIndex(of: title) { state.arriving.remove(at: index) }
      }
    }
    return try await body()
  }

  /// Notes that the association has ended, so that its studies need not wait for it.
  func release(_ association: Association) {
    state.withLock { $0.senders[ObjectIdentifier(association)] = nil }
  }

  /// The queries that are not answered.
  var entries: [SpoolEntry] { Array(state.withLock { $0.entries }).filter(context.spool.contains) }

  func add(_ picture: Picture, over association: Association? = nil) {
    let key = Key(title: picture.entry.title, study: picture.study)
    let isNew = state.withLock { state in
      if let association { state.senders[ObjectIdentifier(association), default: []].insert(key) }
      let isNew = state.open[key] == nil
      state.open[key, default: ([], .now)].pictures.append(picture)
      state.open[key]?.lastArrival = .now
      state.entries.insert(picture.entry)
      if isNew { state.studies += 1 }
      return isNew
    }
    // The task fails only if the daemon stops, and then the objects stay in the spool.
    if isNew { context.spawn { try? await self.serve(key) } }
  }

  func report(into status: inout GatewayStatusReply) {
    status.waitingQueries = UInt64(entries.count)
    state.withLock {
      if let problem = $0.problem { status.problems.append("last query: \(problem)") }
    }
  }

  private func serve(_ key: Key) async throws {
    let pictures = try await complete(key)
    do {
      try await answering.run(for: nil) {
        let left = pictures.filter { context.spool.contains($0.entry) }
        if !left.isEmpty { try await answer(Self.candidates(among: left)) }
      }
      state.withLock { $0.problem = nil }
    } catch {
      try Task.checkCancellation()
      state.withLock { $0.problem = "\(error)" }
      context.warn("query given up", ["title": "\(key.title)", "reason": "\(error)"])
    }
    try await context.backoff.run {
      try await blocking { [context] in try context.spool.remove(pictures.map(\.entry)) }
    } shouldRetry: {
      context.warn("query not removed from the spool; retrying", ["reason": "\($0)"])
      return true
    }
    state.withLock {
      $0.studies -= 1
      $0.entries.subtract(pictures.map(\.entry))
    }
  }

  private func complete(_ key: Key) async throws -> [Picture] {
    while true {
      try await Runtime.clock.sleep(for: .milliseconds(50))
      let pictures: [Picture]? = state.withLock {
        guard let last = $0.open[key]?.lastArrival, last + context.settings.quietTime <= .now,
          $0.isStarted, !$0.arriving.contains(key.title)
        else { return nil }
        let isSending = $0.senders.values.contains { $0.contains(key) }
        guard !isSending || last + Self.longestPause <= .now else { return nil }
        for sender in $0.senders.keys { $0.senders[sender]?.remove(key) }
        return $0.open.removeValue(forKey: key)?.pictures
      }
      if let pictures { return pictures }
    }
  }

  /// Returns the objects to try as the query: the middle slices of the best series, then those of
  /// the next ones. Outer slices show little.
  private static func candidates(among pictures: [Picture]) -> [SpoolEntry] {
    QueryCandidate.ranked(pictures.map(\.candidate)).prefix(maximumAttempts).map {
      pictures[$0].entry
    }
  }

  private func answer(_ candidates: [SpoolEntry]) async throws {
    let settings = context.settings
    var query = candidates[0]
    guard let purpose = settings.purpose,
      let pacs = settings.pacs(titled: query.title) ?? settings.pacsPeers.first
    else { throw RPCError(.failedPrecondition, "the configuration has no purpose") }
    if let exclusion = await PeerRights(of: pacs.title, settings, readers).exclusion {
      throw RPCError(.permissionDenied, exclusion)
    }
    // The answer shows other patients' cases.
    try pacs.requireProtectedLink(at: pacs.address.host)
    var file: [UInt8] = []
    for candidate in candidates where file.isEmpty {
      query = candidate
      do {
        file = try await retrying(candidate, peer: "the user's daemon") {
          try await context.site.similar(
            to: blocking { [context] in try context.spool.open(candidate) },
            purpose: "\(purpose), asked by \(query.title)")
        }
      } catch  where RPCError(answering: error).refusesObject && candidate != candidates.last {
        continue
      }
    }
    let answer = try DicomObject(file)
    // Every retry sends the same instance, so the PACS keeps one.
    try await retrying(query, peer: "\(pacs.title) at \(pacs.address)") {
      try await context.call(pacs, proposing: answer.syntaxes) { try await $0.store(answer) }
    }
    context.counters.withLock { $0.answers += 1 }
    await context.record(
      "sent similar cases", "to \(pacs.title), asked by \(query.title), for \(purpose)")
  }

  private func retrying<Value>(
    _ query: SpoolEntry, peer: String, _ body: () async throws -> Value
  ) async throws -> Value {
    try await context.backoff.run {
      guard context.spool.contains(query) else {
        throw RPCError(.invalidArgument, "officers have erased the query")
      }
      return try await body()
    } shouldRetry: { error in
      guard !RPCError(answering: error).refusesObject, query.age < Self.retryWindow
      else { return false }
      state.withLock { $0.problem = "\(peer): \(error)" }
      context.warn(
        "query not answered; retrying", ["title": "\(query.title)", "reason": "\(peer): \(error)"])
      return true
    }
  }
}
