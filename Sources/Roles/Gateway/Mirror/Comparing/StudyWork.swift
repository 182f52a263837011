import Base
import Cases
import Messages
import SiteMessages

/// One study during its comparison: what the PACS lists, what the archive has, and what was tried.
struct StudyWork: Sendable {
  /// The values in which stored files of one series differ from the listing. One fetched object
  /// shows whether the PACS's own files of that series differ too.
  struct Discrepancy: Hashable, Sendable {
    let values: ListedValues
    /// The fingerprint of the listed series.
    let series: Int
  }

  let study: PACSStudy
  /// The owner's answer if an erasure keeps the study out.
  let bar: StoreReply?
  var contents = StudyContents()
  var states: [String: InstanceState] = [:]
  /// The UIDs of the study and of its series, if they were removed or erased as a whole.
  var removed: Set<String> = []
  /// What the archive has of the series whose instances the PACS does not list, by their UIDs.
  var summaries: [String: StoredSeries] = [:]
  /// The number of the study's stored files, and the UIDs of the studies that share their pictures.
  var storedFiles = 0
  var twins: Set<String> = []
  /// The instances whose contents equal those in the PACS, or nil if only lists are compared.
  var compared: Set<String>?
  /// The number of stored files that the comparison of contents has corrected.
  var corrected = 0
  /// The instances that were asked for, and those of them that have reached the spool.
  var asked: Set<String> = []
  var arrived: Set<String> = []
  /// What the PACS has answered for instances that it has not sent.
  var problems: [String: String] = [:]
  /// The UIDs of the study and of its series, if they were moved whole because of a doubt.
  var movedWhole: Set<String> = []
  /// The differences for which one object was fetched, to learn whether the PACS sends new values.
  var sampled: Set<Discrepancy> = []
  /// A number that changes with all that the PACS has last listed of the study.
  private(set) var stamp = 0
  /// The differences of the intact instances that have some.
  private var discrepancies: [String: Discrepancy] = [:]
  /// The differences that the PACS's own files have.
  private var settled: Set<Discrepancy> = []
  /// The instances that were missing or outdated at some time.
  private var lacked: Set<String> = []
  private var hasWrongCounts = false

  init(_ study: PACSStudy, bar: StoreReply?) {
    self.study = study
    self.bar = bar
  }

  var instances: [String] { contents.stored.flatMap { $0.series.instances.sorted() } }

  /// Returns the number under which ``RemotePACS/Memory/settled`` has these differences.
  ///
  /// - Parameter series: the fingerprint of their series, or 0 for all differences of the study.
  static func mark(_ values: ListedValues, of study: PACSStudy, series: Int = 0) -> Int {
    // A merge here changes `patient`, but nothing in the PACS.
    [study.fingerprint, series, Int(values.subtracting(.patient).rawValue)].hashValue
  }

  /// Returns the same for a move of the study, or of a series, with the present lists.
  func mark(ofMoving uid: String) -> Int {
    [uid.hashValue, contents.count, study.statedInstances ?? 0].hashValue
  }

  /// Returns the same for the counts of an unlisted series, or nil if the PACS states none.
  func mark(ofCounting uid: String) -> Int? {
    guard let series = contents.series[uid], let stored = summaries[uid],
      series.stated != nil || study.statedInstances != nil
    else { return nil }
    let numbers: [Int?] = [
      series.stated ?? study.statedInstances, study.fingerprint, series.values.encoded().hashValue,
      stored.encoded().hashValue,
    ]
    return numbers.hashValue
  }

  /// Returns the doubt about the list of the study or of one of its series.
  func doubt(about uid: String) -> StudyContents.Doubt? {
    uid == study.uid ? contents.doubt : contents.series[uid]?.doubt
  }

  // MARK: Learning

  /// Takes a new listing. Keeps what a move has shown about a doubtful list.
  ///
  /// - Parameter isConfirmed: says by ``mark(ofMoving:)`` whether an earlier move has brought just
  ///   what a list has.
  mutating func take(_ new: StudyContents, isConfirmed: (Int) -> Bool) {
    if states.isEmpty, !new.series.values.contains(where: \.isUnlisted) {
      hasWrongCounts = study.statedInstances.map { $0 != new.count } ?? false
    }
    let old = exchange(&contents, with: new)
    for (uid, series) in new.series where series.listedFingerprint == nil {
      contents.series[uid]?.listedFingerprint =
        [series.fingerprint, series.stated, series.doubt?.text.hashValue].hashValue
    }
    let counts = [
      study.fingerprint, study.statedSeries, study.statedInstances, new.doubt?.text.hashValue,
    ]
    stamp = (counts + [contents.series.mapValues(\.listedFingerprint).hashValue]).hashValue
    var cleared = Set(
      (new.series.keys + [study.uid]).filter {
        doubt(about: $0)?.showsGrowth == true && isConfirmed(mark(ofMoving: $0))
      })
    for (uid, series) in old.series where !movedWhole.isDisjoint(with: [uid, study.uid]) {
      contents.series[uid, default: series].instances.formUnion(series.instances)
      if series.doubt == nil { cleared.insert(uid) }
    }
    if movedWhole.contains(study.uid), old.doubt == nil { cleared.insert(study.uid) }
    clearDoubts(about: cleared)
  }

  /// Ends the doubts about these series, or about the study, if their lists are long enough.
  private mutating func clearDoubts(about uids: Set<String>) {
    for (uid, one) in contents.series
    where uids.contains(uid) && one.instances.count >= one.doubt?.least ?? 0 {
      contents.series[uid]?.doubt = nil
    }
    if uids.contains(study.uid), contents.series.count >= contents.doubt?.least ?? 0,
      contents.count >= study.statedInstances ?? 0
    {
      contents.doubt = nil
    }
  }

  /// Takes what the move of the whole study, or of a series, has brought.
  mutating func take(moved: [String: String], of series: String?, succeeded: Bool) {
    movedWhole.insert(series ?? study.uid)
    let listed = Set(instances)
    for (uid, own) in moved where !listed.contains(uid) {
      contents.series[series ?? own, default: StudyContents.Series()].instances.insert(uid)
      lacked.insert(uid)
    }
    let own = contents.stored.filter { series == nil || series == $0.uid }
    guard succeeded, own.allSatisfy({ $0.series.instances.allSatisfy { moved[$0] != nil } })
    else { return }
    clearDoubts(about: Set(own.map(\.uid) + [series ?? study.uid]))
  }

  /// Lets the unlisted series be complete if the archive has as many files as the PACS states.
  ///
  /// - Parameter isConfirmed: says by ``mark(ofCounting:)`` whether a move has left other counts.
  mutating func trustCounts(isConfirmed: (Int) -> Bool) {
    let sum = summaries.values.reduce(0) { $0 + Int($1.files) }
    for (uid, stored) in summaries where stored.isIntact && stored.files > 0 {
      let stated = contents.series[uid]?.stated
      let isEqual = stated.map { $0 == Int(stored.files) } ?? (study.statedInstances == sum)
      if isEqual && stored.differences == 0 || mark(ofCounting: uid).map(isConfirmed) == true {
        count(uid)
      }
    }
  }

  /// Lets an unlisted series be complete with the files that the archive has.
  mutating func count(_ uid: String) {
    guard contents.series[uid]?.instances.isEmpty == true else { return }
    contents.series[uid]?.counted = Int(summaries[uid]?.files ?? 0)
    contents.series[uid]?.doubt = nil
  }

  /// Draws the conclusions from new `states`.
  ///
  /// - Parameter trustsMemory: whether the conclusions of earlier comparisons count.
  mutating func conclude(_ remote: RemotePACS, trustsMemory: Bool) {
    discrepancies = [:]
    for series in contents.series.values {
      let differing = series.instances.filter { states[$0]?.intact == true && values(of: $0) != [] }
      let fingerprint = differing.isEmpty ? 0 : series.fingerprint
      for uid in differing {
        discrepancies[uid] = Discrepancy(values: values(of: uid), series: fingerprint)
      }
    }
    for (uid, found) in discrepancies where !settled.contains(found) {
      let mark = Self.mark(found.values, of: study, series: found.series)
      if arrived.contains(uid), !remote.isUnkept(uid) {
        settled.insert(found)
        remote.remember { $0.settled.insert(mark) }
      } else if trustsMemory, remote.memory.withLock({ $0.settled.contains(mark) }) {
        settled.insert(found)
      }
    }
    for uid in states.keys where isAbsent(uid) || outdated(uid) != nil { lacked.insert(uid) }
    let all = ListedValues(discrepancies.values.map(\.values)).subtracting(.belowStudy)
    guard !all.isEmpty, settled.isSuperset(of: discrepancies.values) else { return }
    remote.remember { [study] in $0.settled.insert(Self.mark(all, of: study)) }
  }

  func isAbsent(_ uid: String) -> Bool {
    let state = states[uid] ?? InstanceState()
    return !state.intact && !state.erased && !state.removed
  }

  /// Returns the values that a new copy of a stored instance may correct, or nil if there are none.
  func outdated(_ uid: String) -> Discrepancy? {
    discrepancies[uid].flatMap { settled.contains($0) ? nil : $0 }
  }

  // MARK: The result

  /// Returns why an instance is not in the archive as it is listed, or nil if it is.
  func difference(of uid: String, _ remote: RemotePACS) -> (Difference.Cause, String)? {
    if let bar { return bar.failure.map { (.erasureInDoubt, $0.message) } ?? (.erased, "") }
    let state = states[uid] ?? InstanceState()
    let values = ListedValues(rawValue: state.differences)
    if !state.intact, state.erased || state.removed {
      return (state.erased ? .erased : .removed, "")
    }
    if state.intact, compared?.contains(uid) == false {
      if remote.forwarder.isPending(uid) { return (.waiting, "") }
      return arrived.contains(uid) ? (.differs, "") : (.notSent, problems[uid] ?? "")
    }
    if state.intact, outdated(uid) == nil {
      return values.isEmpty
        ? nil : (values.isMisplaced ? .misplaced : .listedDifferently, "\(values)")
    }
    if remote.forwarder.isPending(uid) { return (.waiting, "") }
    if remote.forwarder.isSpooled(uid) { return (.refused, "") }
    if state.stored, !state.intact { return (.unreadable, "") }
    if arrived.contains(uid) { return (.dropped, "") }
    if let problem = problems[uid] { return (.notSent, problem) }
    if let known = remote.memory.withLock({ $0.failures[uid.hashValue] }),
      known.cause != .unreadable
    {
      return (known.cause, known.text)
    }
    return state.intact ? (.outdated, "\(values)") : (.notFetched, "")
  }

  func outcome(_ remote: RemotePACS, withUIDs: Bool) -> StudyOutcome {
    var outcome = StudyOutcome(study)
    let isKeptOut = bar != nil || removed.contains(study.uid)
    for (uid, series) in contents.stored {
      var differences: [Difference] = []
      let before = outcome.readable
      outcome.readable += series.counted
      if compared != nil { outcome.compared += series.counted }
      for instance in series.instances.sorted() {
        if bar == nil, states[instance]?.intact == true {
          outcome.readable += 1
          if compared?.contains(instance) == true { outcome.compared += 1 }
        }
        let found = difference(of: instance, remote)
        if found?.0.isAccepted == false {
          outcome.missing += 1
        } else if lacked.contains(instance), states[instance]?.intact == true,
          arrived.contains(instance), discrepancies[instance].map(sampled.contains) != true
        {
          outcome.missing += 1
          outcome.fetched += 1
        }
        guard let (cause, detail) = found else { continue }
        let at = differences.firstIndex { $0.cause == cause && $0.detail == detail }
        if at == nil { differences.append(Difference(cause: cause, series: uid, detail: detail)) }
        differences[at ?? differences.count - 1].instances.append(instance)
        differences[at ?? differences.count - 1].count += 1
      }
      if let doubt = series.doubt, !isKeptOut, !removed.contains(uid) {
        differences.append(Difference(cause: .notListed, series: uid, detail: doubt.text))
      } else if outcome.readable - before == series.count, outcome.readable > before {
        outcome.readableSeries += 1
      }
      outcome.differences += differences
      outcome.series += 1
      outcome.objects += series.count
    }
    if let doubt = contents.doubt, !isKeptOut {
      outcome.differences.append(Difference(cause: .notListed, detail: doubt.text))
    }
    if let failure = bar?.failure, outcome.objects == 0 {
      outcome.differences.append(Difference(cause: .erasureInDoubt, detail: failure.message))
    }
    outcome.ownAnswers = contents.count - outcome.objects
    // A study that has only the gateway's answers is none of the PACS's.
    if outcome.objects == 0, outcome.ownAnswers > 0 { outcome.studies = 0 }
    if outcome.readableSeries == outcome.series, outcome.series > 0, contents.doubt == nil {
      outcome.readableStudies = 1
    }
    outcome.hasWrongCounts = hasWrongCounts
    outcome.stamp = stamp
    outcome.corrected = corrected
    outcome.suspicion = suspicion
    if withUIDs { outcome.instanceUIDs = instances }
    return outcome
  }

  private var suspicion: Suspicion? {
    let unlisted = summaries.filter { contents.series[$0.key]?.instances.isEmpty == true }
    let listed = unlisted.values.reduce(states.values.count(where: \.stored)) { $0 + Int($1.files) }
    guard storedFiles > listed || !twins.isEmpty else { return nil }
    return Suspicion(of: study.uid, twins: twins.sorted(), mark: [stamp, storedFiles].hashValue)
  }

  private func values(of uid: String) -> ListedValues {
    ListedValues(rawValue: states[uid]?.differences ?? 0)
  }
}
