import ArgumentParser
import Base
import Dicom
import Messages

/// Selects changes by time and person, for `history` and `undo`.
struct ChangeOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Changes since then: 30m, 2h, 3d, or in UTC 14:05, 2026-03-01, '2026-03-01 14:05'.",
      valueName: "time"))
  var since: String?
  @Option(help: ArgumentHelp("Changes by this person or gateway.", valueName: "name"))
  var person: String?

  private static let unitSeconds = ["s": 1, "m": 60, "min": 60, "h": 3600, "d": 86_400]

  func validate() throws { _ = try selection() }

  func selection() throws -> ChangeSelection {
    // An unset variable in a script must not select everything.
    guard person != "" else { throw ValidationError("--person is empty") }
    guard let since else { return ChangeSelection(person: person ?? "") }
    let now = Runtime.clock.wallTime()
    guard let start = Self.time(since, now: now) else {
      throw ValidationError(
        "--since must be like 2h, 14:05, 2026-03-01 or '2026-03-01 14:05', not '\(since)'")
    }
    guard start <= now else { throw ValidationError("--since is in the future; times are in UTC") }
    return ChangeSelection(sinceMilliseconds: start.milliseconds, person: person ?? "")
  }

  /// Parses a time such as 2h, 14:05 or 2026-03-01, or returns nil. The result is later than the
  /// start of 1970, because 0 in a request selects no time.
  static func time(_ text: String, now: Timestamp) -> Timestamp? {
    let digits = text.prefix(while: \.isNumber)
    if let count = UInt32(digits), let unit = unitSeconds[String(text.dropFirst(digits.count))] {
      let start = now - Duration.seconds(Int(count) * unit)
      return max(Timestamp(milliseconds: 1), start)
    }
    var parts = text.dropLast(text.hasSuffix("Z") ? 1 : 0).split { $0 == " " || $0 == "T" }
    guard let first = parts.first else { return nil }
    var day = Int(now.milliseconds / 86_400_000)
    if !first.contains(":") {
      guard [8, 10].contains(first.count), let date = CalendarDay(String(first)) else { return nil }
      day = date.number
      parts.removeFirst()
    }
    let fields = (parts.first ?? "0:0").split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count <= 1, (2...3).contains(fields.count) else { return nil }
    var seconds = day
    for (field, limit) in zip(fields + ["0"], [24, 60, 60]) {
      guard let number = UInt8(field), number < limit else { return nil }
      seconds = seconds * limit + Int(number)
    }
    return Timestamp(milliseconds: UInt64(max(1, seconds * 1000)))
  }
}
