/// The dates that a file states, to be found in other values in any spelling. One true date would
/// reveal the shift of all dates of its patient.
package struct TrueDays: Sendable {
  private struct Day: Hashable {
    let year: Int
    let month: Int
    let day: Int

    /// The usual orders, with a year of four or of two digits.
    func orders(hasCentury: Bool) -> [[Int]] {
      let year = hasCentury ? year : year % 100
      return [[year, month, day], [day, month, year], [month, day, year]]
    }
  }

  private var days: [Day] = []
  /// The dates as YYYYMMDD.
  private(set) var plain: [[UInt8]] = []
  /// The dates in all orders, with eight digits and then with six.
  private var spellings: [[UInt8]] = []

  /// The most dates to search for, which bounds the time of a search.
  private static let maximumDays = 32

  /// - Parameter texts: each begins with a date. Others are ignored.
  package init(_ texts: [String]) {
    for text in texts { add(text) }
  }

  /// Collects the dates at all depths of a data set, also in private attributes.
  init(_ set: DataSet) {
    var seen: Set<ArraySlice<UInt8>> = []
    for tag in [DicomTag.studyDate, .birthDate] { add(set.string(tag) ?? "") }
    collect(from: set, seen: &seen)
  }

  private mutating func collect(from set: DataSet, seen: inout Set<ArraySlice<UInt8>>) {
    for element in set.elements where days.count < Self.maximumDays {
      switch element.value {
      case .items(let items): for item in items { collect(from: item, seen: &seen) }
      case .bytes(let bytes) where (8...26).contains(bytes.count):
        // An implicit encoding states no types.
        let vr = element.tag.vr
        guard vr == .da || vr == .dt || vr == .un && bytes.prefix(8).allSatisfy(\.isDigit),
          seen.insert(bytes.prefix(10)).inserted
        else { continue }
        add(String(decoding: bytes.prefix(10), as: UTF8.self))
      default: continue
      }
    }
  }

  private mutating func add(_ text: String) {
    // Placeholders reveal nothing.
    guard let date = CalendarDay(text), date.number != 0, let value = Int(date.text),
      value > 19_000_101
    else { return }
    let day = Day(year: value / 10000, month: value / 100 % 100, day: value % 100)
    guard !days.contains(day) else { return }
    func digits(_ numbers: [Int]) -> [UInt8] {
      numbers.flatMap { Array(($0 < 10 ? "0\($0)" : "\($0)").utf8) }
    }
    days.append(day)
    plain.append(Array(date.text.utf8))
    spellings = day.orders(hasCentury: true).map(digits) + spellings
    spellings += day.orders(hasCentury: false).map(digits)
  }

  /// Returns a number without the date that it contains, or nil if it contains none. A number has
  /// lost the leading zero of its date.
  func cut(from number: Substring) -> String? {
    let digits = Array("0\(number)".utf8)
    guard digits.count >= 6 else { return nil }
    for spelling in spellings {
      guard let start = digits[...].firstOffset(of: spelling) else { continue }
      let rest = digits[..<start].dropFirst() + digits[(start + spelling.count)...]
      return String(decoding: rest, as: UTF8.self)
    }
    return nil
  }

  /// Whether a measured number is or contains a date. Shorter numbers are dates by chance.
  func occur(inNumber digits: ArraySlice<UInt8>) -> Bool {
    guard digits.count >= 6 else { return false }
    let padded = digits.count == 7 ? [0x30] + digits : digits
    return spellings.contains {
      $0.count == 8 ? padded.firstOffset(of: $0) != nil : $0.elementsEqual(digits)
    }
  }

  /// Whether three successive numbers are a date with its century.
  func occur(inNumbers numbers: [Int]) -> Bool {
    days.contains { $0.orders(hasCentury: true).contains { numbers.contains($0) } }
  }

  /// Whether a text has one of the dates, or its day and month, or its year.
  package func occur(in phrase: Phrase) -> Bool {
    let numbers = phrase.tokens.indices.compactMap {
      phrase.tokens[$0].number ?? phrase.month(at: $0)
    }
    if numbers.isEmpty { return false }
    if phrase.tokens.contains(where: { $0.number != nil && cut(from: $0.text) != nil }) {
      return true
    }
    let fours = phrase.tokens.indices
      .filter { phrase.tokens[$0].digits == 4 && !phrase.isBValue(at: $0) }
      .compactMap { phrase.tokens[$0].number }
    let named = phrase.tokens.indices.compactMap(phrase.month)
    let pairs = phrase.barePairs.map { [$0.one, $0.other] }
    return days.contains { date in
      let orders = date.orders(hasCentury: true) + date.orders(hasCentury: false)
      let parts = [[date.month, date.day], [date.day, date.month]]
      return orders.contains { numbers.contains($0) } || pairs.contains(where: parts.contains)
        || named.contains(date.month) && parts.contains { numbers.contains($0) }
        || fours.contains { $0 == date.year || parts.contains([$0 / 100, $0 % 100]) }
    }
  }

  /// Whether a number of at least six digits may be any date or a time in seconds.
  package static func mayBeDate(_ number: Int) -> Bool {
    guard (100_000..<1_000_000).contains(number) else { return number >= 1_000_000 }
    let middle = number / 100 % 100
    return Phrase.isDay(number / 10000, middle)
      || (1...12).contains(middle) && (1...31).contains(number % 100)
  }
}
