import Base
import Dicom
import Glibc

/// A text that a grammar refuses. The description names the option or parameter, and the cause.
package struct InvalidText: Error, Equatable, CustomStringConvertible {
  package let description: String

  init(_ description: String) { self.description = description }
}

/// A time as a person writes it: a moment, a day, a month or a year (docs/reference/filters.md).
///
/// All doors use this grammar. It refuses a text that has two readings.
package struct TimeRange: Sendable {
  /// The seconds since 1970 at which the range begins, and the milliseconds after them.
  private var seconds: Int
  private var milliseconds = 0
  /// The covered days as they were written, counted from 1 January 1970.
  package private(set) var days: ClosedRange<Int>

  private static let day = 86_400
  /// The days of the years 1 to 9999.
  private static let calendar = -719_162...2_932_896
  private static let units: [Substring: Int] = [
    1: "s sec second seconds", 60: "m min minute minutes", 3600: "h hour hours",
    day: "d day days", 7 * day: "w week weeks",
  ].reduce(into: [:]) { all, unit in
    for name in unit.value.split(separator: " ") { all[name] = unit.key }
  }
  /// The names of each month, in English and German.
  private static let months = [
    "january januar", "february februar", "march marz maerz mrz", "april", "may mai", "june juni",
    "july juli", "august", "september", "october oktober", "november", "december dezember",
  ].map { $0.split(separator: " ") }

  /// How a date such as 03/04/2026 is meant.
  enum Order: CaseIterable { case dayFirst, monthFirst }

  private enum Refusal: String, Error {
    case unknown = "is no time; write it like 2026-03-01, '2026-03-01 14:05', 14:05 or 2h"
    case noDate = "is no date; write it like 2026-03-01"
    case serial = "may be a spreadsheet's number of a day; format the column as a date"
    case noSuchDay = "is no day of the calendar"
    case noSuchTime = "has no time of the day; those are 00:00 to 23:59:59"
    case shortYear = "does not show which number is the year; write it like 2026-03-01"
    case dayOrMonth = "does not show which number is the month; write it like 2026-03-01"
    case yearOrTime = "may be a year or a time of the day; write it like 2026-01-01 or 20:26"
  }

  /// Parses a time.
  ///
  /// - Parameter name: the option or parameter, for the message of a refusal.
  package init(_ text: String, of name: String, now: Timestamp = Runtime.clock.wallTime())
    throws(InvalidText)
  {
    do { self = try Self.parse(Self.words(of: text), now: now) } catch {
      throw Self.invalid(text, name, error)
    }
  }

  private static func words(of text: String) throws(Refusal) -> Substring {
    guard text.utf8.count <= 256 else { throw .unknown }
    let words = text.lowercased().split(whereSeparator: \.isWhitespace).joined(separator: " ")
      .replacing("ä", with: "a")
    guard words.utf8.count <= 64, words.allSatisfy(\.isASCII) else { throw .unknown }
    return words[...]
  }

  /// Parses the date of an event. A time of the day after it is ignored.
  static func day(_ text: String, of name: String, order: Order? = nil) throws(InvalidText)
    -> CalendarDay
  {
    do throws(Refusal) {
      var date = try words(of: text)
      if let colon = date.firstIndex(of: ":") {
        date = date[..<colon]
        while date.last?.isNumber == true { date.removeLast() }
        date = date.dropLast()
      } else if date.prefix(while: \.isNumber).count >= 10 || date.dropFirst(8).first == "t",
        date.prefix(8).allSatisfy(\.isNumber)
      {
        date = date.prefix(8)
      }
      if let number = Double(date), (10_000..<100_000).contains(number) { throw .serial }
      guard date.contains(where: \.isNumber) else { throw .noDate }
      let days = try days(of: date, today: 0, order: order)
      guard days.count == 1, let day = CalendarDay(CalendarDay(number: days.lowerBound).text) else {
        throw .noDate
      }
      return day
    } catch { throw invalid(text, name, error == .unknown ? .noDate : error) }
  }

  /// Returns the moment at which a written time begins. It is later than the start of 1970, because
  /// 0 in a request selects no time.
  package static func start(
    of text: String, for name: String, now: Timestamp = Runtime.clock.wallTime()
  ) throws(InvalidText) -> Timestamp {
    let range = try TimeRange(text, of: name, now: now)
    guard range.days.count <= 31 else { throw invalid(text, name, .yearOrTime) }
    return Timestamp(milliseconds: UInt64(max(1, range.seconds * 1000 + range.milliseconds)))
  }

  /// The first and the last covered day as numbers YYYYMMDD.
  package var dates: (first: UInt32, last: UInt32) {
    let both = [days.lowerBound, days.upperBound].map { UInt32(CalendarDay(number: $0).text) ?? 1 }
    return (both[0], both[1])
  }

  private init(days: ClosedRange<Int>) {
    self.days = days
    seconds = days.lowerBound * Self.day
  }

  private init(milliseconds all: Int) {
    let first = Self.calendar.lowerBound * Self.day * 1000
    let elapsed = min(max(0, all - first), Self.calendar.count * Self.day * 1000 - 1)
    let number = Self.calendar.lowerBound + elapsed / 1000 / Self.day
    days = number...number
    seconds = (first + elapsed - elapsed % 1000) / 1000
    milliseconds = elapsed % 1000
  }

  private static func invalid(_ text: String, _ name: String, _ cause: Refusal) -> InvalidText {
    InvalidText("\(name): '\(text.shortened(toBytes: 64))' \(cause.rawValue)")
  }

  private static func parse(_ text: Substring, now: Timestamp) throws(Refusal) -> TimeRange {
    let present = Int(min(now.milliseconds, 1 << 60))
    let today = present / 1000 / day
    let digits = text.prefix(while: \.isNumber)
    let rest = text.dropFirst(digits.count)
    let unit = rest.dropLast(rest.hasSuffix(" ago") ? 4 : 0).drop { $0 == " " }
    if text == "now" { return TimeRange(milliseconds: present) }
    if let count = UInt32(digits), let length = units[unit] {
      return TimeRange(milliseconds: present - Int(count) * length * 1000)
    }
    if rest.isEmpty, digits.count >= 12 { return try parse(digits: digits) }
    guard let colon = text.firstIndex(of: ":") else {
      return TimeRange(days: try days(of: text, today: today))
    }
    var date = text[..<colon]
    while date.last?.isNumber == true { date.removeLast() }
    let clock = text[date.endIndex...]
    guard date.isEmpty || date.last == " " || date.last == "t" else { throw .unknown }
    date = date.dropLast()
    if date.last == "," { date.removeLast() }
    var range = TimeRange(days: date.isEmpty ? today...today : try days(of: date, today: today))
    guard range.days.count == 1 else { throw .unknown }
    try range.add(clock: clock)
    return range
  }

  /// Parses YYYYMMDDhhmm or YYYYMMDDhhmmss, or else milliseconds since 1970.
  private static func parse(digits: Substring) throws(Refusal) -> TimeRange {
    guard [12, 14].contains(digits.count), ["19", "20", "21"].contains(digits.prefix(2)) else {
      guard let number = Int(digits) else { throw .unknown }
      return TimeRange(milliseconds: min(number, 1 << 60))
    }
    var range = TimeRange(days: try days(of: digits.prefix(8), today: 0))
    let fields = stride(from: 8, to: digits.count, by: 2).map { digits.dropFirst($0).prefix(2) }
    try range.add(clock: fields.joined(separator: ":")[...])
    return range
  }

  // MARK: Times of the day

  /// Moves the start by a time such as 14:05, 14:05:06.5Z or 14:05+01:00.
  private mutating func add(clock text: Substring) throws(Refusal) {
    let local = text.prefix { $0.isNumber || $0 == ":" }
    var zone = text.dropFirst(local.count)
    let fields = local.split(separator: ":", omittingEmptySubsequences: false)
    guard (2...3).contains(fields.count) else { throw .unknown }
    if fields.count == 3, zone.first == "." {
      let fraction = zone.dropFirst().prefix(while: \.isNumber)
      milliseconds = Int((fraction + "000").prefix(3)) ?? 0
      zone = zone.dropFirst(1 + fraction.count)
    }
    seconds += try Self.seconds(of: fields)
    zone = zone.drop { $0 == " " }
    if ["", "z", "utc", "gmt"].contains(zone) { return }
    let offset = zone.dropFirst().filter { $0 != ":" }
    guard zone.first == "+" || zone.first == "-", [2, 4].contains(offset.count) else {
      throw .unknown
    }
    let ahead = try Self.seconds(of: [offset.prefix(2), (offset.dropFirst(2) + "00").prefix(2)])
    seconds += zone.first == "+" ? -ahead : ahead
  }

  private static func seconds(of fields: [Substring]) throws(Refusal) -> Int {
    var seconds = 0
    for (field, limit) in zip(fields + ["0"], [24, 60, 60]) {
      guard field.allSatisfy(\.isNumber), let number = Int(field) else { throw .unknown }
      guard number < limit else { throw .noSuchTime }
      seconds = seconds * limit + number
    }
    return seconds
  }

  // MARK: Dates

  private static func days(of text: Substring, today: Int, order: Order? = nil) throws(Refusal)
    -> ClosedRange<Int>
  {
    if let number = ["today": today, "yesterday": today - 1][text] { return number...number }
    var parts = text.dropLast(text.last == "z" ? 1 : 0).split { " ,-./".contains($0) }
    guard text.first?.isLetter == true || text.first?.isNumber == true else { throw .unknown }
    let named = parts.firstIndex { $0.first?.isLetter == true }.map { parts.remove(at: $0) }
    if named != nil {
      parts = parts.map { ["st", "nd", "rd", "th"].contains($0.suffix(2)) ? $0.dropLast(2) : $0 }
    }
    let numbers = parts.compactMap { $0.allSatisfy(\.isNumber) ? Int($0) : nil }
    guard numbers.count == parts.count else { throw .unknown }
    // Each number is a year, a day or month, or something else.
    let shape = String(parts.map { $0.count == 4 ? "y" : $0.count <= 2 ? "n" : "?" })
    if let named {
      let month = months.firstIndex { $0.contains { $0.hasPrefix(named) } }
      guard named.count >= 3, let month else { throw .unknown }
      switch shape {
      case "y": return try days(numbers[0], month + 1)
      case "ny": return try days(numbers[1], month + 1, numbers[0])
      case "yn": return try days(numbers[0], month + 1, numbers[1])
      default: throw shape == "nn" ? .shortYear : .unknown
      }
    }
    switch shape {
    case "?" where parts[0].count == 8:
      return try days(numbers[0] / 10_000, numbers[0] / 100 % 100, numbers[0] % 100)
    case "y" where (1850..<2200).contains(numbers[0]) && text.count == 4:
      return try days(numbers[0], 1).lowerBound...days(numbers[0], 12).upperBound
    case "yn": return try days(numbers[0], numbers[1])
    case "ny": return try days(numbers[1], numbers[0])
    case "ynn": return try days(numbers[0], numbers[1], numbers[2])
    // Countries that write dots put the day first. Other separators are used in both orders.
    case "nny" where order == .monthFirst && !text.contains("."):
      return try days(numbers[2], numbers[0], numbers[1])
    case "nny"
    where order == .dayFirst || text.contains(".") || numbers[0] > 12 || numbers[0] == numbers[1]:
      return try days(numbers[2], numbers[1], numbers[0])
    case "nny" where numbers[1] > 12: return try days(numbers[2], numbers[0], numbers[1])
    case "nny": throw .dayOrMonth
    default: throw shape == "nnn" ? .shortYear : .unknown
    }
  }

  /// Returns one day, or all days of a month.
  private static func days(_ year: Int, _ month: Int, _ dayOfMonth: Int? = nil) throws(Refusal)
    -> ClosedRange<Int>
  {
    func first(of month: Int) -> Int {
      var parts = tm()
      parts.tm_year = Int32(year - 1900)
      parts.tm_mon = Int32(month - 1)
      parts.tm_mday = 1
      return timegm(&parts) / day
    }
    guard year >= 1, (1...12).contains(month) else { throw .noSuchDay }
    let all = first(of: month)...first(of: month + 1) - 1
    guard let dayOfMonth else { return all }
    guard (1...all.count).contains(dayOfMonth) else { throw .noSuchDay }
    return all.lowerBound + dayOfMonth - 1...all.lowerBound + dayOfMonth - 1
  }
}
