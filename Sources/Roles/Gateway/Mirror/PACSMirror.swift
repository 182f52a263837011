import Base
import Messages
import RPC
import SiteMessages

/// Keeps the archive equal to one PACS (docs/operate/mirror.md#what-is-compared).
///
/// It has two jobs, so that a long round over the past does not delay new studies.
final class PACSMirror: Sendable {
  private enum Job { case recent, past }

  /// What the job for the past does next.
  private enum Step {
    case count
    case days(ClosedRange<Int>)
    case undated
    case retry(Int?)
  }

  /// The progress of the first copy. Old parts lose weight, so that the rate is a recent one.
  private struct Speed {
    var seconds = 0.0
    var studies = 0.0
    var bytes = 0.0
  }

  private struct State {
    var calendar: MirrorCalendar
    var shown = MirrorStatus()
    var habits: ListingHabits?
    /// A doubt of the habits with which the last round has listed. Only a new round ends it.
    var doubt: String?
    var problems: [Job: (text: String, since: Timestamp, count: Int)] = [:]
    var recentRounds = 0
    /// When the next round begins. A start begins one, because the archive may have been restored.
    var nextRound = Instant.now
    var retries: [Int?] = []
    var retry = (time: Instant.now, intervals: 1)
    /// The last search of the whole PACS for studies without a date.
    var sweep: (uids: [String], gaps: [ListingGap], round: UInt64, givesCounts: Bool)?
    var givesCounts = true
    /// The days on which that search has seen more studies than the calendar, with their number.
    var sighted: [Int: Int] = [:]
    /// The incomplete studies of the incomplete days that this process has compared.
    var faulty: [Int?: Set<Int>] = [:]
    /// When the job for the past has last ended a step or a batch.
    var pastMovedAt = Runtime.clock.wallTime()
    /// Whether the file lacks a change of a day, and when it was written.
    var saved = (isOutdated: false, time: Instant.now)
    var speed = Speed()
    /// The studies of waiting days that the running step has finished.
    var copied: UInt64 = 0
  }

  let remote: RemotePACS
  private let hours: DailyHours
  private let refusal: @Sendable () async -> String?
  private let path: String
  private let disk: any Disk
  private let state: Locked<State>
  /// Orders the writes of the two jobs.
  private let file = Locked(())

  private static let recentDays = 7
  /// Every so many rounds, a day is compared object by object even if its counts agree.
  private static let recentRotation = 12
  private static let pastRotation = 60
  /// Every so many rounds, the whole PACS is searched for studies without a date, and cut lists
  /// are searched for new characters.
  private static let sweepRotation: UInt64 = 7

  private var interval: Duration { MirrorSettings.interval }

  /// Reads the stored progress. Blocks on the disk.
  ///
  /// - Parameter refusal: returns why the PACS may not store, or nil if it may.
  init(
    _ remote: RemotePACS, hours: DailyHours, refusal: @escaping @Sendable () async -> String?
  ) {
    self.remote = remote
    self.hours = hours
    self.refusal = refusal
    disk = remote.context.disk
    path = "\(remote.context.mirrorFolder)/\(Array(remote.peer.title.utf8).hex)"
    // Without the file, the mirror compares everything again, and fetches nothing twice.
    let stored = try? MirrorProgress(decoding: disk.read(path, maximumBytes: 16 << 20))
    let now = Runtime.clock.wallMilliseconds()
    let calendar = MirrorCalendar(stored ?? MirrorProgress(beganAtMilliseconds: now))
    // Only a new attempt shows why these days are incomplete.
    let retries = calendar.incompleteDays.compactMap { $0 }.sorted()
    state = Locked(State(calendar: calendar, retries: retries))
    show()
  }

  func start(on workers: Workers) {
    let title = remote.peer.title
    workers.start(Worker("recent days of \(title)", every: interval)) { await self.compareRecent() }
    workers.start(Worker("past of \(title)", every: min(interval, .seconds(60)))) {
      await self.comparePast()
    }
  }

  /// Forgets the UIDs in memory, after an erasure. The next round searches the PACS again.
  func forgetStudies() { state.withLock { $0.sweep = nil } }

  // MARK: The jobs

  func compareRecent() async -> Worker.Next {
    await run(.recent) {
      let began = Runtime.clock.wallMilliseconds()
      let (last, round) = state.withLock {
        ($0.calendar.progress.comparedAtMilliseconds, $0.recentRounds)
      }
      // An empty PACS may have got its first study.
      if state.withLock({ $0.habits?.doubt != nil }) { _ = try await comparison(relearns: true) }
      // After an outage, the days since the last comparison are recent too.
      let first = Self.recent(at: last == 0 ? began : min(last, began)).lowerBound
      let days = first...Self.recent(at: began).upperBound
      let studies = state.withLock { $0.calendar.studies }
      for part in days.divided(by: studies, atMost: Comparison.studiesInPart).reversed() {
        try await compare(part) { ($0 + round) % Self.recentRotation == 0 }
      }
      try await change {
        $0.calendar.progress.comparedAtMilliseconds = began
        $0.recentRounds += 1
      }
      return .idle
    }
  }

  /// Does one step of the round over the past, or compares an incomplete day again.
  func comparePast() async -> Worker.Next {
    await run(.past) {
      let round = state.withLock { $0.calendar.progress.rounds }
      func isDue(_ day: Int) -> Bool { round > 0 && (day + Int(round)) % Self.pastRotation == 0 }
      switch state.withLock({ nextStep(&$0) }) {
      case nil: return .idle
      case .count:
        var comparison = try await comparison()
        let studies = try await comparison.count(PACSStudy.allDays)
        try await change {
          $0.habits = comparison.habits
          $0.calendar.expect(studies)
          $0.calendar.progress.isCounted = true
        }
      case .days(let days):
        let recent = Self.recent(at: Runtime.clock.wallMilliseconds())
        do {
          if !recent.contains(days.upperBound) {
            try await compare(days, isRoutine: round % Self.sweepRotation != 0, isDue: isDue)
          }
        } catch {
          // Days on which a working PACS always fails must not keep the round from the others.
          guard RemotePACS.isFaultOfAnswer(error), !Task.isCancelled,
            state.withLock({ $0.problems[.past]?.count ?? 0 >= 3 })
          else { throw error }
          try await change { $0.calendar.fail(days) }
        }
        // Most steps change nothing else, and a large PACS has thousands in a round.
        let saved = state.withLock {
          $0.calendar.reachedDay = days.lowerBound
          return $0.saved
        }
        if saved.isOutdated || Instant.now > saved.time + .seconds(30) { try await change { _ in } }
      case .undated:
        try await compareUndated(round: round, isDue: isDue(0))
        try await finishRound()
      case .retry(let day?): try await compare(day...day) { _ in false }
      case .retry(nil): try await compareUndated(round: round, isDue: false)
      }
      return .busy
    }
  }

  private func nextStep(_ state: inout State) -> Step? {
    guard state.calendar.progress.isCounted else { return .count }
    if let day = state.retries.popLast() { return .retry(day) }
    let now = Instant.now
    let recent = Self.recent(at: Runtime.clock.wallMilliseconds())
    if state.calendar.reachedDay == nil, state.doubt != nil, state.habits?.doubt == nil {
      state.doubt = nil
      state.sweep = nil
      state.nextRound = now
    }
    if let reached = state.calendar.reachedDay ?? (now >= state.nextRound ? Int.max : nil) {
      let last = min(reached - 1, PACSStudy.allDays.upperBound)
      guard last >= PACSStudy.allDays.lowerBound else { return .undated }
      // The recent days are a part of their own, which the other job compares.
      let first =
        last > recent.upperBound
        ? recent.upperBound + 1
        : last >= recent.lowerBound ? recent.lowerBound : PACSStudy.allDays.lowerBound
      let all = (first...last).divided(by: state.calendar.studies, atMost: Comparison.studiesInPart)
      return all.last.map(Step.days)
    }
    if now >= state.retry.time {
      state.retries = state.calendar.incompleteDays.filter { $0.map(recent.contains) != true }
        .sorted { $0 ?? .min < $1 ?? .min }
      let intervals = min(2 * state.retry.intervals, 288)
      state.retry = (now + interval * intervals, intervals)
    }
    return state.retries.popLast().map(Step.retry)
  }

  private func finishRound() async throws {
    let shown = try await change { [interval] in
      $0.calendar.reachedDay = nil
      $0.calendar.progress.rounds += 1
      // A round costs the PACS time for each study, so a large one is asked less often.
      let intervals = min(max(Int($0.shown.studies / 1000), 12), 288)
      $0.nextRound = .now + interval * intervals
      if $0.calendar.incompleteDays.isEmpty { $0.retry.intervals = 1 }
      $0.retry.time = .now + interval * $0.retry.intervals
      // An administrator may have changed the PACS's limit.
      if $0.calendar.progress.rounds % Self.sweepRotation == 0 { $0.habits = nil }
    }
    await remote.context.record(
      "mirrored PACS",
      "\(remote.peer.title): \(shown.studies) studies, \(shown.incompleteDays) incomplete days")
  }

  /// Runs one step within the hours. A failure is no fault of the cluster until the mirror is
  /// behind, so the worker does not get it.
  private func run(_ job: Job, _ step: () async throws -> Worker.Next) async -> Worker.Next {
    guard hours.containsNow else { return .after(min(interval, .seconds(20))) }
    do {
      if let text = await refusal() { throw RPCError(.pacsFailed, text) }
      let next = try await step()
      state.withLock {
        $0.problems[job] = nil
        if job == .past { $0.pastMovedAt = Runtime.clock.wallTime() }
      }
      return next
    } catch {
      if Task.isCancelled { return .done }
      let cause = remote.describe(error)
      let text = String(((cause as? RPCError)?.message ?? "\(cause)").prefix(300))
      let before = state.withLock { state in
        let before = state.problems[job]
        state.problems[job] = (
          text, before?.since ?? Runtime.clock.wallTime(), (before?.count ?? 0) + 1
        )
        state.copied = 0
        return before
      }
      if before?.text != text {
        remote.context.warn(
          "mirror interrupted; retrying", ["pacs": "\(remote.peer.title)", "reason": "\(text)"])
      }
      let backoff = Backoff(first: .seconds(1), longest: interval)
      return .after(backoff.delay(afterFailures: (before?.count ?? 0) + 1))
    }
  }

  // MARK: Comparing

  private func comparison(relearns: Bool = false) async throws -> Comparison {
    var comparison = Comparison(remote)
    comparison.hours = hours
    comparison.fetches = true
    comparison.patience = interval * 12
    if !relearns, let habits = state.withLock({ $0.habits }) {
      comparison.habits = habits
      comparison.habits.assumesKnownCharacters = false
    } else {
      try await comparison.learnHabits(in: state.withLock { $0.calendar.span })
      state.withLock { [habits = comparison.habits] in
        $0.habits = habits
        $0.doubt = habits.doubt ?? $0.doubt
      }
    }
    return comparison
  }

  /// Compares some days.
  ///
  /// - Parameters:
  ///   - isRoutine: whether complete days may be divided by the known characters alone.
  ///   - isDue: says whether it is a day's turn to be compared object by object.
  private func compare(_ days: ClosedRange<Int>, isRoutine: Bool = false, isDue: (Int) -> Bool)
    async throws
  {
    let (calendar, sighted) = state.withLock { ($0.calendar, $0.sighted) }
    let expected = calendar.studies.filter { days.contains($0.key) }
    let miscounts = calendar.hasManyWrongCounts
    func isTrusted(_ day: Int) -> Bool {
      calendar.days[day].map { $0.isCompared && !$0.hasWrongCounts } == true && !isDue(day)
        && !miscounts
    }
    var comparison = try await comparison()
    // Only a cut day costs more if it is listed thoroughly.
    let large = expected.filter { $0.value >= comparison.habits.longest }.keys
    let isThorough =
      expected.isEmpty || large.contains { !isTrusted($0) || calendar.days[$0]?.isComplete != true }
    comparison.habits.assumesKnownCharacters = isRoutine && !isThorough
    var listing = try await comparison.list(days, expected: expected, isThorough: isThorough)
    if listing.studies.count < expected.values.reduce(0, +) {
      // Either studies were deleted, or the PACS has begun to cut its lists.
      comparison = try await self.comparison(relearns: true)
      listing = try await comparison.list(days, expected: expected, isThorough: true)
    }
    for (day, count) in sighted
    where days.contains(day) && listing.studies.count(where: { $0.day == day }) < count {
      listing.gaps.append(ListingGap(day: day, text: "the PACS does not find all by their date"))
    }
    try await compare(listing, as: days, with: comparison) { $0.day.map(isTrusted) == true }
  }

  private func compareUndated(round: UInt64, isDue: Bool) async throws {
    let (last, calendar) = state.withLock { ($0.sweep, $0.calendar) }
    // A PACS without counts lists each study's objects anyway, which costs more than a search.
    let known = last.flatMap { $0.givesCounts && round < $0.round + Self.sweepRotation ? $0 : nil }
    var comparison = try await comparison()
    var dated: [Int: Set<Int>] = [:]
    var listing = try await comparison.listUndated(known: known?.uids) { study in
      if let day = study.day { dated[day, default: []].insert(study.uid.hashValue) }
      return false
    }
    if known == nil { try await expect(dated.mapValues(\.count)) }
    listing.gaps += known?.gaps ?? []
    state.withLock {
      $0.sweep = (
        listing.studies.map(\.uid), known?.gaps ?? listing.gaps, known?.round ?? round,
        $0.givesCounts
      )
    }
    if let doubt = state.withLock({ $0.doubt }) {
      listing.gaps.append(ListingGap(day: nil, text: doubt))
    }
    let isTrusted =
      calendar.days[nil]?.hasWrongCounts == false && !isDue && !calendar.hasManyWrongCounts
    try await compare(listing, as: nil, with: comparison) { _ in isTrusted }
  }

  /// Compares those past days again on which a search has seen more studies than their dates found.
  private func expect(_ studies: [Int: Int]) async throws {
    let recent = Self.recent(at: Runtime.clock.wallMilliseconds())
    try await change { state in
      let known = state.calendar.studies
      state.sighted = studies.filter { !recent.contains($0.key) && $0.value > known[$0.key] ?? 0 }
      for day in state.sighted.keys { state.calendar.fail(day...day) }
      state.retries += state.sighted.keys.sorted()
    }
  }

  private func compare(
    _ listing: Comparison.Listing, as days: ClosedRange<Int>?, with comparison: Comparison,
    trustsCount: (PACSStudy) -> Bool
  ) async throws {
    let studies = Dictionary(grouping: listing.studies.compactMap(\.day)) { $0 }.mapValues(\.count)
    let waiting = state.withLock { state in
      state.calendar.expect(studies)
      if let one = listing.studies.first { state.givesCounts = one.statedInstances != nil }
      return Set(studies.keys.filter { state.calendar.days[$0]?.isCompared == false })
    }
    if !waiting.isEmpty { show() }
    var tally = MirrorCalendar.Tally(gaps: listing.gaps)
    var last = (time: Runtime.clock.wallTime(), bytes: remote.receivedBytes)
    var copied: UInt64 = 0
    let recent = Self.recent(at: last.time.milliseconds)
    // Equal counts must not heal a study whose objects have differed.
    let (known, faulty) = state.withLock { ($0.calendar.days, $0.faulty) }
    func isSound(_ study: PACSStudy) -> Bool {
      known[study.day]?.isComplete == true
        || faulty[study.day]?.contains(study.uid.hashValue) == false
    }
    let suspicions = try await comparison.compare(listing.studies) {
      trustsCount($0) && isSound($0)
    } report: { outcomes in
      if days.map({ $0.upperBound < recent.lowerBound }) != false {
        state.withLock { $0.pastMovedAt = Runtime.clock.wallTime() }
      }
      for outcome in outcomes { tally.add(outcome) }
      let new = outcomes.count { $0.day.map(waiting.contains) == true }
      let before = exchange(&last, with: (Runtime.clock.wallTime(), remote.receivedBytes))
      copied += UInt64(new)
      if new > 0 { measure(studies: new, bytes: last.bytes - before.bytes, since: before.time) }
    }
    _ = try await comparison.doubtRefiled(suspicions)
    let hasChanged = state.withLock { state in
      for day in faulty.keys where days.map({ day.map($0.contains) == true }) ?? (day == nil) {
        state.faulty[day] = nil
      }
      state.faulty.merge(tally.faulty) { $1 }
      if comparison.habits.longest >= state.habits?.longest ?? .max {
        state.habits = comparison.habits
      }
      guard state.calendar.replace(days, with: tally) else { return false }
      state.copied -= min(state.copied, copied)
      state.saved.isOutdated = true
      state.shown = state.calendar.status()
      return true
    }
    // A step of the round saves the calendar with its position.
    if hasChanged, days?.count ?? 1 == 1 { try await change { _ in } }
  }

  @discardableResult
  private func change(_ body: (inout State) -> Void) async throws -> MirrorStatus {
    state.withLock {
      body(&$0)
      $0.saved = (false, .now)
    }
    try await blocking { [self] in
      try file.withLock { _ in
        try disk.createDirectories(path.parentFolder)
        try disk.write(state.withLock { $0.calendar }.stored.encoded(), to: path)
      }
    }
    return show()
  }

  // MARK: Reporting

  private static func day(at milliseconds: UInt64) -> Int { Int(milliseconds / 86_400_000) }

  /// The hospital's today may be tomorrow in UTC.
  private static func recent(at milliseconds: UInt64) -> ClosedRange<Int> {
    let today = day(at: milliseconds)
    return ((today - recentDays)...(today + 1)).clamped(to: PACSStudy.allDays)
  }

  /// Returns the seconds within the hours since a time. A time in the future counts as now.
  private func allowedSeconds(since time: Timestamp) -> Int {
    let span = Int(Runtime.clock.wallTime().duration(since: time).wholeMilliseconds / 1000)
    return hours.seconds(within: span, after: DailyHours.localTime(time.milliseconds))
  }

  private func measure(studies: Int, bytes: UInt64, since time: Timestamp) {
    let span = Double(Runtime.clock.wallTime().duration(since: time).wholeMilliseconds) / 1000
    let seconds = min(span, Double(allowedSeconds(since: time) + 1))
    state.withLock {
      let weight = $0.speed.seconds > 3600 ? 0.5 : 1
      $0.speed = Speed(
        seconds: $0.speed.seconds * weight + seconds,
        studies: $0.speed.studies * weight + Double(studies),
        bytes: $0.speed.bytes * weight + Double(bytes))
      $0.copied += UInt64(studies)
    }
  }

  /// Computes the calendar's part of the status, which is asked for each second.
  @discardableResult
  private func show() -> MirrorStatus {
    state.withLock {
      $0.shown = $0.calendar.status()
      return $0.shown
    }
  }

  var status: MirrorStatus {
    let (progress, problems, speed, copied, pastMovedAt) = state.withLock {
      ($0.calendar.progress, $0.problems, $0.speed, $0.copied, $0.pastMovedAt)
    }
    var status = state.withLock { $0.shown }
    let now = Runtime.clock.wallMilliseconds()
    status.pacs = remote.peer.title
    status.hours = remote.peer.mirror.text
    status.isPaused = !hours.containsNow
    status.problem = (problems[.recent] ?? problems[.past])?.text ?? ""
    let last = Timestamp(nonzero: progress.comparedAtMilliseconds)
    let starts = [
      last ?? Timestamp(milliseconds: progress.beganAtMilliseconds), problems[.past]?.since,
    ]
    status.lagSeconds = UInt64(starts.compactMap { $0 }.map(allowedSeconds).max() ?? 0)
    // One step of the past may search the whole PACS, so it gets a day.
    if case let seconds = allowedSeconds(since: pastMovedAt), .seconds(seconds) > interval * 288 {
      status.lagSeconds = max(status.lagSeconds, UInt64(seconds))
    }
    // The first comparison of the recent days copies a whole week.
    let intervals = last == nil && problems.isEmpty ? 288 : 24
    status.isBehind = .seconds(status.lagSeconds) > interval * intervals
    status.waitingStudies -= min(copied, status.waitingStudies - min(1, status.waitingStudies))
    guard status.waitingStudies > 0, speed.seconds > 0, speed.studies > 0, problems.isEmpty else {
      return status
    }
    status.bytesPerSecond = UInt64(speed.bytes / speed.seconds)
    status.studiesPerHour = UInt64(speed.studies / speed.seconds * 3600)
    let needed = Double(status.waitingStudies) * speed.seconds / speed.studies
    status.expectedEndMilliseconds = now + 1000 * UInt64(hours.span(for: Int(needed) + 1, at: now))
    return status
  }
}

extension DailyHours {
  /// Returns the seconds after which so many seconds have passed within the hours.
  func span(for needed: Int, at milliseconds: UInt64) -> Int {
    let time = Self.localTime(milliseconds)
    var range = 0..<(needed / seconds(within: 86_400, after: time) + 1) * 86_400
    while !range.isEmpty {
      let middle = range.lowerBound + range.count / 2
      range =
        seconds(within: middle, after: time) < needed
        ? middle + 1..<range.upperBound : range.lowerBound..<middle
    }
    return range.lowerBound
  }
}
