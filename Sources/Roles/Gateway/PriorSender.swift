import Base
import Cases
import Dicom
import DicomNetwork
import Messages
import RPC
import SiteClient
import SiteMessages

/// Sends the priors of new studies to one PACS (docs/operate/pacs.md#send-priors-to-a-pacs).
///
/// It reads with the certificate of that PACS, so it sends only what the PACS could fetch itself.
/// Its state is only in memory: after a restart, the list of the recent days restores it.
final class PriorSender: Sendable {
  /// A study whose priors are still to be sent.
  private struct Job {
    var due: Instant
    /// The object that has arrived last. The job waits until it has left the spool.
    var instanceUID = ""
    var failures = 0
  }

  private struct State {
    /// The jobs by the UIDs of their studies.
    var jobs: [String: Job] = [:]
    /// The series that need not be sent again, with the time of that conclusion.
    var settled: [[UInt8]: Instant] = [:]
    /// The series that the lists of the recent days have had, by their days.
    var listed: [UInt32: Set<[UInt8]>] = [:]
    /// Admits studies with an old date. Without it, a migration would flood the PACS.
    var oldStudies = TokenBucket(capacity: 20, perSecond: 20.0 / 3600, at: Instant.now)
    var nextListing = Instant.now
    var problem: (text: String, time: Instant)?
  }

  private let peer: PACSPeer
  private let context: GatewayContext
  private let forwarder: Forwarder
  private let readers: Readers
  private let state = Locked(State())
  private let news = Wakeup()

  private static let maximumJobs = 10_000
  private static let maximumSeries: UInt32 = 20_000
  private static let maximumFailures = 10
  private static let backoff = Backoff(first: .seconds(5), longest: .seconds(1800))
  /// How long a stored series counts as new.
  private static let newness = Duration.days(1)

  init(_ peer: PACSPeer, _ context: GatewayContext, _ forwarder: Forwarder, _ readers: Readers) {
    self.peer = peer
    self.context = context
    self.forwarder = forwarder
    self.readers = readers
  }

  /// Notes an object that has reached the spool.
  ///
  /// - Parameter isFetched: whether a mirror has asked for it.
  func note(_ instanceUID: String, header: DataSet?, isFetched: Bool) {
    guard let study = header?.string(.studyUID), !study.isEmpty else { return }
    let isRecent = header?.string(.studyDate).flatMap { UInt32($0) } ?? 0 >= Self.yesterday
    let job = Job(due: .now + context.seriesPause, instanceUID: instanceUID)
    let isNew = state.withLock { state in
      let isKnown = state.jobs[study] != nil
      guard isKnown || state.jobs.count < Self.maximumJobs,
        isKnown || isRecent || !isFetched && state.oldStudies.take(at: .now)
      else { return false }
      state.jobs[study] = job
      return !isKnown
    }
    if isNew { news.signal() }
  }

  func report(into status: inout GatewayStatusReply) {
    guard let problem = state.withLock({ $0.problem }), .now < problem.time + Self.newness else {
      return
    }
    status.problems.append("priors for \(peer.title): \(problem.text)")
  }

  func start(on workers: Workers) {
    let worker = Worker("priors \(peer.title)", every: MirrorSettings.interval, wakeOn: news)
    workers.start(worker) { [self] in
      if state.withLock({ $0.nextListing <= .now }) { await listRecentDays() }
      let jobs = state.withLock { $0.jobs }
      let due = jobs.filter { $1.due <= .now && !forwarder.isPending($1.instanceUID) }
      guard let (study, job) = due.min(by: { $0.value.due < $1.value.due }) else {
        return jobs.isEmpty ? .idle : .after(.seconds(1))
      }
      try await run(job, of: study)
      return .busy
    }
  }

  private static var yesterday: UInt32 { day(fromToday: -1) }

  /// Returns a day in UTC as the number YYYYMMDD.
  private static func day(fromToday days: Int) -> UInt32 {
    UInt32(CalendarDay(number: Int(Runtime.clock.wallMilliseconds() / 86_400_000) + days).text) ?? 0
  }

  /// Adds a job for each recent study that has come through another door, or before a restart.
  private func listRecentDays() async {
    state.withLock {
      $0.nextListing = .now + MirrorSettings.interval
      $0.settled = $0.settled.filter { .now < $1 + Self.newness }
      $0.listed = $0.listed.filter { $0.key >= Self.yesterday }
    }
    do {
      let site = try await library().site
      // A site east of Greenwich may have the next day already.
      for days in -1...1 { try await listNewSeries(on: Self.day(fromToday: days), at: site) }
    } catch { complain(RPCError(answering: error).message) }
  }

  /// Lists a day from its newest series to the first known one. The audit records each listed
  /// series as read, so the pages begin with one.
  private func listNewSeries(on day: UInt32, at site: Site) async throws {
    var filter = SeriesFilter(sites: [site.person.site])
    filter.since = day
    filter.until = day
    var request = ListSeriesRequest(filter: filter, limit: 1)
    let known: Set<[UInt8]> = state.withLock { $0.listed[day] ?? [] }
    var found: [SeriesEntry] = []
    while found.count < Int(Self.maximumSeries) {
      let reply = try await site.list(request, with: .priors)
      let fresh = reply.series.filter { !known.contains(CaseSummary($0).id) }
      found += fresh
      if reply.nextCursor.isEmpty || fresh.count < reply.series.count { break }
      request.cursor = reply.nextCursor
      request.limit = min(2 * request.limit, 512)
    }
    let ids = found.map { CaseSummary($0).id }
    let studies = found.filter { $0.priors?.priors.isEmpty == false }.map {
      CaseSummary($0).dicom.studyUid
    }
    state.withLock { state in
      state.listed[day] = known.union(ids)
      for study in studies where state.jobs[study] == nil && state.jobs.count < Self.maximumJobs {
        state.jobs[study] = Job(due: .now)
      }
    }
  }

  private func run(_ job: Job, of study: String) async throws {
    var next: Job?
    do { try await sendPriors(of: study) } catch {
      try Task.checkCancellation()
      complain((error as? RPCError)?.message ?? "\(error)")
      let failures = job.failures + 1
      if failures < Self.maximumFailures {
        next = Job(due: .now + Self.backoff.delay(afterFailures: failures), failures: failures)
      }
    }
    // A further object may have renewed the job meanwhile.
    state.withLock { if $0.jobs[study]?.due == job.due { $0.jobs[study] = next } }
  }

  private func complain(_ text: String) {
    state.withLock { $0.problem = (text, .now) }
    context.warn("priors not sent", ["title": "\(peer.title)", "reason": "\(text)"])
  }

  private func library() async throws -> Library {
    try peer.requireProtectedLink(at: peer.address.host)
    return try await readers.open(peer.title).library(purpose: "priors for \(peer.title)")
  }

  /// Lists the site's new series with their priors. A prior that the PACS forwards back is not new.
  private func arrived(_ filter: SeriesFilter, in library: Library) async throws -> [SeriesEntry] {
    var own = filter
    own.sites = [library.site.person.site]
    let request = ListSeriesRequest(filter: own, limit: Self.maximumSeries)
    let listed = try await library.site.list(request, with: .priors).series
    let settled = state.withLock { $0.settled }
    return listed.filter {
      let file = CaseSummary($0).file
      let storedAt = Timestamp(milliseconds: file.storedAtMilliseconds)
      return storedAt + Self.newness > Runtime.clock.wallTime() && settled[file.seriesID] == nil
    }
  }

  /// Sends the best prior of each series first. Throws the last error after it has tried all.
  private func sendPriors(of study: String) async throws {
    let library = try await library()
    let wanted = try await arrived(SeriesFilter(names: [study]), in: library).flatMap { series in
      (series.priors?.priors ?? []).enumerated().map {
        (rank: $0, id: $1.seriesID, current: CaseSummary(series).dicom)
      }
    }
    var failure: (any Error)?
    var tried: Set<[UInt8]> = []
    var isWhole = true
    for prior in wanted.sorted(by: { $0.rank < $1.rank })
    where state.withLock({ $0.settled[prior.id] == nil }) && tried.insert(prior.id).inserted {
      do {
        isWhole = try await send(prior.id, for: prior.current, from: library) && isWhole
        state.withLock { $0.settled[prior.id] = .now }
      } catch { failure = error }
    }
    if let failure { throw failure }
    if isWhole, !tried.isEmpty { state.withLock { $0.problem = nil } }
  }

  /// Sends the objects of a series that the PACS lacks. Returns false if they must stay here.
  private func send(_ id: [UInt8], for current: DicomAttributes, from library: Library) async throws
    -> Bool
  {
    let (instances, unreadable) = try await library.readableInstances(
      of: SeriesEntry(central: FileEntry(seriesID: id)))
    // Originals never change, so after a merge or a move the PACS would file them under the
    // patient whom they state.
    guard
      instances.allSatisfy({
        $0.dicom.patientID == current.patientID
          && ($0.dicom.birthDate == current.birthDate
            || [$0.dicom.birthDate, current.birthDate].contains(""))
      })
    else {
      complain("the series \(id.hex.prefix(12)) stays here, because its files name another patient")
      return false
    }
    let present = await instanceUIDs(ofSeriesOf: instances.first?.dicom)
    let missing = instances.filter { !present.contains($0.dicom.instanceUid) }
    if missing.isEmpty, unreadable == 0 { return true }
    let transfer = Transfer(
      missing.map(OutgoingObject.init), unreadable: unreadable, from: library, for: nil)
    await transfer.run { try await transfer.move(to: peer, by: nil, context) }
    await context.record(
      "sent objects", "\(transfer.summary): priors for \(peer.title)", of: library.site.person,
      outcome: transfer.problem.isEmpty ? .ok : .aborted)
    guard transfer.problem.isEmpty else { throw RPCError(.pacsFailed, transfer.problem) }
    return true
  }

  /// Returns the instances of a series that the PACS has. A peer without C-FIND has none.
  private func instanceUIDs(ofSeriesOf dicom: DicomAttributes?) async -> Set<String> {
    guard let dicom else { return [] }
    let keys = DataSet([
      .level: "IMAGE", .studyUID: dicom.studyUid, .seriesUID: dicom.seriesUid, .instanceUID: "",
    ])
    var uids: Set<String> = []
    _ = try? await context.call(peer, proposing: [Syntax(SOPClass.find)]) {
      try await $0.call(Command(.find, Syntax(SOPClass.find)), keys) { match in
        guard uids.count < 100_000 else { throw RPCError(.pacsFailed, "the list has no end") }
        uids.insert(match.short(.instanceUID))
      }
    }
    return uids
  }
}
