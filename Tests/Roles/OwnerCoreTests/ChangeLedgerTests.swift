import Base
import Messages
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

/// The rule that tells routine from theft, over simulated years.
@Suite(.computes) struct ChangeLedgerTests {
  /// A sender with weekends, holidays and outages. Its first day is a Monday.
  private struct Hospital {
    let messagesPerDay: Double
    var random: SplitMix64
    var account = ChangeAccount()
    var day: UInt64 = 0
    var backlog = 0.0

    /// Runs a day, at whose end a thief adds changes. Returns whether an alarm was raised.
    mutating func runDay(stolen: ChangeTally = ChangeTally()) -> Bool {
      defer { day += 1 }
      let isQuiet = day % 7 >= 5 || day % 365 >= 352
      backlog += messagesPerDay * (isQuiet ? 0.25 : random.uniform(0.9...1.2))
      var reached: [CountedChange] = []
      let isOutage = [2, 3].contains(day % 98)
      while !isOutage, backlog > 0 {
        let batch = min(backlog, 500)
        backlog -= batch
        let tally = ChangeTally(
          routine: draw(0.93 * batch), reports: draw(0.02 * batch), merges: draw(0.01 * batch),
          renames: draw(0.04 * batch))
        reached += account.add(tally, on: 20_000 + day)
      }
      if stolen != ChangeTally() { reached += account.add(stolen, on: 20_000 + day) }
      return !reached.isEmpty
    }

    mutating func alarms(inDays days: Int) -> Int { (0..<days).count { _ in runDay() } }

    private mutating func draw(_ mean: Double) -> UInt64 {
      UInt64(max(0, (mean + mean.squareRoot() * random.normal()).rounded()))
    }
  }

  private func hospital(_ messagesPerDay: Double, seed: UInt64, afterDays days: Int) -> Hospital {
    var hospital = Hospital(messagesPerDay: messagesPerDay, random: SplitMix64(seed: seed))
    let alarms = hospital.alarms(inDays: days)
    #expect(alarms == 0, "seed \(seed)")
    return hospital
  }

  private func theft(_ kind: CountedChange, _ count: UInt64, padding: UInt64 = 0) -> ChangeTally {
    ChangeTally(
      routine: padding, reports: kind == .reports ? count : 0, merges: kind == .merges ? count : 0,
      renames: kind == .renames ? count : 0)
  }

  /// Returns the changes of a growing theft on the day of its first alarm.
  private func caught(
    _ kind: CountedChange, at start: Hospital, growth: Double, paddedBy padding: UInt64
  ) -> UInt64 {
    var hospital = start
    var count = 1.0
    while count < 1e6 {
      let stolen = theft(kind, UInt64(count), padding: padding * UInt64(count))
      if hospital.runDay(stolen: stolen) { break }
      count *= growth
    }
    return UInt64(count)
  }

  @Test(arguments: [40.0, 600, 5000, 8000]) func yearsOfRoutineRaiseNoAlarm(messages: Double) {
    for seed in UInt64(1)...5 { _ = hospital(messages, seed: seed, afterDays: 3 * 365) }
  }

  @Test(arguments: CountedChange.allCases)
  func aSuddenThiefInAClinicIsCaughtDespitePadding(kind: CountedChange) {
    for seed in UInt64(1)...20 {
      var clinic = hospital(40, seed: seed, afterDays: 40 + Int(seed))
      let isCaught = clinic.runDay(stolen: theft(kind, 60, padding: 1_000_000))
      #expect(isCaught, "seed \(seed)")
    }
  }

  @Test(arguments: CountedChange.allCases, [1.02, 1.05, 1.1])
  func aSlowThiefCannotTrainTheUsualLevel(kind: CountedChange, growth: Double) {
    for seed in UInt64(1)...5 {
      let new = hospital(40, seed: seed, afterDays: 0)
      #expect(caught(kind, at: new, growth: growth, paddedBy: 0) < 100, "seed \(seed)")
      let clinic = hospital(40, seed: seed, afterDays: 90)
      #expect(caught(kind, at: clinic, growth: growth, paddedBy: 100) < 60, "seed \(seed)")
      let large = hospital(5000, seed: seed, afterDays: 90)
      #expect(caught(kind, at: large, growth: growth, paddedBy: 0) < 1000, "seed \(seed)")
      #expect(caught(kind, at: large, growth: growth, paddedBy: 100) < 2600, "seed \(seed)")
    }
  }

  @Test func aCallerWithoutHistoryHasFixedBounds() {
    var account = ChangeAccount()
    #expect(CountedChange.allCases.map(account.bound(of:)) == [25, 100, 300])
    _ = account.add(ChangeTally(routine: 1_000_000), on: 1)
    #expect(CountedChange.allCases.map(account.bound(of:)) == [1025, 325, 1025])
  }

  @Test(arguments: [1, 60]) func aDayMayBeginWithItsCorrections(days: Int) {
    var account = hospital(5000, seed: 1, afterDays: days).account
    let morning = ChangeTally(reports: 150, merges: 110)
    let first = account.add(morning, on: 20_060)
    let theft = account.add(ChangeTally(routine: 5000, reports: 2000), on: 20_060)
    let next = account.add(morning, on: 20_061)
    #expect([first, theft, next] == [[], [.reports], []])
  }

  @Test func anImportMayCorrectItsOwnReportsButNoOlderOnes() {
    var account = hospital(40, seed: 1, afterDays: 60).account
    let own = account.add(
      ChangeTally(routine: 500_000, reports: 10_000, ownReports: 10_000), on: 20_060)
    #expect(own.isEmpty && account.total == 0)
    let older = account.add(ChangeTally(reports: 60), on: 20_060)
    #expect(older == [.reports])
  }

  @Test func aClinicThatBecomesAHospitalGetsOneAlarm() {
    let clinic = hospital(40, seed: 1, afterDays: 63)
    var grown = Hospital(
      messagesPerDay: 5000, random: clinic.random, account: clinic.account, day: clinic.day)
    let alarms = grown.alarms(inDays: 365)
    #expect(alarms == 1)
  }

  @Test func inventedSendersShareOneBoundAndDoNotGrowTheRow() {
    var ledger = ChangeLedger()
    var reached: [String] = []
    for number in 1...100 {
      let accounts = ledger.add(ChangeTally(merges: 1), of: "s\(number)", on: 1)
      reached += accounts.filter { !$0.reached.isEmpty }.map(\.account.sender)
    }
    #expect(reached == [ChangeLedger.allSenders])
    let busy = ChangeTally(routine: 1 << 20, reports: 1000, merges: 300, renames: 1000)
    for day in UInt64(2)...56 {
      for number in 1...31 {
        _ = ledger.add(busy, of: String(repeating: "s", count: 60) + "\(number)", on: day)
      }
    }
    #expect(ledger.encodedByteCount < RowLimits.sealedBytes / 2)
  }
}
