import Base
import DaemonSupport
import Dicom
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import DicomNetwork
@testable import Gateway

/// The mirror's rounds. The tests run its steps themselves.
@Suite(.calls) struct MirrorTests {
  private let today = CalendarDay(number: Int(Runtime.clock.wallMilliseconds() / 86_400_000)).text

  @Test func theMirrorCopiesAllDaysAndThenAsksOnlyForStudies() async throws {
    try await Hospital.run { hospital in
      hospital.archive(study(1, objects: 2) + study(2, date: today) + study(3, date: ""))
      #expect(hospital.mirror.status.state == .copying)
      let status = await hospital.round()
      #expect(status.state == .complete && status.studies == 3 && hospital.state.stored.count == 4)
      #expect(status.years.last == MirrorYear(year: 2020, days: "....c") && status.undated == "c")
      // The recent day would have its turn to be compared object by object on some dates.
      hospital.change { $0.archived["3.2.1"] = nil }
      try await hospital.restart()
      hospital.change { $0.finds = [] }
      #expect(await hospital.round().rounds == 2)
      #expect(Set(hospital.state.finds) == ["STUDY"] && hospital.state.moved.count == 4)
    }
  }

  @Test func aRestartContinuesTheRoundAndTheDiskNamesNoStudy() async throws {
    try await Hospital.run { hospital in
      hospital.archive(study(77_001) + study(77_002, date: "21000101"))
      for _ in 1...2 { _ = await hospital.mirror.comparePast() }
      try await hospital.restart()
      #expect(hospital.mirror.status.waitingStudies == 1)
      #expect(hospital.mirror.status.years.map(\.days) == ["c", "....w"])
      #expect(await hospital.round().state == .complete)
      #expect(hospital.state.moved == ["3.77002.1", "3.77001.1"])
      let file = try hospital.disk.read("/spool-mirrors/50414353", maximumBytes: 1 << 20)
      #expect(!String(decoding: file, as: UTF8.self).contains("77"))
    }
  }

  @Test(arguments: [nil, 0, 1] as [Int?])
  func aStudyThatHasGrownIsFetchedWhateverThePACSCounts(error: Int?) async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.habits.count = { count in error.map { max(1, count - $0) } } }
      hospital.archive(study(1, objects: 2))
      await hospital.round()
      hospital.archive(study(1, objects: 3))
      try await hospital.restart()
      #expect(await hospital.round().state == .complete)
      #expect(hospital.state.moved == ["3.1.1", "3.1.2", "3.1.3"])
    }
  }

  @Test func theMirrorFollowsCorrectionsAndRefillsARestoredArchiveButNotWhatWasRemoved()
    async throws
  {
    try await Hospital.run { hospital in
      hospital.archive((1...3).flatMap { study($0) })
      await hospital.round()
      hospital.archive(study(1, patient: "P7"))
      hospital.change {
        $0.stored["3.2.1"] = nil
        $0.stored["3.3.1"] = nil
        $0.removed = ["3.3.1"]
        $0.moved = []
      }
      try await hospital.restart()
      #expect(await hospital.round().state == .complete)
      #expect(hospital.state.moved.sorted() == ["3.1.1", "3.2.1"])
    }
  }

  @Test func aNewObjectArrivesAlthoughADeletionHasMadeTheCountsEqual() async throws {
    try await Hospital.run { hospital in
      hospital.archive(study(1, objects: 2, date: today))
      _ = await hospital.mirror.compareRecent()
      hospital.change { $0.archived["3.1.1"] = nil }
      _ = await hospital.mirror.compareRecent()
      hospital.archive([study(1, objects: 3, date: today)[2]])
      _ = await hospital.mirror.compareRecent()
      #expect(hospital.state.stored.count == 3)
    }
  }

  @Test func knownCharactersSpareMostQuestionsOfACutDay() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.habits.limit = (6, .cancelled) }
      hospital.archive((1...8).flatMap { study($0, time: "000000") })
      hospital.archive(study(9, time: "000000", patient: "P110"))
      var comparison = Comparison(hospital.mirror.remote)
      try await comparison.learnHabits()
      let day = try #require(PACSStudy.day(of: "20200105"))
      _ = try await comparison.count(day...day)
      let all = hospital.state.finds.count
      comparison.habits.assumesKnownCharacters = true
      #expect(try await comparison.count(day...day) == [day: 9])
      #expect(hospital.state.finds.count - all < all / 2)
    }
  }

  @Test func anUnsentObjectKeepsItsDayIncomplete() async throws {
    try await Hospital.run { hospital in
      hospital.archive(study(1) + study(2, date: "20200106"))
      hospital.change { $0.habits.unreadable = ["3.1.1"] }
      let status = await hospital.round()
      #expect(status.state == .incomplete && status.missingObjects == 1)
      #expect(status.years.map(\.days) == ["....ic"])
    }
  }

  @Test func equalCountsDoNotHealAStudyWithAReplacedObject() async throws {
    try await Hospital.run { hospital in
      hospital.archive(study(1, objects: 2))
      hospital.change {
        $0.stored = ["3.1.1": study(1)[0].bytes, "3.1.9": study(1, objects: 9)[8].bytes]
        $0.habits.unreadable = ["3.1.2"]
      }
      #expect(await hospital.round().state == .incomplete)
      try await hospital.restart()
      #expect(await hospital.round().state == .incomplete)
    }
  }

  @Test func aMirrorWhosePACSIsAwayFailsAndThenIsBehind() async throws {
    try await Hospital.run { hospital in
      await hospital.round()
      hospital.change { $0.rejections = 1 }
      _ = await hospital.mirror.compareRecent()
      #expect(hospital.mirror.status.state == .failing)

      let month = Runtime.clock.wallTime() - .days(30)
      let progress = MirrorProgress(
        isCounted: true, rounds: 1, comparedAtMilliseconds: month.milliseconds)
      try hospital.disk.write(progress.encoded(), to: "/spool-mirrors/50414353")
      try await hospital.restart()
      #expect(hospital.mirror.status.state == .behind)
      #expect(throws: (any Error).self) { try hospital.gateway.mirrors.checkLag() }
      hospital.archive(study(1, date: CalendarDay(number: CalendarDay(today)!.number - 20).text))
      _ = await hospital.mirror.compareRecent()
      #expect(hospital.mirror.status.state == .complete && hospital.state.stored.count == 1)
    }
  }

  @Test func outsideItsHoursTheMirrorDoesNotCallThePACS() async throws {
    try await Hospital.run { hospital in
      let hour = (DailyHours.localTime(Runtime.clock.wallMilliseconds()) / 3600 + 12) % 24
      try await hospital.restart(pacs: "mirror = '\(hour):00 - \(hour):30'")
      _ = await hospital.mirror.compareRecent()
      _ = await hospital.mirror.comparePast()
      #expect(hospital.state.finds.isEmpty && hospital.mirror.status.isPaused)
    }
  }

  @Test func fetchedBytesDelayTheNextObjectByTheRate() async throws {
    try await Hospital.run { hospital in
      try await hospital.restart(pacs: "mirror = 'Always AT 2mib/s'")
      #expect(hospital.mirror.remote.pause == nil)
      hospital.mirror.remote.count(receivedBytes: 7200 << 20)
      let pause = try #require(hospital.mirror.remote.pause)
      #expect((Duration.seconds(1800) ... .seconds(3600)).contains(pause))
    }
  }

  @Test func theSeriesOfOneMoveShareAStream() {
    var backlog = Backlog(spoolBytes: 1 << 30)
    for (number, series) in zip(1..., ["a", "b", "other", "a"]) {
      let entry = SpoolEntry(
        number: UInt64(number), kind: .object, title: "PACS", instance: "\(number)", series: series)
      backlog.add(entry)
      backlog.expectMore(like: entry, at: .now)
    }
    #expect(backlog.next().isEmpty)
    backlog.endSeries(["a", "b"])
    #expect(backlog.next().map(\.number) == [1, 2, 4] && backlog.next().isEmpty)
  }

  @Test func theExpectedEndCountsOnlyTheAllowedHours() throws {
    let now = Runtime.clock.wallMilliseconds()
    #expect(DailyHours("always")?.span(for: 100_000, at: now) == 100_000)
    let span = try #require(DailyHours("20:00-06:00")).span(for: 3 * 36_000, at: now)
    #expect((2 * 86_400 + 36_000...3 * 86_400).contains(span))
  }

  @Test(arguments: [("send priors", "off"), ("always at 2 MiB/s, Send Priors", "always")])
  func aPACSCanGetPriorsWithOrWithoutAMirror(value: String, hours: String) throws {
    let text = "[[pacs]]\nmirror = '\(value)'"
    let settings = try MirrorSettings(
      ConfigurationFile(path: "pacs.toml", text: text).tables("pacs")[0])
    #expect(settings.sendsPriors && settings.text == hours)
  }

  @Test(arguments: [
    "'yes'", "true", "'20-6'", "'8:00-8:00'", "'off at 5'", "'always at 0 MiB/s'",
    "'always at 5 Mb/s'", "'always, priors'", "'always,'",
  ])
  func wrongHoursAndRatesAreRefused(value: String) {
    let text =
      "[[pacs]]\ntitle = 'A'\nfrom = ['::/0']\naddress = 'a.example:104'\nmirror = \(value)"
    #expect(throws: ConfigurationError.self) {
      try PACSPeer(ConfigurationFile(path: "pacs.toml", text: text).tables("pacs")[0])
    }
  }
}

extension Hospital {
  fileprivate var mirror: PACSMirror { gateway.mirrors.all[0] }

  /// Compares the recent days, and finishes a round over the past.
  @discardableResult
  func round() async -> MirrorStatus {
    _ = await mirror.compareRecent()
    while case .busy = await mirror.comparePast() {}
    return mirror.status
  }
}
