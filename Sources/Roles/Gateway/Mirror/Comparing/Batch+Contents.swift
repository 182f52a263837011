import Base
import Messages
import SiteMessages

/// Compares the contents of stored files with the copies that a PACS sends
/// (docs/operate/mirror.md#get-a-proof).
///
/// A copy with the stored bytes ends at the gateway. Any other one goes to the owner like a
/// forwarded object, so the rule for versions decides whether it is the same.
extension Batch {
  /// How long a step should take. A stop loses the running step, and each one costs a C-MOVE.
  private static let stepTime = Duration.seconds(4)

  /// Compares the stored objects of judged studies, in steps that the journal records.
  mutating func compareContents(of open: [Int], _ journal: ProofJournal, over link: PACSLink)
    async throws
  {
    for at in open where studies[at].compared == nil { studies[at].compared = [] }
    var waiting: ArraySlice<Part> = []
    var resumed = 0
    for part in parts(of: open) where !part.uid.isEmpty {
      let work = studies[part.at]
      let isRemoved = !work.removed.isDisjoint(with: [part.uid, work.study.uid])
      if isRemoved, series(part).isUnlisted { continue }
      if journal.has(mark(of: part)) { resumed += resume(part) } else { waiting.append(part) }
    }
    if resumed > 0 { try await journal.progress(resumed) }
    while !waiting.isEmpty {
      let size = journal.stepObjects.withLock { $0 }
      var step: [Part] = []
      var count = 0
      while count < size, let part = waiting.popFirst() {
        step.append(part)
        count += max(1, series(part).count)
      }
      let began = Instant.now
      try await compare(step, journal, over: link)
      let time = Instant.now - began
      journal.stepObjects.withLock { objects in
        if time > Self.stepTime * 2 { objects = max(1, size / 2) }
        if time < Self.stepTime / 2 { objects = min(2 * size, Fetcher.objectsInMove) }
      }
    }
    let remote = remote
    for at in open { studies[at].conclude(remote, trustsMemory: comparison.trustsMemory) }
  }

  /// Returns the instances of a series that the archive has intact, in order.
  private func stored(in part: Part) -> [String] {
    series(part).instances.filter { studies[part.at].states[$0]?.intact == true }.sorted()
  }

  /// Returns a number that changes with the listing of a series and with its stored files. It is
  /// the same in each process.
  private func mark(of part: Part) -> UInt64 {
    let work = studies[part.at]
    let own = series(part)
    let instances = own.isUnlisted ? [] : stored(in: part)
    var hasher = SHA256Hasher()
    hasher.update(work.study.listed.encoded())
    hasher.update(own.listed(as: part.uid, with: instances).encoded())
    for uid in instances { hasher.update(work.states[uid]?.fileDigest ?? []) }
    if own.isUnlisted {
      hasher.update(Array("\(own.stated ?? work.study.statedInstances ?? 0)".utf8))
      hasher.update(work.summaries[part.uid]?.encoded() ?? [])
    }
    let digest = hasher.finalize()
    return UInt64(bigEndian: digest, at: 0) ?? 0
  }

  /// Takes the result that a stopped proof has had for a series. Returns the number of its objects.
  private mutating func resume(_ part: Part) -> Int {
    let uids = stored(in: part)
    studies[part.at].arrived.formUnion(uids)
    studies[part.at].compared?.formUnion(uids)
    if series(part).isUnlisted { studies[part.at].count(part.uid) }
    return uids.count + series(part).counted
  }

  private mutating func compare(_ step: [Part], _ journal: ProofJournal, over link: PACSLink)
    async throws
  {
    var digests: [String: [UInt8]] = [:]
    for part in step {
      for uid in stored(in: part) { digests[uid] = studies[part.at].states[uid]?.fileDigest }
    }
    var fetcher = Fetcher(link, comparingWith: digests)
    try await fetchCopies(of: step, with: &fetcher)
    try await awaitSpool(Array(fetcher.arrived.keys))
    try await ask(about: step, readsContent: true)
    var marks: [UInt64] = []
    var count = 0
    for part in step {
      for uid in series(part).instances {
        take(uid, of: part.at, from: fetcher, formerDigest: digests[uid])
      }
      let own = series(part)
      let work = studies[part.at]
      let equal = stored(in: part).count { work.compared?.contains($0) == true }
      count += equal
      // A resumed proof neither reads nor moves the series, so it would miss these two faults.
      let isDone = own.instances.allSatisfy { uid in
        work.states[uid]?.intact == true
          ? work.compared?.contains(uid) == true
          : digests[uid] == nil && !(own.isUnlisted && work.isAbsent(uid))
      }
      if isDone, equal > 0, !own.isUnlisted || own.doubt == nil { marks.append(mark(of: part)) }
    }
    try await journal.add(marks)
    try await journal.progress(count)
  }

  private mutating func fetchCopies(of step: [Part], with fetcher: inout Fetcher) async throws {
    var wishes: [Fetcher.Wish] = []
    var counts: [Int: Int] = [:]
    for part in step {
      let own = series(part)
      let study = studies[part.at].study.uid
      guard !own.isUnlisted else {
        let moved = try await fetcher.fetchAll(study: study, series: part.uid, listed: [])
        studies[part.at].take(moved: moved.arrived, of: part.uid, succeeded: moved.succeeded)
        continue
      }
      let done = studies[part.at].compared ?? []
      let uids = stored(in: part).filter { !done.contains($0) }
      if uids.isEmpty { continue }
      studies[part.at].asked.formUnion(uids)
      let isWhole = uids.count == own.instances.count && own.doubt == nil
      if isWhole { counts[part.at, default: 0] += uids.count }
      wishes.append(
        Fetcher.Wish(study: study, series: part.uid, instances: uids, isWholeSeries: isWhole))
    }
    var whole: Set<String> = []
    for (at, count) in counts where count == studies[at].contents.count {
      if studies[at].contents.doubt == nil { whole.insert(studies[at].study.uid) }
    }
    try await fetcher.fetch(wishes, wholeStudies: whole)
  }

  /// Takes what has become of the PACS's copy of an instance.
  private mutating func take(
    _ uid: String, of at: Int, from fetcher: Fetcher, formerDigest: [UInt8]?
  ) {
    guard fetcher.arrived[uid] != nil else {
      if let problem = fetcher.problems[uid] { studies[at].problems[uid] = problem }
      return
    }
    studies[at].arrived.insert(uid)
    guard fetcher.identical.contains(uid) || !remote.isUnkept(uid) else { return }
    studies[at].compared?.insert(uid)
    if let formerDigest, let state = studies[at].states[uid], state.intact,
      state.fileDigest != formerDigest
    {
      studies[at].corrected += 1
    }
  }
}
