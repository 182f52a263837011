import Base
import Dicom
import Messages
import SiteMessages

/// What a mirror knows about each day, and how far its round has come. It has counts and dates, but
/// nothing about patients.
struct MirrorCalendar: Sendable {
  /// The days with studies or gaps, in days since 1970. Nil stands for studies without a date.
  private(set) var days: [Int?: MirrorDay] = [:]
  /// The other values of the file. Its `days` are empty.
  var progress = MirrorProgress()

  private static let listedYears = 40

  init() {}

  init(_ stored: MirrorProgress) {
    days = Dictionary(stored.days.map { (PACSStudy.day(of: $0.date), $0) }) { $1 }
    progress = stored
    progress.days = []
  }

  var stored: MirrorProgress {
    var stored = progress
    stored.days = days.values.sorted { $0.date < $1.date }
    return stored
  }

  /// The number of studies on each day.
  var studies: [Int: Int] {
    Dictionary(
      uniqueKeysWithValues: days.compactMap { day, one in day.map { ($0, Int(one.studies)) } })
  }

  /// The days from the first to the last one with studies, or all days if none is known.
  var span: ClosedRange<Int> {
    let known = studies.filter { $0.value > 0 }.keys
    return
      (known.min() ?? PACSStudy.allDays.lowerBound)...(known.max() ?? PACSStudy.allDays.upperBound)
  }

  /// The earliest day that the running round has compared, or nil between rounds.
  var reachedDay: Int? {
    get { PACSStudy.day(of: progress.reachedDate) }
    set { progress.reachedDate = Self.date(newValue) }
  }

  /// The dates whose last comparison has left a difference.
  var incompleteDays: Set<Int?> {
    Set(days.filter { $0.value.isCompared && !$0.value.isComplete }.keys)
  }

  /// Whether the PACS has miscounted on so many days that no count of it shows a change.
  var hasManyWrongCounts: Bool { days.values.count(where: \.hasWrongCounts) * 20 > days.count }

  /// Adds days that wait for their first comparison.
  mutating func expect(_ studies: [Int: Int]) {
    for (day, count) in studies where days[day] == nil {
      days[day] = MirrorDay(date: Self.date(day), studies: UInt64(count))
    }
  }

  /// The results of the days that one comparison covers.
  struct Tally {
    fileprivate var days: [Int?: MirrorDay] = [:]
    /// The hashes of the UIDs of each day's incomplete studies.
    private(set) var faulty: [Int?: Set<Int>] = [:]

    init(gaps: [ListingGap]) {
      for gap in gaps {
        self[gap.day].isComplete = false
        faulty[gap.day] = []
      }
    }

    private subscript(day: Int?) -> MirrorDay {
      get { days[day] ?? MirrorDay(date: date(day), isCompared: true, isComplete: true) }
      set { days[day] = newValue }
    }

    mutating func add(_ outcome: StudyOutcome) {
      let faults = outcome.faults
      self[outcome.day].studies += 1
      self[outcome.day].missingObjects += UInt64(faults.reduce(0) { $0 + $1.count })
      if !faults.isEmpty {
        self[outcome.day].isComplete = false
        faulty[outcome.day, default: []].insert(outcome.uid.hashValue)
      }
      if outcome.hasWrongCounts { self[outcome.day].hasWrongCounts = true }
    }
  }

  /// Replaces these days, or for nil the studies without a date. Returns whether one has changed.
  mutating func replace(_ range: ClosedRange<Int>?, with tally: Tally) -> Bool {
    var new = tally.days
    if range == nil, new.isEmpty { new[nil] = MirrorDay(isCompared: true, isComplete: true) }
    let old = days.filter { day, _ in range.map { day.map($0.contains) == true } ?? (day == nil) }
    for day in old.keys { days[day] = nil }
    days.merge(new) { $1 }
    return new != old
  }

  /// Marks the days with studies as incomplete, or else the last one.
  mutating func fail(_ range: ClosedRange<Int>) {
    let known = studies.keys.filter(range.contains)
    for day in known.isEmpty ? [range.upperBound] : known {
      days[day, default: MirrorDay(date: Self.date(day))].isCompared = true
      days[day]?.isComplete = false
    }
  }

  /// Returns the counts and the calendar.
  func status() -> MirrorStatus {
    var status = MirrorStatus(
      comparedAtMilliseconds: progress.comparedAtMilliseconds, rounds: progress.rounds)
    var letters: [Int: Character] = [:]
    for (day, one) in days {
      status.studies += one.studies
      status.missingObjects += one.missingObjects
      if !one.isCompared { status.waitingStudies += one.studies }
      if one.isCompared, !one.isComplete { status.incompleteDays += 1 }
      if let day { letters[day] = one.letter }
    }
    status.undated = String(days[nil]?.letter ?? "w")
    status.undatedStudies = days[nil]?.studies ?? 0
    var years: [UInt32: [Character]] = [:]
    var year = (number: UInt32(0), days: 0..<0)
    for (day, letter) in letters.sorted(by: { $0.key < $1.key }) {
      if !year.days.contains(day) { year = Self.year(of: day) }
      let place = day - year.days.lowerBound
      years[year.number, default: []] +=
        repeatElement(".", count: place - (years[year.number]?.count ?? 0)) + [letter]
    }
    status.years = years.sorted { $0.key > $1.key }.prefix(Self.listedYears).map {
      MirrorYear(year: $0.key, days: String($0.value))
    }
    return status
  }

  private static func year(of day: Int) -> (number: UInt32, days: Range<Int>) {
    let text = CalendarDay(number: day).text.prefix(4)
    let ends = ["0101", "1231"].map { CalendarDay(text + $0)?.number ?? day }
    return (UInt32(text) ?? 0, ends[0]..<ends[1] + 1)
  }

  private static func date(_ day: Int?) -> String { day.map { CalendarDay(number: $0).text } ?? "" }
}

extension MirrorDay {
  fileprivate var letter: Character { !isCompared ? "w" : isComplete ? "c" : "i" }
}
