import Glibc

/// The part of each day in which some work may run, in local time.
package struct DailyHours: Sendable, Equatable {
  private static let day = 86_400
  /// The start of the hours, in seconds after midnight.
  private let start: Int
  /// The length of the hours in seconds. Invariant: 0 < length <= day.
  private let length: Int

  /// Reads "always", or a range such as "20:00-06:00".
  package init?(_ text: String) {
    let times = (text == "always" ? "00:00-24:00" : text)
      .split(separator: "-", omittingEmptySubsequences: false).map(Self.seconds)
    guard times.count == 2, let from = times[0], let to = times[1], from != to, from < Self.day
    else { return nil }
    start = from
    length = to > from ? to - from : to + Self.day - from
  }

  private static func seconds(_ time: Substring) -> Int? {
    let parts = time.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, parts[1].count == 2, let hour = UInt8(parts[0]),
      let minute = UInt8(parts[1]), minute < 60
    else { return nil }
    let seconds = Int(hour) * 3600 + Int(minute) * 60
    return seconds <= day ? seconds : nil
  }

  /// The seconds after local midnight at a time in milliseconds since 1970.
  package static func localTime(_ milliseconds: UInt64) -> Int {
    var seconds = time_t(milliseconds / 1000)
    var parts = tm()
    localtime_r(&seconds, &parts)
    return Int(parts.tm_hour * 3600 + parts.tm_min * 60 + parts.tm_sec)
  }

  package func contains(_ localTime: Int) -> Bool { seconds(within: 1, after: localTime) > 0 }

  /// How many of the next seconds are within the hours. Ignores a change of the clocks among them.
  package func seconds(within span: Int, after localTime: Int) -> Int {
    func total(_ time: Int) -> Int { time / Self.day * length + min(time % Self.day, length) }
    let sinceStart = localTime + Self.day - start
    return total(sinceStart + span) - total(sinceStart)
  }
}
