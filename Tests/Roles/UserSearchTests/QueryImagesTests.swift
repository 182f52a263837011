import Base
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@Suite(.calls) struct QueryImagesTests {
  private func originals(_ count: Int) -> Set<[UInt8]> {
    Set((0..<count).map { TestImages.png($0) })
  }

  @Test func resultsComeInOrderWithTheirOriginals() async throws {
    let (fixture, _) = try await UserFixture.storing(8)
    let answers = try await fixture.query(TestImages.png(3), count: 6)
    #expect(answers.map(\.result.rank) == [1, 2, 3, 4, 5, 6])
    let similarities = answers.map(\.result.similarity)
    #expect(similarities == similarities.sorted(by: >))
    #expect(answers[0].file == TestImages.png(3))
    #expect(answers[0].result.likeness == .samePicture && similarities[0] == 100)
    for answer in answers {
      #expect(answer.result.fileStatus == 0)
      #expect(answer.result.problem == "")
      #expect(answer.result.metadata?.fileDigest == sha256(answer.file))
    }
    #expect(Set(answers.map(\.file)).isSubset(of: originals(8)))
    #expect(Set(answers.map(\.result.fileID)).count == 6)
    await fixture.stop()
  }

  @Test func searchesWithoutFilesSendNoBytes() async throws {
    let (fixture, _) = try await UserFixture.storing(4)
    let answers = try await fixture.query(TestImages.jpeg, withFiles: false)
    #expect(answers.count == 4)
    #expect(answers.allSatisfy { $0.file.isEmpty && $0.result.fileBytes == 0 })
    #expect(answers.allSatisfy { $0.result.metadata?.fileName.hasSuffix(".png") == true })
    await fixture.stop()
  }

  @Test func anEmptyStoreHasNoResults() async throws {
    let fixture = try UserFixture()
    #expect(try await fixture.query(TestImages.png()).isEmpty)
    await fixture.stop()
  }

  @Test func searchesByCodeUseEveryKeyVersion() async throws {
    let keys = TestImages.keys(indexVersions: 2)
    let fixture = try UserFixture(keys: keys)
    let old = try await fixture.store(TestImages.png(0))
    try await fixture.network.publish(keys)
    let new = try await fixture.store(TestImages.png(1))
    let (summary, results) = try await fixture.search(TestImages.png(1)) { $0.byCode = true }
    #expect(summary.byCode)
    #expect(Set(results.map(\.fileID)) == [old.bytes, new.bytes])
    #expect(results.first { $0.fileID == new.bytes }?.distance == 0)
    #expect(results.map(\.distance) == results.map(\.distance).sorted())
    #expect(results.allSatisfy { $0.likeness == .unspecified })
    #expect(fixture.searches.map { $0.codes.map(\.indexKeyVersion) } == [[1, 2]])
    await fixture.stop()
  }

  @Test func aSearchByCodeDescribesItsResultsAlikeWithAndWithoutTheirFiles() async throws {
    let (fixture, _) = try await UserFixture.storing(3)
    func results(withPreviews: Bool) async throws -> [QueryResult] {
      try await fixture.search(TestImages.png(0)) {
        $0.byCode = true
        $0.withPreviews = withPreviews
      }.results
    }
    let plain = try await results(withPreviews: false)
    fixture.master.failContent(
      of: try #require(FileID(plain[0].fileID)), with: RPCError(.notEnoughShadows, "too few"))
    let fetched = try await results(withPreviews: true)
    #expect(fixture.searches.map(\.idsOnlyFromFiles) == [2, 1])
    #expect(fetched.map(\.problem.isEmpty) == [false, true, true])
    for id in [\QueryResult.fileID, \.seriesID, \.studyID, \.patientID] {
      #expect(fetched.map { $0[keyPath: id] } == plain.map { $0[keyPath: id] })
    }
    #expect(fetched.map(\.metadata) == plain.map(\.metadata))
    await fixture.stop()
  }

  /// The caller already has the first result while the master works on the second.
  @Test func slowResultsDelayOnlyLaterOnes() async throws {
    let (fixture, _) = try await UserFixture.storing(4)
    let plan = try await fixture.query(TestImages.png(0), withFiles: false)
    let gate = TestGate()
    fixture.master.stopBulk(of: try #require(FileID(plan[1].result.fileID)), at: gate)
    let call = try await fixture.open(TestImages.png(0))
    let first = try #require(try await fixture.next(call))
    #expect(first.result.fileID == plan[0].result.fileID)
    #expect(sha256(first.file) == first.result.metadata?.fileDigest)
    await gate.reached()
    gate.open()
    var rest: [UserFixture.Answer] = []
    while let answer = try await fixture.next(call) { rest.append(answer) }
    #expect(rest.map(\.result.fileID) == plan.dropFirst().map(\.result.fileID))
    #expect(rest.allSatisfy { !$0.file.isEmpty })
    await fixture.stop()
  }

  @Test func failedResultsAreListedAndOthersFollow() async throws {
    let (fixture, _) = try await UserFixture.storing(6)
    let plan = try await fixture.query(TestImages.png(0), withFiles: false)
    let ids = try plan.map { try #require(FileID($0.result.fileID)) }
    fixture.master.failContent(of: ids[0], with: RPCError(.notEnoughShadows, "only 2 of 3 slaves"))
    fixture.master.spoilContent(of: ids[2])
    fixture.master.alter(ids[3]) { $0.sealedSummary[30] ^= 1 }
    let answers = try await fixture.query(TestImages.png(0))
    #expect(answers.map(\.result.fileID) == ids.map(\.bytes))
    #expect(answers.map(\.result.rank) == [1, 2, 3, 4, 5, 6])
    let statuses = answers.map(\.result.fileStatus)
    #expect(
      statuses == [
        StatusCode.unavailable.rawValue, 0, StatusCode.dataLoss.rawValue,
        StatusCode.dataLoss.rawValue, 0, 0,
      ])
    #expect(answers[0].result.problem == "only 2 of 3 slaves (NotEnoughShadows)")
    #expect(answers[0].result.metadata != nil)
    #expect(answers[2].result.problem.contains("SealBroken"))
    #expect(answers[2].result.metadata != nil)
    #expect(answers[3].result.metadata == plan[3].result.metadata)
    for (answer, status) in zip(answers, statuses) { #expect(answer.file.isEmpty == (status != 0)) }
    await fixture.stop()
  }

  /// An original takes time and memory, so only the results are fetched, and with one call.
  @Test func fetchesNoMoreFilesThanRequested() async throws {
    let (fixture, _) = try await UserFixture.storing(6)
    let found = try await fixture.query(TestImages.png(0), count: 2)
    let requested = fixture.master.requests(MasterCloudMethods.fetchFiles).map(\.fileIDs)
    #expect(found.count == 2 && requested == [found.map(\.result.fileID)])
    await fixture.stop()
  }

  @Test func largeResultsAreSentInParts() async throws {
    let fixture = try UserFixture { $0.wholeFileBytes = 8000 }
    try await fixture.store(TestImages.png(0))
    try await fixture.store(TestImages.dicom(side: 128))
    try await fixture.store(TestImages.png(1))
    #expect(TestImages.png(0).count < 8000)
    let answers = try await fixture.query(TestImages.png(0))
    #expect(answers.count == 3)
    #expect(answers.allSatisfy { $0.result.fileStatus == 0 })
    #expect(answers.contains { $0.file == TestImages.dicom(side: 128) })
    await fixture.stop()
  }

  @Test func requestsAreChecked() async throws {
    let (fixture, _) = try await UserFixture.storing(1)
    for count: UInt32 in [0, 1001] {
      let error = await refusalOf { _ = try await fixture.query(TestImages.png(), count: count) }
      #expect(error?.code == .invalidArgument)
    }
    let text = await refusalOf { _ = try await fixture.query(Array("no picture".utf8)) }
    #expect((text?.code, text?.reason) == (.invalidArgument, .noPicture))
    let large = await refusalOf {
      _ = try await fixture.query(Array(repeating: 0, count: (4 << 20) + 1))
    }
    #expect((large?.code, large?.reason) == (.resourceExhausted, .fileTooLarge))
    let both = await refusalOf {
      _ = try await fixture.search(TestImages.png()) {
        $0.byCode = true
        $0.region = PictureRegion()
      }
    }
    #expect(both?.code == .invalidArgument)
    #expect(fixture.searches.isEmpty && fixture.changeRequests.isEmpty)
    await fixture.stop()
  }

  @Test func deadlineEndsAllCalls() async throws {
    let (fixture, _) = try await UserFixture.storing(4)
    fixture.master.stop(MasterCloudMethods.searchCodes, at: TestGate())
    let error = await refusalOf {
      let call = try await fixture.open(TestImages.png(0), timeout: .seconds(2)) {
        $0.byCode = true
      }
      _ = try await fixture.next(call)
    }
    #expect(error?.code == .deadlineExceeded)
    await fixture.stop()
  }

  @Test func cancellingTheCallStopsTheSearch() async throws {
    let (fixture, _) = try await UserFixture.storing(4)
    let plan = try await fixture.query(TestImages.png(0), withFiles: false)
    let gate = TestGate()
    fixture.master.stopBulk(of: try #require(FileID(plan[1].result.fileID)), at: gate)
    let call = try await fixture.open(TestImages.png(0))
    _ = try await fixture.next(call)
    await gate.reached()
    call.cancel()
    await fixture.stop()
  }
}
