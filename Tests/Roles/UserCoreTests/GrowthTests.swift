import Base
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import UserCore

@Suite(.computes) struct GrowthTests {
  /// Noon of 1 March 2026.
  private let now = Timestamp(milliseconds: 1_772_366_400_000)

  @Test(arguments: [0, 30]) func twelveMonthsAreCounted(day: Int) {
    var tally = Growth.Tally(at: now + Duration.days(day))
    for age in -40..<400 { tally.add(1, bytes: 2, of: "ct ", at: now - Duration.days(age)) }
    let months = tally.reply.months
    #expect(months.count == 12)
    #expect(months.first == MonthGrowth(month: "2025-04", modality: "CT", files: 30, bytes: 60))
  }

  @Test func rareModalitiesAreJoined() {
    var tally = Growth.Tally(at: now)
    for size in 1...9 { tally.add(1, bytes: UInt64(size), of: "M\(size)", at: now) }
    tally.add(1, bytes: 100, of: "", at: now)
    #expect(tally.reply.months.map(\.bytes) == [3, 4, 5, 6, 7, 8, 9, 103])
  }
}
