import Base
import Dicom
import DicomNetwork
import Messages
import RPC

/// What the answers of a PACS have shown about the lengths of its lists.
struct ListingHabits: Sendable {
  /// The length of the longest list of studies. A limit can be no lower.
  var longest = 0
  /// Whether the PACS has cut a list at that length.
  var isLongestALimit = false
  /// Whether it ends a cut list with the status "cancelled", as Orthanc does.
  var cancelsCutLists = false
  /// The most days for which a range is known to find its studies.
  var widestRange = Int.max
  /// Why no empty list of this PACS can be believed, or nil if they can.
  var doubt: String?
  /// The earliest day on which it has listed a study.
  var earliestDay: Int?
  /// The keys by which it was last searched for studies without a date.
  var sweptKeys: [TextKey] = []
  /// The ASCII characters that it has listed in each key, as bits.
  var characters: [TextKey: UInt128] = [:]
  /// Whether texts are divided only by these characters. That saves 80 questions for each division.
  var assumesKnownCharacters = false

  var limit: Int? { isLongestALimit ? longest : nil }
  /// The most objects of a joint listing. Orthanc's usual limit for instances is 100.
  var jointObjects: Int { min(limit ?? 100, 100) - 1 }
}

/// A part of a PACS whose studies could not all be listed.
struct ListingGap: Sendable, Hashable {
  /// The study date, or nil for the studies without a valid one.
  let day: Int?
  let text: String
}

/// Lists the studies of a PACS that may cut any answer, with or without a status that says so
/// (docs/operate/mirror.md#how-studies-are-found).
///
/// A list that may be cut is divided into narrower questions. A division counts only if it finds
/// each study of that list again.
final class StudyLister {
  /// The answer to one C-FIND.
  struct Answer {
    /// The hashes of the matches' UIDs.
    var marks: Set<Int> = []
    /// The first matches.
    var sample: [PACSStudy] = []
    var count = 0
    var failure: Status?
    /// Whether the PACS has needed too long. That counts as a cut.
    var isLate = false
  }

  /// The studies that a question and its parts have found.
  struct Found {
    var marks: Set<Int> = []
    /// Whether no part is left that may be cut.
    var isWhole = true
    /// The keys that have divided the question itself without a cut part.
    var keys: [TextKey] = []

    mutating func add(_ part: Found) {
      marks.formUnion(part.marks)
      isWhole = isWhole && part.isWhole
    }
  }

  /// A key by which a question can be divided.
  enum Divider: Equatable {
    case date, time
    case text(TextKey)

    static let texts = TextKey.allCases.map(text)
  }

  var habits: ListingHabits
  private(set) var gaps: Set<ListingGap> = []
  private let link: PACSLink
  /// Gets each match, also repeatedly.
  private let take: (PACSStudy) -> Void
  /// The number of questions that may still be asked. Each new study earns some.
  private var allowance = StudyLister.firstAllowance
  private var seen: Set<Int> = []
  private var hasCheckedRefusal = false
  /// The number of questions in a row for which the PACS has needed too long.
  private var lateAnswers = 0

  private static let firstAllowance = 20_000
  private static let sampleSize = 2000
  static let maximumMatches = 20_000_000
  /// The most matches that are read of a question that only tests the PACS.
  static let trialMatches = 10_000
  /// The length from which a list that cannot be divided counts as cut without further evidence.
  private static let shortestLimit = 5
  private static let maximumLateAnswers = 12

  init(_ link: PACSLink, _ habits: ListingHabits, take: @escaping (PACSStudy) -> Void) {
    self.link = link
    self.habits = habits
    self.take = take
  }

  var isExhausted: Bool { allowance <= 0 }

  // MARK: Whole lists

  /// Asks for all studies once, to learn how long a list can be, and then tries ranges of dates.
  ///
  /// - Parameter period: the days on which studies are expected.
  static func habits(of link: PACSLink, in period: ClosedRange<Int>) async throws -> ListingHabits {
    let lister = StudyLister(link, ListingHabits()) { _ in }
    let all = try await lister.askForAll(atMost: trialMatches)
    try await RangeTrial(lister: lister, period: period).run(after: all)
    return lister.habits
  }

  /// Lists the studies of some days.
  ///
  /// - Parameters:
  ///   - expected: the number of studies on each day, if it is known. It saves cut answers.
  ///   - isThorough: whether a cut day is divided by two keys, to find studies that lack one.
  func list(_ days: ClosedRange<Int>, expected: [Int: Int] = [:], isThorough: Bool) async throws {
    let parts = days.divided(by: expected, atMost: max(1, habits.longest * 9 / 10))
    let open = try await byDate(parts, PACSStudy.keys, [.time] + Divider.texts, twice: isThorough)
    for day in open.days { gaps.insert(ListingGap(day: day, text: cutText)) }
  }

  /// Lists the studies without a valid date that ranges of dates find, and those with these UIDs.
  func listUndated(known uids: [String]) async throws {
    if try await !undatedByRange().isWhole { gaps.insert(ListingGap(day: nil, text: cutText)) }
    let size = min(50, max(1, habits.longest - 1))
    for start in stride(from: 0, to: uids.count, by: size) {
      let some = uids[start...].prefix(size)
      _ = try await ask(PACSStudy.keys.with(.studyUID, some.joined(separator: "\\")))
      // A PACS may not match lists of UIDs.
      for uid in some where some.count > 1 && !seen.contains(uid.hashValue) {
        _ = try await ask(PACSStudy.keys.with(.studyUID, uid))
      }
    }
  }

  /// Lists all studies by other keys than their date. Most archives find a study without a date
  /// only in this way. It uses two keys, because such a study may lack a Patient ID too.
  func sweep() async throws {
    let undated = try await undatedByRange()
    var known = Answer()
    if let day = habits.earliestDay {
      known = try await ask(dated: day...day, PACSStudy.keys, atMost: Self.trialMatches)
    }
    var all = try await askForAll(atMost: Self.maximumMatches)
    guard mayBeCut(all) else {
      if known.marks.isSubset(of: all.marks), all.count > 0 || habits.longest == 0 { return }
      return try await sweep(hidden: all, lacking: known)
    }
    all.marks.formUnion(undated.marks)
    let found = try await resolve(all, PACSStudy.keys, by: Divider.texts + [.date], twice: true)
    habits.sweptKeys = found.keys
    if !found.isWhole { gaps.insert(ListingGap(day: nil, text: cutText)) }
  }

  /// Searches a PACS whose list of all studies has ended with success, but lacks known ones.
  private func sweep(hidden answer: Answer, lacking known: Answer) async throws {
    var all = answer
    all.failure = .cancelled
    all.sample += known.sample.filter { !answer.marks.contains($0.uid.hashValue) }
    all.marks.formUnion(known.marks)
    let found = try await resolve(all, PACSStudy.keys, by: Divider.texts, twice: true)
    habits.sweptKeys = found.keys
    // A PACS that hides wide ranges too may do the same with any pattern.
    if found.isWhole, !known.marks.isEmpty, habits.widestRange >= PACSStudy.allDays.count { return }
    let text =
      "the PACS hides studies from a question without dates, so it may have undated ones that no"
      + " question finds; allow such questions there, or compare without undated studies"
    gaps.insert(ListingGap(day: nil, text: text))
  }

  private var cutText: String {
    "the PACS may have more studies than it lists, and no narrower question finds them; raise its"
      + " limit for C-FIND"
  }

  private func undatedByRange(_ keys: DataSet = PACSStudy.keys) async throws -> Found {
    var found = Found()
    for range in ["-18491231", "22000101-"] {
      let narrow = keys.with(.studyDate, range)
      let answer = try await ask(narrow)
      // A PACS may refuse an open range.
      if answer.count == 0 { continue }
      found.add(try await resolve(answer, narrow, by: Divider.texts))
    }
    return found
  }

  // MARK: One question

  /// Asks one question, and stops reading after `count` matches. That counts as a cut.
  func ask(_ keys: DataSet, atMost count: Int = StudyLister.maximumMatches) async throws -> Answer {
    struct Enough: Error {}
    var answer = Answer()
    do {
      try await ask(keys, into: &answer) { if $0 >= count { throw Enough() } }
    } catch let error where error is Enough || error as? AssociationError == .timeout {
      habits.longest = max(habits.longest, answer.count)
      answer.failure = .cancelled
      answer.isLate = !(error is Enough)
    }
    lateAnswers = answer.isLate ? lateAnswers + 1 : 0
    guard answer.isLate else { return answer }
    // Narrower questions help only if the PACS answers one that has no match.
    guard lateAnswers < Self.maximumLateAnswers, try await answersWithoutMatch() else {
      throw AssociationError.timeout
    }
    return answer
  }

  /// Asks for all studies, unless the PACS has lately needed too long for that.
  private func askForAll(atMost count: Int) async throws -> Answer {
    let slowUntil = link.remote.slowUntil.withLock { $0 }
    if slowUntil > Instant.now { return Answer(failure: .cancelled, isLate: true) }
    let answer = try await ask(PACSStudy.keys, atMost: count)
    if answer.isLate { link.remote.slowUntil.withLock { $0 = .now + .days(1) } }
    return answer
  }

  func ask(
    dated days: ClosedRange<Int>, _ keys: DataSet, atMost count: Int = StudyLister.maximumMatches
  ) async throws -> Answer {
    try await ask(keys.with(.studyDate, days.dateRange), atMost: count)
  }

  private func ask(_ keys: DataSet, into answer: inout Answer, counted: (Int) throws -> Void)
    async throws
  {
    allowance -= 1
    let failure = try await link.find(keys) { match in
      answer.count += 1
      try counted(answer.count)
      guard let study = PACSStudy(match) else {
        let day = PACSStudy.day(of: match.short(.studyDate))
        gaps.insert(ListingGap(day: day, text: "the PACS lists a study without a usable UID"))
        return
      }
      answer.marks.insert(study.uid.hashValue)
      if answer.sample.count < Self.sampleSize { answer.sample.append(study) }
      if let day = study.day { habits.earliestDay = min(day, habits.earliestDay ?? day) }
      if seen.insert(study.uid.hashValue).inserted { allowance += 20 }
      for key in TextKey.allCases {
        habits.characters[key, default: 0] |= key.value(of: study).utf8.reduce(0) { $0 | 1 << $1 }
      }
      take(study)
    }
    answer.failure = failure
    if answer.count > habits.longest {
      habits.longest = answer.count
      habits.isLongestALimit = false
    }
    guard let failure else { return }
    if answer.count == 0 { return try await checkRefusal(failure) }
    guard answer.count == habits.longest else { return }
    habits.isLongestALimit = true
    habits.cancelsCutLists = failure == .cancelled
  }

  /// Throws if the PACS also refuses a question without a match. Its reason is then not the length.
  private func checkRefusal(_ failure: Status) async throws {
    guard !exchange(&hasCheckedRefusal, with: true) else { return }
    guard try await answersWithoutMatch() else { throw AssociationError.status(failure) }
  }

  private func answersWithoutMatch() async throws -> Bool {
    let keys = PACSStudy.keys.with(.studyUID, DicomUID.random())
    return try await link.find(keys, match: { _ in }) == nil
  }

  func mayBeCut(_ answer: Answer) -> Bool {
    answer.failure != nil || answer.count >= max(habits.isLongestALimit ? 1 : 2, habits.longest)
  }

  // MARK: Dividing

  /// Returns the studies of a question, and divides it if its answer may be cut.
  ///
  /// - Parameter twice: whether a cut list is divided by a second key too.
  func resolve(_ answer: Answer, _ keys: DataSet, by dividers: [Divider], twice: Bool = false)
    async throws -> Found
  {
    guard mayBeCut(answer) else { return Found(marks: answer.marks) }
    var known = answer.marks
    var confirmed: Set<Int> = []
    var divisions = 0
    var texts: [TextKey] = []
    var isCut = answer.failure != nil || habits.isLongestALimit
    for (index, divider) in dividers.enumerated() {
      let part = try await divide(answer, keys, by: divider, Array(dividers[(index + 1)...]))
      known.formUnion(part.marks)
      if known.count > answer.count, answer.count == habits.longest {
        habits.isLongestALimit = true
      }
      isCut = isCut || known.count > answer.count
      // A question is divided by date only in search of studies without one, which no range finds.
      let mayHide = divider == .date && isCut
      guard part.isWhole, !part.marks.isEmpty, !mayHide else { continue }
      confirmed.formUnion(part.marks)
      divisions += 1
      if case .text(let key) = divider { texts.append(key) }
      if known.count == confirmed.count, divisions > 1 || !twice || !isCut { break }
    }
    let isShort = !isCut && answer.count < Self.shortestLimit
    return Found(
      marks: known, isWhole: divisions > 0 && known.count == confirmed.count || isShort, keys: texts
    )
  }

  private func divide(_ answer: Answer, _ keys: DataSet, by divider: Divider, _ rest: [Divider])
    async throws -> Found
  {
    switch divider {
    case .text(let key):
      return try await TextDivision(key, of: keys, self, then: rest).run(answer)
    case .time:
      return try await byTime(answer, keys, rest)
    case .date:
      var found = try await undatedByRange(keys)
      found.add(try await byDate([PACSStudy.allDays], keys, [.time], twice: false).found)
      return found
    }
  }

  /// Returns the studies of these ranges, and the days whose lists may be cut.
  private func byDate(_ ranges: [ClosedRange<Int>], _ keys: DataSet, _ rest: [Divider], twice: Bool)
    async throws -> (found: Found, days: Set<Int>)
  {
    var found = Found()
    var open: Set<Int> = []
    var witnesses: [Int: Int] = [:]
    var waiting = ranges
    while let days = waiting.popLast() {
      guard days.count <= habits.widestRange else {
        waiting += stride(from: days.lowerBound, through: days.upperBound, by: habits.widestRange)
          .map { [width = habits.widestRange] in $0...min($0 + width - 1, days.upperBound) }
        continue
      }
      let answer = try await ask(dated: days, keys)
      if days.count == 1 || !mayBeCut(answer) {
        // A day that cannot be divided must not use up the questions of the others.
        let before = allowance
        let own = keys.with(.studyDate, days.dateRange)
        let part = try await resolve(answer, own, by: rest, twice: twice)
        allowance = max(allowance, before)
        found.add(part)
        if !part.isWhole { open.insert(days.lowerBound) }
        continue
      }
      let dates = answer.sample.compactMap(\.day)
      guard !isExhausted, dates.isEmpty || dates.contains(where: days.contains) else {
        throw RPCError(
          .aborted, "the PACS cuts its lists of studies however the dates are narrowed",
          reason: .pacsFailed)
      }
      for study in answer.sample where study.day.map(days.contains) == true {
        witnesses[study.uid.hashValue] = study.day
      }
      waiting += days.divided(at: dates.filter(days.contains))
    }
    open.formUnion(witnesses.filter { !found.marks.contains($0.key) }.values)
    found.isWhole = open.isEmpty
    return (found, open)
  }

  private func byTime(_ whole: Answer, _ keys: DataSet, _ rest: [Divider]) async throws -> Found {
    let times = whole.sample.compactMap(\.second)
    if times.isEmpty, whole.count > 0 { return Found(isWhole: false) }
    var found = Found()
    var waiting = (0...86_399).divided(at: times)
    while let seconds = waiting.popLast() {
      let narrow = keys.with(.studyTime, seconds.timeRange)
      let answer = try await ask(narrow)
      let own = answer.sample.compactMap(\.second)
      if seconds.count == 1 || !mayBeCut(answer) {
        found.add(try await resolve(answer, narrow, by: rest))
      } else if !isExhausted, own.allSatisfy(seconds.contains), !own.isEmpty || answer.count == 0 {
        waiting += seconds.divided(at: own)
      } else {
        // The PACS does not match times.
        return Found(marks: found.marks.union(answer.marks), isWhole: false)
      }
    }
    return found
  }
}

extension ClosedRange<Int> {
  /// Divides the range at the median of some of its values, or else in the middle. The median gets
  /// a range of its own, because many studies may have it.
  func divided(at values: [Int]) -> [ClosedRange<Int>] {
    let middle = values.isEmpty ? lowerBound + count / 2 : values.sorted()[values.count / 2]
    return [lowerBound..<middle, middle..<middle + 1, middle + 1..<upperBound + 1]
      .filter { !$0.isEmpty }.map { ClosedRange($0) }
  }

  /// Divides a range of days, in order, into parts with at most `limit` studies. A day with more
  /// is a part of its own.
  func divided(by studies: [Int: Int], atMost limit: Int) -> [ClosedRange<Int>] {
    var parts: [ClosedRange<Int>] = []
    var start = lowerBound
    var sum = 0
    for (day, count) in studies.filter({ contains($0.key) }).sorted(by: { $0.key < $1.key }) {
      if sum + count > limit, day > start {
        parts.append(start...(day - 1))
        start = day
        sum = 0
      }
      sum += count
      guard count > limit else { continue }
      parts.append(day...day)
      start = day + 1
      sum = 0
    }
    return start <= upperBound ? parts + [start...upperBound] : parts
  }

  /// The days as a key of a C-FIND.
  var dateRange: String {
    let first = CalendarDay(number: lowerBound).text
    return count == 1 ? first : "\(first)-\(CalendarDay(number: upperBound).text)"
  }

  /// The seconds as a key of a C-FIND.
  fileprivate var timeRange: String {
    func text(_ second: Int) -> Substring {
      String(1_000_000 + second / 3600 * 10_000 + second / 60 % 60 * 100 + second % 60).dropFirst()
    }
    // Orthanc compares times as texts, so that "1030" is before "103000".
    let length = lowerBound % 3600 == 0 ? 2 : lowerBound % 60 == 0 ? 4 : 6
    return "\(text(lowerBound).prefix(length))-\(text(upperBound)).999999"
  }
}
