import Base
import Cases
import Messages
import RPC
import SiteMessages

/// Compares some studies object by object over one association, and fetches what they lack.
struct Batch: Sendable {
  /// One series of a study of the batch.
  struct Part {
    /// The place of the study.
    let at: Int
    let uid: String
  }

  var studies: [StudyWork]
  let comparison: Comparison

  /// The most moves for one study: a sample of a correction, its rest, new objects, and those that
  /// the study has got meanwhile.
  private static let passes = 5
  /// How long a fetched object may wait in the spool: while nothing is stored, and at most.
  private static let stall = Duration.seconds(60)
  private static let longestWait = Duration.seconds(3600)

  var remote: RemotePACS { comparison.remote }

  init(_ studies: [StudyWork], _ comparison: Comparison) {
    self.studies = studies
    self.comparison = comparison
  }

  /// Whether the PACS has not sent an object that it was asked for.
  var hasUnsent: Bool { unsentCount > 0 }
  var unsentCount: Int {
    studies.reduce(0) { sum, work in sum + work.asked.subtracting(work.arrived).count }
  }

  /// Compares and fetches. A second run asks again for what has not arrived.
  mutating func run() async throws {
    try await PACSLink.with(remote, hours: comparison.hours) { link in
      var lister = ContentsLister(link, comparison.habits)
      var open = Array(studies.indices)
      for at in open {
        studies[at].asked = studies[at].arrived
        if studies[at].contents.doubt != nil { studies[at].movedWhole = [] }
      }
      for pass in 0...Self.passes {
        let joint = try await JointListing(link: link, habits: comparison.habits)
          .contents(of: open.map { studies[$0].study })
        for at in open {
          let earlier = pass == 0 ? nil : studies[at].contents
          let contents =
            if let known = joint[studies[at].study.uid] {
              known
            } else {
              try await lister.contents(of: studies[at].study, after: earlier)
            }
          studies[at].take(contents) { [comparison, remote] mark in
            comparison.trustsMemory && remote.memory.withLock { $0.confirmed.contains(mark) }
          }
        }
        open.removeAll { studies[$0].bar != nil || isUnchanged(studies[$0]) }
        await link.close()
        try await awaitSpool(open.flatMap { studies[$0].instances })
        try await judge(open)
        if let journal = comparison.journal {
          return try await compareContents(of: open, journal, over: link)
        }
        guard comparison.fetches, pass < Self.passes else { return }
        open = try await fetch(open, over: link)
        if open.isEmpty { return }
      }
    }
  }

  /// Whether the PACS lists a study as it did for the former comparison, whose result then holds.
  private func isUnchanged(_ work: StudyWork) -> Bool {
    work.states.isEmpty && comparison.formerStamps[work.study.uid.hashValue] == work.stamp
  }

  /// Returns the results, and remembers why objects are still missing.
  func finish() -> [StudyOutcome] {
    for work in studies {
      for uid in work.asked {
        let found = work.difference(of: uid, remote)
        remote.remember { memory in
          guard let (cause, text) = found, [.notSent, .dropped, .unreadable].contains(cause) else {
            memory.failures[uid.hashValue] = nil
            return
          }
          let count = (memory.failures[uid.hashValue]?.count ?? 0) + 1
          memory.failures[uid.hashValue] = .init(cause: cause, text: text, count: count)
        }
      }
    }
    return studies.filter { !isUnchanged($0) }.map { work in
      let outcome = work.outcome(remote, withUIDs: comparison.returnsUIDs)
      guard outcome.faults.isEmpty else { return outcome }
      // A further move of an unlisted series brings nothing while its counts stay.
      let marks = work.movedWhole.compactMap { work.mark(ofCounting: $0) }
      if !marks.isEmpty { remote.remember { $0.confirmed.formUnion(marks) } }
      return outcome
    }
  }

  // MARK: The archive

  /// Waits until these instances have left the spool. They count only in the archive.
  func awaitSpool(_ instances: [String]) async throws {
    var pending = instances
    let end = Instant.now + Self.longestWait
    var progress = (stored: UInt64(0), time: Instant.now)
    var pause = Duration.milliseconds(5)
    while true {
      pending = pending.filter(remote.forwarder.isPending)
      let stored = remote.context.counters.withLock { $0.stored }
      if stored != progress.stored { progress = (stored, .now) }
      if pending.isEmpty || Instant.now > min(end, progress.time + Self.stall) { return }
      try await Runtime.clock.sleep(for: pause)
      pause = min(pause * 1.25, .milliseconds(250))
    }
  }

  /// Returns the listed series of some studies.
  func parts(of open: [Int]) -> [Part] {
    open.flatMap { at -> [Part] in
      let all = studies[at].contents.stored.map { Part(at: at, uid: $0.uid) }
      // A study without a listed series may still have been removed.
      return all.isEmpty ? [Part(at: at, uid: "")] : all
    }
  }

  func series(_ part: Part) -> StudyContents.Series {
    studies[part.at].contents.series[part.uid] ?? StudyContents.Series()
  }

  /// Asks the owner for the state of each listed instance.
  private mutating func judge(_ open: [Int]) async throws {
    for at in open {
      studies[at].states = [:]
      studies[at].summaries = [:]
      studies[at].removed = []
    }
    try await ask(about: parts(of: open), readsContent: false)
    let remote = remote
    for at in open {
      studies[at].conclude(remote, trustsMemory: comparison.trustsMemory)
      guard comparison.fetches else { continue }
      studies[at].trustCounts { mark in remote.memory.withLock { $0.confirmed.contains(mark) } }
    }
  }

  /// Takes the owner's answers about some series, which must be in the order of their studies.
  mutating func ask(about parts: [Part], readsContent: Bool) async throws {
    // Reading takes long, and a call has a deadline.
    let size = readsContent ? 100 : RowLimits.targets
    var call: [(at: Int, study: ListedStudy)] = []
    var room = size
    for part in parts {
      let own = series(part)
      let instances = own.instances.sorted()
      for start in stride(from: 0, to: max(1, instances.count), by: size) {
        let some = Array(instances[start...].prefix(size))
        // The values of a series and of a study take as many bytes as several UIDs.
        if some.count + 3 > room, !call.isEmpty {
          try await ask(exchange(&call, with: []), readsContent: readsContent)
          room = size
        }
        room -= some.count + 3
        if call.last?.at != part.at { call.append((part.at, studies[part.at].study.listed)) }
        call[call.count - 1].study.series.append(own.listed(as: part.uid, with: some))
      }
    }
    if !call.isEmpty { try await ask(call, readsContent: readsContent) }
  }

  private mutating func ask(_ call: [(at: Int, study: ListedStudy)], readsContent: Bool)
    async throws
  {
    let request = CompareStudiesRequest(
      studies: call.map(\.study), readsContent: readsContent, pacs: remote.peer.title,
      withDigests: comparison.journal != nil)
    let answers = try await remote.context.site.compare(request)
    for ((at, study), answer) in zip(call, answers) {
      let uids = study.series.flatMap(\.instanceUids)
      guard uids.count == answer.instances.count else {
        throw RPCError(.internalError, "the owner has answered for other instances")
      }
      studies[at].states.merge(zip(uids, answer.instances)) { $1 }
      studies[at].removed.formUnion(answer.removedSeries + (answer.removed ? [study.studyUid] : []))
      for one in answer.countedSeries { studies[at].summaries[one.seriesUid] = one }
      studies[at].storedFiles = Int(clamping: answer.files)
      studies[at].twins.formUnion(answer.twinUids)
    }
  }

  // MARK: The PACS

  /// Fetches what was not asked for yet. Returns the places of the studies that it has asked for.
  private mutating func fetch(_ open: [Int], over link: PACSLink) async throws -> [Int] {
    var fetcher = Fetcher(link)
    var wishes: [Fetcher.Wish] = []
    var wholeStudies: Set<String> = []
    var touched: [Int] = []
    for at in open {
      let isMoved = try await moveDoubtful(at, with: &fetcher)
      let wanted = isMoved ? [] : wanted(at)
      if isMoved || !wanted.isEmpty { touched.append(at) }
      studies[at].asked.formUnion(wanted)
      let work = studies[at]
      if !wanted.isEmpty, wanted.count == work.contents.count, work.contents.doubt == nil {
        wholeStudies.insert(work.study.uid)
      }
      for (uid, series) in work.contents.stored {
        let own = series.instances.intersection(wanted).sorted()
        guard !own.isEmpty, !uid.isEmpty else { continue }
        wishes.append(
          Fetcher.Wish(
            study: work.study.uid, series: uid, instances: own,
            isWholeSeries: own.count == series.instances.count && series.doubt == nil))
      }
    }
    // What has arrived before an error counts as fetched in the next run.
    defer {
      for at in touched {
        for uid in studies[at].instances {
          if fetcher.arrived[uid] != nil { studies[at].arrived.insert(uid) }
          if let problem = fetcher.problems[uid] { studies[at].problems[uid] = problem }
        }
      }
    }
    try await fetcher.fetch(wishes, wholeStudies: wholeStudies)
    return touched
  }

  /// Returns the instances of a study to fetch next.
  private mutating func wanted(_ at: Int) -> Set<String> {
    let work = studies[at]
    let candidates = work.instances.filter { uid in
      guard work.isAbsent(uid) || work.outdated(uid) != nil else { return false }
      return !work.asked.contains(uid) && !work.arrived.contains(uid)
        && !remote.forwarder.isSpooled(uid) && !comparison.postpones(uid)
    }
    var corrections: Set<String> = []
    for (values, uids) in Dictionary(grouping: candidates, by: work.outdated) {
      guard let values else { continue }
      // Many archives correct only their database. One object shows whether this one sends more.
      let isNew = studies[at].sampled.insert(values).inserted
      let isRefused = work.instances.contains {
        work.outdated($0) == values
          && (work.arrived.contains($0) || remote.forwarder.isSpooled($0))
      }
      if !isRefused { corrections.formUnion(isNew ? uids.prefix(1) : uids[...]) }
    }
    // The owner refuses a new object of another patient until the study is corrected.
    return corrections.isEmpty ? Set(candidates.filter(work.isAbsent)) : corrections
  }

  /// Moves the study or those of its series whose lists may be cut. Returns whether it has.
  private mutating func moveDoubtful(_ at: Int, with fetcher: inout Fetcher) async throws -> Bool {
    let work = studies[at]
    let study = work.study.uid
    guard !work.removed.contains(study) else { return false }
    let doubtful: [String?] =
      work.contents.doubt != nil && !work.movedWhole.contains(study)
      ? [nil] : work.contents.stored.filter { $0.series.doubt != nil }.map(\.uid)
    var hasMoved = false
    for series in doubtful {
      let uid = series ?? study
      let mark = work.mark(ofMoving: uid)
      // A list that cannot show growth is moved again the next day.
      let today = [mark, Int(Runtime.clock.wallMilliseconds() / 86_400_000)].hashValue
      let wasMoved = remote.memory.withLock { !$0.settled.isDisjoint(with: [mark, today]) }
      guard work.movedWhole.union(work.removed).isDisjoint(with: [uid, study]),
        !comparison.trustsMemory || !wasMoved
      else { continue }
      let listed = series.map { work.contents.series[$0]?.instances.sorted() ?? [] }
      let before = studies[at].contents.count
      let (arrived, succeeded) = try await fetcher.fetchAll(
        study: study, series: series, listed: listed ?? work.instances)
      studies[at].take(moved: arrived, of: series, succeeded: succeeded)
      let isSame = studies[at].contents.count == before
      if studies[at].doubt(about: uid) == nil, isSame, work.doubt(about: uid)?.showsGrowth == true {
        remote.remember { $0.confirmed.insert(mark) }
      } else if succeeded {
        let isFruitless = isSame && studies[at].doubt(about: uid) != nil
        remote.remember { $0.settled.insert(isFruitless ? mark : today) }
      }
      hasMoved = true
    }
    return hasMoved
  }
}
