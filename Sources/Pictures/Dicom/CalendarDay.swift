import Glibc

/// A date without a time zone.
package struct CalendarDay {
  /// Days since 1 January 1970.
  package let number: Int

  package init(number: Int) { self.number = number }

  /// Parses the date at the start of a text: YYYYMMDD, YYYY-MM-DD or YYYY.MM.DD. Returns nil unless
  /// it is a valid date from 1850 to 2199.
  package init?(_ text: String?) {
    let digits = (text ?? "").utf8.prefix(10).filter { $0 != 0x2D && $0 != 0x2E }.prefix(8)
    let plain = String(decoding: digits, as: UTF8.self)
    guard let value = Int32(plain), (18_500_101..<22_000_101).contains(value) else { return nil }
    var parts = tm()
    parts.tm_year = value / 10000 - 1900
    parts.tm_mon = value / 100 % 100 - 1
    parts.tm_mday = value % 100
    number = timegm(&parts) / 86400
    guard self.text == plain else { return nil }
  }

  /// The date in the form YYYYMMDD.
  package var text: String { String(decimal) }

  func years(since earlier: CalendarDay) -> Int { (decimal - earlier.decimal) / 10000 }

  private var decimal: Int {
    var seconds = number * 86400
    var parts = tm()
    gmtime_r(&seconds, &parts)
    let year = Int(parts.tm_year) + 1900
    return year * 10000 + Int(parts.tm_mon + 1) * 100 + Int(parts.tm_mday)
  }
}
