import Base
import Cases
import Dicom
import Messages
import SiteClient
import SiteMessages

/// Compares a PACS with the archive. The mirror, `pacs sync` and `pacs proof` share it
/// (docs/operate/mirror.md#how-studies-are-found).
struct Comparison: Sendable {
  typealias Report = ([StudyOutcome]) async throws -> Void

  /// The studies of some days, or those without a valid date.
  struct Listing {
    /// The latest come first.
    var studies: [PACSStudy]
    var gaps: [ListingGap]

    init(_ studies: some Sequence<PACSStudy>, _ gaps: Set<ListingGap>) {
      self.studies = studies.sorted { ($1.day ?? 0, $0.uid) < ($0.day ?? 0, $1.uid) }
      self.gaps = gaps.sorted { ($0.day ?? 0, $0.text) < ($1.day ?? 0, $1.text) }
    }
  }

  let remote: RemotePACS
  /// The hours outside which the comparison waits, or nil if it never does.
  var hours: DailyHours?
  var fetches = false
  /// The progress of a proof that compares contents, or nil if only lists are compared.
  var journal: ProofJournal?
  var returnsUIDs = false
  /// Whether the conclusions of earlier comparisons count. A person's `sync` tries all again.
  var trustsMemory = true
  /// How long an object that has failed twice is not asked for.
  var patience = Duration.zero
  var habits = ListingHabits()
  /// The stamps of the studies that were compared already, by the hashes of their UIDs. Such a
  /// study is listed again, and is reported only if it has changed.
  var formerStamps: [Int: Int] = [:]
  /// The number of batches that run at once. Orthanc serves four associations, and its other peers
  /// need one. It is 1 if the PACS serves only one.
  private var lanes: Int { remote.serialUntil.withLock { $0 } > .now ? 1 : 3 }

  /// The most studies that are listed before they are compared, unless they are of one day.
  static let studiesInPart = 500
  private static let studiesInBatch = 25...100
  private static let objectsInBatch = 2000

  init(_ remote: RemotePACS) { self.remote = remote }

  func postpones(_ instanceUID: String) -> Bool {
    guard let failure = remote.memory.withLock({ $0.failures[instanceUID.hashValue] }) else {
      return false
    }
    return failure.count > 1 && Instant.now < failure.time + patience
  }

  // MARK: Listing

  /// Learns how the PACS cuts its lists. This must precede the first list.
  ///
  /// - Parameter period: the days on which studies are expected.
  mutating func learnHabits(in period: ClosedRange<Int> = PACSStudy.allDays) async throws {
    habits = try await PACSLink.with(remote, hours: hours) {
      try await StudyLister.habits(of: $0, in: period)
    }
  }

  /// Returns the number of studies on each day.
  mutating func count(_ days: ClosedRange<Int>) async throws -> [Int: Int] {
    var marks: [Int: Set<Int>] = [:]
    _ = try await listing {
      guard let day = $0.day, days.contains(day) else { return }
      marks[day, default: []].insert($0.uid.hashValue)
    } with: {
      try await $0.list(days, isThorough: false)
    }
    return marks.mapValues(\.count)
  }

  mutating func list(_ days: ClosedRange<Int>, expected: [Int: Int], isThorough: Bool) async throws
    -> Listing
  {
    func isWanted(_ day: Int?) -> Bool { day.map(days.contains) == true }
    var studies: [String: PACSStudy] = [:]
    let gaps = try await listing {
      if isWanted($0.day) { studies[$0.uid] = $0 }
    } with: {
      try await $0.list(days, expected: expected, isThorough: isThorough)
    }
    return Listing(studies.values, gaps.filter { isWanted($0.day) })
  }

  /// Lists the studies without a valid date.
  ///
  /// - Parameters:
  ///   - known: their UIDs from an earlier search of the whole PACS, or nil to search it.
  ///   - keepsDated: gets each other study that is seen, also repeatedly, and says whether to list
  ///     it too. Ranges of dates may have missed it.
  mutating func listUndated(known: [String]?, keepsDated: @escaping (PACSStudy) -> Bool)
    async throws -> Listing
  {
    var studies: [String: PACSStudy] = [:]
    let gaps = try await listing {
      if $0.day == nil || keepsDated($0) { studies[$0.uid] = $0 }
    } with: {
      if let known { try await $0.listUndated(known: known) } else { try await $0.sweep() }
    }
    return Listing(studies.values, gaps.filter { $0.day == nil })
  }

  private mutating func listing(
    _ take: @escaping (PACSStudy) -> Void, with body: (StudyLister) async throws -> Void
  ) async throws -> Set<ListingGap> {
    let result = try await PACSLink.with(remote, hours: hours) { [habits] link in
      let lister = StudyLister(link, habits, take: take)
      try await body(lister)
      return (habits: lister.habits, gaps: lister.gaps)
    }
    habits = result.habits
    return result.gaps
  }

  // MARK: Comparing

  /// Compares studies, and reports each one once. Returns what the caller must pass to
  /// ``doubtRefiled(_:)`` when all new studies are stored.
  ///
  /// - Parameter trustsCount: says whether a study is complete if the archive has as many files as
  ///   the PACS states, with the listed values. Other studies are compared object by object.
  func compare(
    _ studies: [PACSStudy], trustsCount: (PACSStudy) -> Bool, report: Report
  ) async throws -> [Suspicion] {
    var suspicions: [Suspicion] = []
    try await compareParts(of: studies, trustsCount: trustsCount) { outcomes in
      suspicions += outcomes.compactMap(\.suspicion)
      try await report(outcomes)
    }
    return suspicions
  }

  private func compareParts(
    of studies: [PACSStudy], trustsCount: (PACSStudy) -> Bool, report: Report
  ) async throws {
    for part in studies.calls(sizeBytes: { $0.listed.encodedByteCount }) {
      let equal = try await withEqualCounts(part.filter(trustsCount))
      if !equal.isEmpty { try await report(equal) }
      let done = Set(equal.map(\.uid))
      let rest = part.filter { !done.contains($0.uid) }
      if rest.isEmpty { continue }
      let bars = try await bars(of: rest)
      // Retention can erase most of a PACS, whose objects no round should list again.
      func isErased(_ study: PACSStudy) -> Bool {
        trustsCount(study) && bars[study.uid].map { $0.failure == nil } == true
      }
      try await report(rest.filter(isErased).map(StudyOutcome.init))
      try await run(batches(of: rest.filter { !isErased($0) }, bars: bars), report)
    }
  }

  private func withEqualCounts(_ all: [PACSStudy]) async throws -> [StudyOutcome] {
    let studies = all.filter { $0.statedInstances != nil }
    var equal: [StudyOutcome] = []
    // The owner opens each object of these studies.
    for start in stride(from: 0, to: studies.count, by: 250) {
      let some = Array(studies[start...].prefix(250))
      let request = CompareStudiesRequest(studies: some.map(\.listed), pacs: remote.peer.title)
      let answers = try await remote.context.site.compare(request)
      for (study, stored) in zip(some, answers) {
        // After a deletion in the PACS, a new object would make the counts equal again.
        if Int(stored.files) > study.statedInstances ?? 0 {
          remote.remember { $0.shrunk.insert(study.uid.hashValue) }
        }
        guard stored.isIntact, Int(stored.files) == study.statedInstances,
          !remote.memory.withLock({ $0.shrunk.contains(study.uid.hashValue) })
        else { continue }
        let values = ListedValues(rawValue: stored.differences)
        let mark = StudyWork.mark(values, of: study)
        guard
          values.isEmpty
            || !values.isMisplaced && remote.memory.withLock({ $0.settled.contains(mark) })
        else { continue }
        var outcome = StudyOutcome(study)
        outcome.objects = Int(stored.files)
        if !stored.twinUids.isEmpty {
          outcome.suspicion = Suspicion(of: study.uid, twins: stored.twinUids)
        }
        equal.append(outcome)
      }
    }
    return equal
  }

  /// Returns the owner's answers for the studies that an erasure keeps out, by their UIDs.
  private func bars(of studies: [PACSStudy]) async throws -> [String: StoreReply] {
    func ask(_ listed: [ListedStudy]) async throws -> [(study: ListedStudy, answer: StoreReply)] {
      try await remote.context.site.barred(among: listed).filter { $0.index < listed.count }
        .map { (listed[Int($0.index)], $0) }
    }
    var barred = try await ask(studies.map(\.listed)).map(\.study)
    if barred.isEmpty { return [:] }
    // Lists lack the issuer, which can show that a study is of another patient.
    try await PACSLink.with(remote, hours: hours) { link in
      for at in barred.indices {
        let uid = barred[at].studyUid
        _ = try await link.find(PACSStudy.keys.with(.studyUID, uid).with(.issuer, "")) {
          if $0.string(.studyUID) == uid { barred[at].patient?.issuer = $0.short(.issuer) }
        }
      }
    }
    return Dictionary(try await ask(barred).map { ($0.study.studyUid, $0.answer) }) { $1 }
  }

  private func batches(of studies: [PACSStudy], bars: [String: StoreReply]) -> [Batch] {
    var parts: [[StudyWork]] = []
    var room = 0
    var jointRoom = 0
    let size = min(Self.studiesInBatch.upperBound, (studies.count + lanes - 1) / lanes)
    for study in studies {
      let objects = study.statedInstances ?? 100
      let count = parts.last?.count ?? 0
      // A batch of small studies ends with a full joint listing, because each question is costly.
      let isFull = objects > jointRoom && count >= Self.studiesInBatch.lowerBound
      if objects > room || count == size || isFull {
        parts.append([])
        room = Self.objectsInBatch
        jointRoom = 0
      }
      if objects <= habits.jointObjects {
        jointRoom = (objects > jointRoom ? habits.jointObjects : jointRoom) - objects
      }
      parts[parts.count - 1].append(StudyWork(study, bar: bars[study.uid]))
      room -= objects
    }
    return parts.map { Batch($0, self) }
  }

  /// Runs the batches at once. Those that fail run again alone, because a PACS may allow only one
  /// association or move.
  private func run(_ batches: [Batch], _ report: Report) async throws {
    var rest = batches[...]
    var failed: [(batch: Batch, hasThrown: Bool)] = []
    if lanes > 1, batches.count > 1 {
      try await withThrowingTaskGroup(of: (Batch, Bool).self) { [lanes] group in
        var running = 0
        while true {
          while running < lanes, !failed.contains(where: \.hasThrown), let next = rest.popFirst() {
            running += 1
            group.addTask {
              var batch = next
              let hasThrown = (try? await batch.run()) == nil
              return (batch, hasThrown)
            }
          }
          guard let (batch, hasThrown) = try await group.next() else { return }
          running -= 1
          if hasThrown || batch.hasUnsent {
            failed.append((batch, hasThrown))
          } else {
            try await report(batch.finish())
          }
        }
      }
    }
    for (var batch, hasThrown) in failed + rest.map({ ($0, false) }) {
      let unsent = batch.unsentCount
      try await batch.run()
      if hasThrown || batch.unsentCount < unsent {
        remote.serialUntil.withLock { $0 = .now + .hours(1) }
      }
      try await report(batch.finish())
    }
  }
}
