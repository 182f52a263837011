import Base
import Dicom
import DicomNetwork
import Messages
import RPC

/// Collects the objects that are sent to SIMILAR by study, and sends one answer for each study.
final class SimilarQueries: Sendable {
  private struct Key: Hashable {
    let title: String
    let study: String
  }

  private struct Picture {
    let entry: SpoolEntry
    let series: String
    let number: Int
  }

  private struct State {
    /// Studies that are not complete.
    var open: [Key: (pictures: [Picture], lastArrival: ContinuousClock.Instant)] = [:]
    /// The calling title of each object that is on its way.
    var arriving: [String] = []
    /// False while the spool is read, so that no study is answered in parts.
    var isStarted = false
    var studies = 0
    var objects = 0
    var problem: String?
  }

  private let context: GatewayContext
  private let state = Locked(State())
  /// Bounds the answers in memory.
  private let answering = AdmissionGate(name: "answers", places: 4, bytes: 1, queueLimit: 4096)

  private static let maximumStudies = 256
  /// The gateway stops retrying a query after this time.
  private static let patienceSeconds: UInt64 = 3600

  init(_ context: GatewayContext) { self.context = context }

  func start() { state.withLock { $0.isStarted = true } }

  var hasRoom: Bool { state.withLock { $0.studies < Self.maximumStudies } }

  /// No study of this caller becomes complete meanwhile, however long a large object takes.
  func receiving(from title: String, _ body: () async throws -> Status) async throws -> Status {
    state.withLock { $0.arriving.append(title) }
    defer {
      state.withLock { state in
        if let index = state.arriving.firstIndex(of: title) { state.arriving.remove(at: index) }
      }
    }
    return try await body()
  }

  func add(_ entry: SpoolEntry, _ head: DataSet) {
    let key = Key(title: entry.title, study: head.string(.studyUID) ?? "")
    let picture = Picture(
      entry: entry, series: head.string(.seriesUID) ?? "",
      number: head.integer(.instanceNumber) ?? 0)
    let isNew = state.withLock { state in
      let isNew = state.open[key] == nil
      state.open[key, default: ([], .now)].pictures.append(picture)
      state.open[key]?.lastArrival = .now
      state.objects += 1
      if isNew { state.studies += 1 }
      return isNew
    }
    // It fails only if the daemon stops, and then the objects stay in the spool.
    if isNew { context.spawn { try? await self.serve(key) } }
  }

  func report(into status: inout GatewayStatusReply) {
    state.withLock {
      status.waitingQueries = UInt64($0.objects)
      if let problem = $0.problem { status.problems.append("last query: \(problem)") }
    }
  }

  private func serve(_ key: Key) async throws {
    let pictures = try await complete(key)
    do {
      try await answering.run(for: nil) { try await answer(Self.representative(of: pictures)) }
      state.withLock { $0.problem = nil }
    } catch {
      try Task.checkCancellation()
      state.withLock { $0.problem = "\(error)" }
      context.warn("query given up", ["title": "\(key.title)", "reason": "\(error)"])
    }
    try await context.backoff.run {
      try await offload { [context] in try context.spool.remove(pictures.map(\.entry)) }
    } shouldRetry: {
      context.warn("query not removed from the spool; retrying", ["reason": "\($0)"])
      return true
    }
    state.withLock { ($0.studies, $0.objects) = ($0.studies - 1, $0.objects - pictures.count) }
  }

  private func complete(_ key: Key) async throws -> [Picture] {
    while true {
      try await Task.sleep(for: .milliseconds(50))
      let pictures: [Picture]? = state.withLock {
        guard let last = $0.open[key]?.lastArrival, last + context.settings.quietTime <= .now,
          $0.isStarted, !$0.arriving.contains(key.title)
        else { return nil }
        return $0.open.removeValue(forKey: key)?.pictures
      }
      if let pictures { return pictures }
    }
  }

  /// The middle slice of the largest series. Localizers and outer slices show little.
  private static func representative(of pictures: [Picture]) -> SpoolEntry {
    let largest = Dictionary(grouping: pictures, by: \.series)
      .max { ($0.value.count, $0.key) < ($1.value.count, $1.key) }
    let slices = (largest?.value ?? pictures).sorted { $0.number < $1.number }
    return slices[slices.count / 2].entry
  }

  private func answer(_ query: SpoolEntry) async throws {
    let settings = context.settings
    guard let purpose = settings.purpose,
      let archive = settings.archive(titled: query.title) ?? settings.archives.first
    else { throw RPCError(.failedPrecondition, "the configuration has no purpose") }
    let file = try await retrying(query, peer: "the user's daemon") {
      try await context.site.similar(
        to: offload { [context] in try context.spool.open(query) },
        purpose: "\(purpose), asked by \(query.title)")
    }
    let answer = try DicomObject(prefix: file)
    let request = Command(storing: answer)
    // Every retry sends the same instance, so the PACS keeps one.
    try await retrying(query, peer: "\(archive.title) at \(archive.address)") {
      try await context.call(archive, proposing: [request.syntax]) {
        try await $0.send(request)
        try await $0.send(data: Array(file[answer.dataSetOffset...]))
        try await $0.finish(request)
      }
    }
    context.counters.withLock { $0.answers += 1 }
    await context.record(
      "sent similar cases", "to \(archive.title), asked by \(query.title), for \(purpose)")
  }

  private func retrying<Value>(
    _ query: SpoolEntry, peer: String, _ body: () async throws -> Value
  ) async throws -> Value {
    try await context.backoff.run(body) { error in
      guard !RPCError(answering: error).refusesObject, query.ageSeconds < Self.patienceSeconds
      else { return false }
      state.withLock { $0.problem = "\(peer): \(error)" }
      context.warn(
        "query not answered; retrying", ["title": "\(query.title)", "reason": "\(peer): \(error)"])
      return true
    }
  }
}

extension Command {
  init(storing object: DicomObject) {
    self.init(
      .store, Syntax(object.dataSet.string(.classUID) ?? "", object.transferSyntax),
      [.affectedInstance: object.dataSet.string(.instanceUID) ?? ""])
  }
}
