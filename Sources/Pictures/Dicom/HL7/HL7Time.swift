/// A time in an HL7 message.
public struct HL7Time: Sendable, Comparable {
  /// The microseconds since 1970. A time without a zone counts as UTC, so that all machines get the
  /// same number.
  public let microseconds: Int64
  /// The sender's local time as YYYYMMDD, with hhmmss if the message has more than the day.
  public let text: String
  /// The offset from UTC in seconds.
  let zone: Int?

  /// Whether the message states the time zone, here or in MSH-7.
  public var hasZone: Bool { zone != nil }
  var hasClock: Bool { text.utf8.count > 8 }

  /// Parses YYYYMMDD[hh[mm[ss[.ssss]]]][+hhmm]. Returns nil unless the day is valid.
  ///
  /// - Parameter usual: the offset that applies if the text has none.
  init?(_ written: String, zone usual: Int? = nil) {
    guard let day = CalendarDay(written) else { return nil }
    let rest = written.hasPrefix(day.text) ? Array(written.utf8.dropFirst(8)) : []
    let digits = rest.prefix { $0.isDigit }
    let clock = Self.padded(digits)
    let hasFraction = digits.count == 6 && rest.dropFirst(6).first == UInt8(ascii: ".")
    let fraction = hasFraction ? Self.padded(rest.dropFirst(7).prefix { $0.isDigit }) : "0"
    let sign = rest.dropLast(4).last
    var offset = usual
    if sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-"), rest.suffix(4).allSatisfy(\.isDigit)
    {
      offset = Self.seconds(Self.padded(rest.suffix(4))) * (sign == UInt8(ascii: "-") ? -1 : 1)
    }
    let seconds = day.number * 86400 + Self.seconds(clock) - (offset ?? 0)
    microseconds = Int64(seconds) * 1_000_000 + (Int64(fraction) ?? 0)
    text = day.text + (digits.isEmpty ? "" : clock)
    zone = offset
  }

  public static func < (one: Self, other: Self) -> Bool { one.microseconds < other.microseconds }

  /// Returns the form in which a message states an instant.
  static func text(unixSeconds: Int) -> String {
    let ofDay = unixSeconds % 86400
    let clock = 1_000_000 + ofDay / 3600 * 10000 + ofDay / 60 % 60 * 100 + ofDay % 60
    return "\(CalendarDay(number: unixSeconds / 86400).text)\(String(clock).dropFirst())+0000"
  }

  /// Returns six digits.
  private static func padded(_ digits: ArraySlice<UInt8>) -> String {
    String((String(decoding: digits, as: UTF8.self) + "000000").prefix(6))
  }

  private static func seconds(_ clock: String) -> Int {
    let number = Int(clock) ?? 0
    return number / 10000 * 3600 + number / 100 % 100 * 60 + number % 100
  }
}
