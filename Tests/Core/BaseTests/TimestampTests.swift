import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct TimestampTests {
  private let time = Timestamp(milliseconds: 5000)
  private let second = Duration.seconds(1)

  @Test func aDurationMovesATimeByWholeMilliseconds() {
    let later = time + second
    let earlier = time - Duration.microseconds(1999)
    #expect(later.milliseconds == 6000)
    #expect(earlier.milliseconds == 4999)
    #expect(later.duration(since: time) == second)
    #expect(earlier < time)
  }

  @Test func aDistanceIsTheSameInBothDirections() {
    let later = time + Duration.days(2)
    #expect(later.milliseconds == 172_805_000)
    #expect(time.distance(to: later) == Duration.hours(48))
    #expect(later.distance(to: time) == Duration.hours(48))
  }

  @Test func arithmeticStopsAtBothEnds() {
    let longest = Timestamp.latest.duration(since: .earliest)
    #expect(time + longest == Timestamp.latest)
    #expect(time - longest == Timestamp.earliest)
    #expect(time + Duration.seconds(-6) == Timestamp.earliest)
    #expect(time.duration(since: .latest) == Duration.zero)
  }

  @Test func zeroInAFieldMeansNever() {
    #expect(Timestamp(nonzero: 0) == nil)
    #expect(Timestamp(nonzero: 5000) == time)
  }

  /// The names and contents of some files have this text.
  @Test func theTextOfATimeIsItsNumber() {
    #expect("\(time)" == "5000")
  }

  @Test func theTimeComesFromTheGivenClock() {
    #expect(ManualClock(wallMilliseconds: 5000).wallTime() == time)
  }
}
