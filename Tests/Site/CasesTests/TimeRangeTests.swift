import Base
import Cases
import TestScheduling
import Testing

@Suite(.computes) struct TimeRangeTests {
  /// 2026-03-01 12:00:00 UTC
  private let now = Timestamp(milliseconds: 1_772_366_400_000)

  @Test(arguments: [
    ("2h", "2026-03-01T10:00:00Z"), ("1d", "2026-02-28T12:00:00Z"), ("0s", "2026-03-01T12:00:00Z"),
    ("30min", "2026-03-01T11:30:00Z"), ("2 weeks ago", "2026-02-15T12:00:00Z"),
    ("9:05", "2026-03-01T09:05:00Z"), ("yesterday 9:05", "2026-02-28T09:05:00Z"),
    ("2026-02-03", "2026-02-03T00:00:00Z"), ("2026-02-03 04:05:06Z", "2026-02-03T04:05:06Z"),
    ("2026-02-03T04:05", "2026-02-03T04:05:00Z"), ("4000000000d", "1970-01-01T00:00:00Z"),
    ("2026-02-03T00:05+01:00", "2026-02-02T23:05:00Z"), ("1772366400000", "2026-03-01T12:00:00Z"),
    ("2026-02-03 04:05:06.789-0230", "2026-02-03T06:35:06Z"), ("2026-02", "2026-02-01T00:00:00Z"),
    ("20260203040506", "2026-02-03T04:05:06Z"), ("3 Feb 2026, 4:05 UTC", "2026-02-03T04:05:00Z"),
  ]) func momentsAreRead(text: String, time: String) throws {
    #expect(timeText(try TimeRange.start(of: text, for: "--since", now: now)) == time)
  }

  /// `restore --before` takes the times that `--json` prints.
  @Test func millisecondsAreKept() throws {
    for text in ["1772366400123", "2026-03-01T12:00:00.123456Z"] {
      #expect(try TimeRange.start(of: text, for: "").milliseconds == 1_772_366_400_123)
    }
  }

  @Test(arguments: [
    "2024-02-29", "20240229", "2024.02.29", "2024/2/29", "29.02.2024", "29.2.2024", "29/02/2024",
    "02/29/2024", "29-Feb-2024", "February 29, 2024", "29th feb 2024", " 2024-02-29 ",
    "2024-02-29T23:30:00-05:00", "2024-02-29 00:00:00",
  ]) func theUsualSpellingsOfADateAreRead(text: String) throws {
    #expect(try TimeRange(text, of: "--since").dates == (20_240_229, 20_240_229))
  }

  @Test(
    arguments: [
      ("2024", 20_240_101, 20_241_231), ("2024-02", 20_240_201, 20_240_229),
      ("Dec 2023", 20_231_201, 20_231_231), ("30d", 20_260_130, 20_260_130),
      ("today", 20_260_301, 20_260_301), ("0001-01-01", 10_101, 10_101),
      ("9999-12-31", 99_991_231, 99_991_231), ("1969-12-31", 19_691_231, 19_691_231),
      ("4000000000w", 10_101, 10_101), ("999999999999999999", 99_991_231, 99_991_231),
    ] as [(String, UInt32, UInt32)])
  func aRangeHasItsFirstAndLastDay(text: String, first: UInt32, last: UInt32) throws {
    #expect(try TimeRange(text, of: "--since", now: now).dates == (first, last))
  }

  @Test(arguments: [
    ("2026-02-31", "no day of"), ("20260229", "no day of"), ("31.04.2026", "no day of"),
    ("2026-13-01", "no day of"), ("2026-00", "no day of"), ("0000-01-01", "no day of"),
    ("03/04/05", "which number is the year"), ("3.4.05", "which number is the year"),
    ("3 Apr 05", "which number is the year"), ("03/04/2005", "which number is the month"),
    ("24:00", "no time of the day"), ("1930", "a year or a time"), ("", "is no time"),
    ("2", "is no time"), ("h", "is no time"), ("2026-02-03 4", "is no time"), (":", "is no time"),
    ("2026-02 04:05", "is no time"), ("-2026-02-03", "is no time"), ("٢h", "is no time"),
    ("2026-02-03T04:05 01:00", "is no time"), ("2026-02-03x", "is no time"),
  ]) func anUnclearTimeIsRefusedWithItsCause(text: String, cause: String) {
    let error = #expect(throws: InvalidText.self) { try TimeRange.start(of: text, for: "--since") }
    #expect(error?.description.hasPrefix("--since: '\(text)' ") == true)
    #expect(error?.description.contains(cause) == true, "\(String(describing: error))")
  }
}
