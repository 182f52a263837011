import Base
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@testable import UserCore

/// The index follows the masters and reports what is missing.
@Suite(.calls) struct IndexKeeperTests {
  private static func found(_ results: [QueryResult]) -> Set<FileID> {
    Set(results.compactMap { FileID($0.fileID) })
  }

  @Test func findsPicturesStoredBeforeTheQuery() async throws {
    let fixture = try UserFixture()
    for index in 0..<4 {
      let id = try await fixture.store(TestImages.png(index))
      let (summary, results) = try await fixture.search(TestImages.png(index))
      #expect(results.first?.fileID == id.bytes)
      #expect(results.count == index + 1)
      #expect(
        (summary.rankedFiles, summary.storedFiles) == (UInt64(index) + 1, UInt64(index) + 1))
    }
    // Only the first request is for a complete listing.
    #expect(
      fixture.changeRequests.map { $0.position?.index ?? 0 > 0 } == [false, true, true, true])
    await fixture.stop()
  }

  @Test func objectsWithoutAPictureAreNotMissingFromTheIndex() async throws {
    let (fixture, _) = try await UserFixture.storing(1)
    try await fixture.store(Array(TestImages.dicom().prefix(2000)))
    let summary = try await fixture.search(TestImages.png()).summary
    #expect(summary.rankedFiles == 1 && summary.storedFiles == 1)
    await fixture.stop()
  }

  @Test func doesNotFindDeletedPictures() async throws {
    let (fixture, ids) = try await UserFixture.storing(3)
    #expect(try await fixture.search(TestImages.png(1)).results.count == 3)
    try await fixture.remove(ids[1])
    let (summary, results) = try await fixture.search(TestImages.png(1))
    #expect(Self.found(results) == [ids[0], ids[2]])
    #expect(summary.rankedFiles == 2 && summary.storedFiles == 2)
    await fixture.stop()
  }

  @Test func nextCandidateReplacesADeletedPicture() async throws {
    let (fixture, ids) = try await UserFixture.storing(5)
    let plan = try await fixture.search(TestImages.png(2)).results.compactMap {
      FileID($0.fileID)
    }
    #expect(plan.first == ids[2])
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.fetchFiles, at: gate)
    let call = try await fixture.open(TestImages.png(2), count: 3)
    await gate.reached()
    for id in [plan[0], plan[2]] { try await fixture.remove(id) }
    gate.open()
    var answers: [UserFixture.Answer] = []
    while let answer = try await fixture.next(call) { answers.append(answer) }
    #expect(answers.map(\.result.fileID) == [plan[1], plan[3], plan[4]].map(\.bytes))
    #expect(answers.map(\.result.rank) == [1, 2, 3])
    #expect(answers.allSatisfy { !$0.file.isEmpty })
    await fixture.stop()
  }

  @Test func repeatedAndReorderedChangesHaveNoEffect() async throws {
    let (fixture, ids) = try await UserFixture.storing(5)
    fixture.master.sendChanges(inMessagesOf: 2)
    fixture.master.alterChanges { messages in
      messages.flatMap { message in
        var other = message
        other.changes = message.changes.reversed() + message.changes
        return [message, other]
      }
    }
    let (summary, results) = try await fixture.search(TestImages.png(0))
    #expect(results.count == 5 && Self.found(results) == Set(ids))
    #expect(summary.rankedFiles == 5)
    await fixture.stop()
  }

  @Test func omittedChangesAreFetchedAgain() async throws {
    let (fixture, ids) = try await UserFixture.storing(4)
    fixture.master.alterChanges { messages in
      messages.map { message in
        var message = message
        message.changes.removeAll { $0.record?.files.first?.fileID == ids[1].bytes }
        return message
      }
    }
    let (summary, results) = try await fixture.search(TestImages.png(0))
    #expect(results.count == 3)
    #expect((summary.rankedFiles, summary.storedFiles) == (3, 4))
    // The number of files reveals the omission.
    fixture.master.alterChanges { $0 }
    #expect(try await fixture.search(TestImages.png(0)).results.count == 4)
    await fixture.stop()
  }

  @Test func anotherHistoryReplacesTheIndex() async throws {
    let (fixture, ids) = try await UserFixture.storing(4)
    #expect(try await fixture.search(TestImages.png(0)).results.count == 4)
    try await fixture.remove(ids[3])
    fixture.master.beginAnotherHistory()
    fixture.master.sendChanges(inMessagesOf: 1)
    #expect(Self.found(try await fixture.search(TestImages.png(0)).results) == Set(ids[..<3]))
    #expect(Self.found(try await fixture.search(TestImages.png(0)).results) == Set(ids[..<3]))
    await fixture.stop()
  }

  /// Searches use the old index until the new one is complete.
  @Test func newListingsDoNotInterruptSearches() async throws {
    let (fixture, _) = try await UserFixture.storing(4)
    #expect(try await fixture.search(TestImages.png(0)).results.count == 4)
    fixture.master.beginAnotherHistory()
    fixture.master.sendChanges(inMessagesOf: 1)
    fixture.master.alterChanges { Array($0.prefix(1)) }
    #expect(try await fixture.search(TestImages.png(0)).results.count == 4)
    #expect(fixture.searches.isEmpty)
    fixture.master.alterChanges { $0 }
    let (summary, results) = try await fixture.search(TestImages.png(0))
    #expect(results.count == 4 && summary.rankedFiles == 4)
    await fixture.stop()
  }

  @Test func filesWithoutDescriptorsDoNotCauseANewListing() async throws {
    let (fixture, ids) = try await UserFixture.storing(3)
    fixture.master.alter(ids[0]) { $0.pictures = [] }
    for _ in 0..<3 {
      #expect(try await fixture.search(TestImages.png(1)).results.count == 2)
    }
    #expect(fixture.changeRequests.count { $0.position?.index ?? 0 == 0 } == 1)
    await fixture.stop()
  }

  @Test func unreadableDescriptorsAreCounted() async throws {
    let (fixture, ids) = try await UserFixture.storing(5)
    let other = try await fixture.site.view(of: ids[4]).record.pictures[0].sealedDescriptor
    fixture.master.alter(ids[0]) { $0.pictures[0].sealedDescriptor[60] ^= 1 }
    fixture.master.alter(ids[1]) { $0.pictures[0].sealedDescriptor[0] = 2 }
    // Sealed for another file.
    fixture.master.alter(ids[2]) { $0.pictures[0].sealedDescriptor = other }
    let (summary, results) = try await fixture.search(TestImages.png(0))
    #expect(summary.unreadablePictures == 3)
    #expect(Self.found(results) == [ids[3], ids[4]])
    try await fixture.remove(ids[0])
    #expect(try await fixture.search(TestImages.png(0)).summary.unreadablePictures == 2)
    await fixture.stop()
  }

  @Test func searchesUseCodesDuringTheInitialFill() async throws {
    let (fixture, ids) = try await UserFixture.storing(5)
    fixture.master.sendChanges(inMessagesOf: 2)
    fixture.master.alterChanges { Array($0.prefix(1)) }
    // A file of another code space, which the masters cannot find by code.
    try await fixture.store(TestImages.png(5), model: TestImages.model(seed: 8, codeSpace: "new"))
    let (summary, results) = try await fixture.search(TestImages.png(3))
    #expect(fixture.searches.count == 1)
    #expect(results.first?.fileID == ids[3].bytes && results.first?.likeness == .samePicture)
    #expect(Self.found(results) == Set(ids))
    #expect((summary.rankedFiles, summary.storedFiles) == (5, 6))
    #expect(!summary.byCode)
    // The listing continues where it ended.
    fixture.master.alterChanges { $0 }
    _ = try await fixture.search(TestImages.png(3))
    #expect(fixture.changeRequests.last?.position?.listedThrough.count == 16)
    #expect(fixture.searches.count == 1)
    await fixture.stop()
  }

  @Test func aTimeoutIsLoggedOnlyIfTheListingMakesNoProgress() async throws {
    let fixture = try UserFixture()
    let log = fixture.network.log
    let slowLeader: IndexKeeper.Source = { _, _, take in
      try await take(ObjectChanges(position: ChangePosition(index: 1, listedThrough: [1])))
      throw RPCError(.deadlineExceeded, "too slow")
    }
    let keeper = IndexKeeper(
      models: fixture.core.resources.models, lists: .builtIn, keys: fixture.core.originals.keys,
      site: "main",
      path: nil, database: nil, sources: [slowLeader], alarms: RecordAlarms(audit: nil),
      opener: nil, link: fixture.core.resources.link, logger: log.logger)
    let first = await keeper.caughtUp(timeout: .seconds(300))
    #expect(first.problem.contains("catching up") && !log.contains("cannot follow"))
    let second = await keeper.caughtUp(timeout: .seconds(300))
    #expect(second.problem.contains("too slow") && log.contains("cannot follow"))
    await fixture.stop()
  }

  @Test func aSearchFailsIfTheInitialFillLeavesNothingToRank() async throws {
    let fixture = try UserFixture()
    fixture.master.sendChanges(inMessagesOf: 2)
    fixture.master.alterChanges { Array($0.prefix(1)) }
    // The masters cannot find the files of another code space.
    let model = try TestImages.model(seed: 8, codeSpace: "new")
    for index in 0..<6 { try await fixture.store(TestImages.png(index), model: model) }
    let refusal = await refusalOf { _ = try await fixture.search(TestImages.png(3)) }
    #expect(refusal?.reason == .catalogueBehind)
    await fixture.stop()
  }

  @Test func unreachableMastersAreReportedWithTheResults() async throws {
    let (fixture, _) = try await UserFixture.storing(3)
    #expect(try await fixture.search(TestImages.png(0)).summary.problem == "")
    fixture.master.fail(
      MasterCloudMethods.streamChanges,
      with: Array(repeating: RPCError(.unavailable, "asleep"), count: 10))
    let (summary, results) = try await fixture.search(TestImages.png(0))
    #expect(results.count == 3)
    #expect(summary.problem.contains("asleep"))
    fixture.master.fail(MasterCloudMethods.streamChanges, with: [])
    try await eventually { try await fixture.search(TestImages.png(0)).summary.problem == "" }
    await fixture.stop()
  }

  @Test func eachPatientIsOneResult() async throws {
    let fixture = try UserFixture()
    for index in 0..<4 { try await fixture.store(TestImages.png(index), patient: "A") }
    let other = try await fixture.store(TestImages.png(4), patient: "B")
    let results = try await fixture.search(TestImages.png(2)).results
    #expect(results.count == 2)
    #expect(results[0].likeness == .samePicture && results[1].fileID == other.bytes)
    let all = try await fixture.search(TestImages.png(2)) { $0.everySeries = true }.results
    #expect(Set(all.map(\.fileID)).count == 5)
    await fixture.stop()
  }

  /// If a later result could hold memory while the first one waits for it, both would wait forever.
  @Test func manyQueriesWithLittleMemoryAllFinish() async throws {
    let fixture = try UserFixture {
      $0.wholeFileBytes = 16 << 10
      $0.leastMemoryBytes = 1
    }
    for index in 0..<6 { try await fixture.store(TestImages.png(index)) }
    try await withThrowingTaskGroup(of: [UserFixture.Answer].self) { group in
      for index in 0..<200 {
        group.addTask { try await fixture.query(TestImages.png(index % 6), count: 5) }
      }
      for try await answers in group {
        #expect(answers.count == 5 && answers.allSatisfy { !$0.file.isEmpty })
      }
    }
    await fixture.stop()
  }
}
