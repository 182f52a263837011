import Base
import Dicom
import Messages
import RPC
import SiteClient
import SiteMessages

/// Compares a period object by object, as a person has asked.
struct PeriodComparison: Sendable {
  typealias Send = @Sendable (ComparePacsReply) async throws -> Void

  private let request: ComparePacsRequest
  private let remote: RemotePACS
  private let days: ClosedRange<Int>
  /// The beginning of the proof, or nil if none is wanted.
  private let proof: Proof?

  init(_ request: ComparePacsRequest, _ remote: RemotePACS, proof: Proof?) throws {
    let all = PACSStudy.allDays
    guard let first = request.since.isEmpty ? all.lowerBound : PACSStudy.day(of: request.since),
      let last = request.until.isEmpty ? all.upperBound : PACSStudy.day(of: request.until),
      first <= last
    else {
      throw RPCError(.invalidArgument, "the dates must be YYYYMMDD from 1850 to 2199, in order")
    }
    self.request = request
    self.remote = remote
    self.proof = proof
    days = first...last
  }

  func run(_ send: @escaping Send) async throws {
    var proof = proof
    do {
      let journal = try await openJournal(send)
      if let journal { proof?.beganAt = journal.beganAt }
      let (habits, time) = try await compare(journal, send) { outcomes, gaps in
        proof?.add(outcomes, gaps)
        let lists = gaps.map {
          ComparedStudy(
            date: $0.day.map { CalendarDay(number: $0).text } ?? "", problem: $0.text, isCut: true)
        }
        // A second comparison of a study may add nothing.
        let news = outcomes.filter {
          $0.studies + $0.objects + $0.missing > 0 || !$0.faults.isEmpty
        }
        for some in (lists + news.map(\.message)).calls(sizeBytes: { $0.encodedByteCount }) {
          try await send(ComparePacsReply(studies: some))
        }
        for some in outcomes.flatMap(\.instanceUIDs).calls() {
          try await send(ComparePacsReply(instanceUids: some))
        }
      }
      proof?.listLimit = habits.limit
      proof?.sweptKeys = habits.sweptKeys
      proof?.listedAgainAt = time
      try await journal?.remove()
    } catch {
      let cause = remote.describe(error)
      guard proof != nil, !Task.isCancelled else { throw cause }
      proof?.interruption = (cause as? RPCError)?.message ?? "\(cause)"
    }
    guard let proof else { return }
    for reply in try await compute({ try proof.signed() }) { try await send(reply) }
    await remote.context.record("signed proof", proof.summary)
  }

  /// Returns the progress of a proof that compares contents, or nil for other comparisons.
  private func openJournal(_ send: @escaping Send) async throws -> ProofJournal? {
    guard request.comparesContents else { return nil }
    let journal = try await blocking { [request, remote] in
      try ProofJournal(for: request, remote) { count in
        try await send(ComparePacsReply(comparedObjects: UInt64(count)))
      }
    }
    if journal.isResumed {
      try await send(ComparePacsReply(resumedFromMilliseconds: journal.beganAt.milliseconds))
    }
    return journal
  }

  /// Returns how the PACS cuts its lists, and a time after which all was listed.
  private func compare(
    _ journal: ProofJournal?, _ send: Send,
    _ report: ([StudyOutcome], [ListingGap]) async throws -> Void
  ) async throws -> (habits: ListingHabits, listedAgainAt: Timestamp) {
    var comparison = Comparison(remote)
    comparison.fetches = request.kind == .fetch
    comparison.trustsMemory = request.kind != .fetch
    comparison.returnsUIDs = request.kind == .list
    comparison.journal = journal
    try await comparison.learnHabits(in: days)
    if let doubt = comparison.habits.doubt {
      try await report([], [ListingGap(day: nil, text: doubt)])
    }
    let studies = try await comparison.count(days)
    try await send(ComparePacsReply(expectedStudies: UInt64(studies.values.reduce(0, +))))
    let parts = days.divided(by: studies, atMost: Comparison.studiesInPart)
    // The keys are the hashes of the studies' UIDs.
    var stamps: [Int: Int] = [:]
    var results: [Int: StudyOutcome.Counts] = [:]
    var gaps: Set<ListingGap> = []
    var suspicions: [Suspicion] = []
    func compare(_ listing: Comparison.Listing, with first: Comparison) async throws {
      try await report([], listing.gaps.filter { gaps.insert($0).inserted })
      var comparison = first
      for key in listing.studies.map(\.uid.hashValue) { comparison.formerStamps[key] = stamps[key] }
      suspicions += try await comparison.compare(listing.studies) { _ in
        false
      } report: { outcomes in
        for outcome in outcomes { stamps[outcome.uid.hashValue] = outcome.stamp }
        let changes = outcomes.map {
          results.updateValue($0.counts, forKey: $0.uid.hashValue).map($0.change) ?? $0
        }
        try await report(changes, [])
      }
    }
    func compareDated() async throws {
      for part in parts {
        let listing = try await comparison.list(part, expected: studies, isThorough: true)
        try await compare(listing, with: comparison)
      }
    }
    try await compareDated()
    // The first parts may have been compared days ago, and no count shows each change.
    let time = Runtime.clock.wallTime()
    var others: Set<String> = []
    if !request.withoutUndated {
      let listing = try await comparison.listUndated(known: nil) { [days, stamps] in
        $0.day.map(days.contains) == true && stamps[$0.uid.hashValue] == nil
      }
      others = Set(listing.studies.map(\.uid))
      try await compare(listing, with: comparison)
    }
    try await compareDated()
    if !others.isEmpty {
      let listing = try await comparison.listUndated(known: others.sorted()) { [others] in
        others.contains($0.uid)
      }
      try await compare(listing, with: comparison)
    }
    for uid in try await comparison.doubtRefiled(suspicions) {
      try await send(ComparePacsReply(studies: [ComparedStudy(studyUid: uid, isRefiled: true)]))
    }
    return (comparison.habits, time)
  }
}

extension ComparePacsRequest {
  /// Whether this is a proof that fetches each stored object to compare it.
  var comparesContents: Bool { kind == .proof && readsContent }
}
