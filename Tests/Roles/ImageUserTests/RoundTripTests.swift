import Base
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

/// A call about many series or files does not wait for one answer of the masters after the other.
@Suite(.calls) struct RoundTripTests {
  enum Job: CaseIterable { case files, pseudonymisedFiles, headersOfSeries, namedFiles }

  @Test(arguments: Job.allCases) func theMastersAreAskedAboutSeveralSeriesAtOnce(job: Job)
    async throws
  {
    let fixture = try UserFixture()
    var objects: [TestObject] = []
    for patient in 0..<3 {
      objects.append(try await fixture.store(slices: 1...2, patient: patient))
    }
    let series = objects.map(\.lineage.series.bytes)
    let files = objects.flatMap(\.fileIDs).map(\.bytes)
    _ = try await fixture.series()
    let master = fixture.master
    @Sendable func calls() -> Int {
      master.calls(MasterCloudMethods.listFiles) + master.calls(MasterCloudMethods.fetchFiles)
    }
    @Sendable func work() async throws -> [[UInt8]] {
      switch job {
      case .files:
        return try await fixture.listing(.init(withFiles: true, ids: series)).files.map(\.fileID)
      case .pseudonymisedFiles:
        let reply = try await fixture.listing(
          .init(ids: series, purpose: .research, withOmissions: true))
        return files.filter((reply.files.map(\.fileID) + reply.omissions.map(\.fileID)).contains)
      case .headersOfSeries: return try await fixture.headers(GetHeadersRequest(fileIDs: series))
      case .namedFiles:
        return try await fixture.listing(.init(ids: files)).series.compactMap(\.central?.fileID)
      }
    }
    let before = calls()
    let gate = TestGate()
    master.stop(MasterCloudMethods.listFiles, at: gate)
    master.stop(MasterCloudMethods.fetchFiles, at: gate)
    async let answer = work()
    await eventually { calls() >= before + 3 }
    gate.open()
    #expect(try await answer == files)
    await fixture.stop()
  }

  @Test func headersOfSingleSlicesListNoWholeObjects() async throws {
    let fixture = try UserFixture()
    var slices: [[[UInt8]]] = []
    for patient in 0..<2 {
      slices.append(try await fixture.store(slices: 1...10, patient: patient).fileIDs.map(\.bytes))
    }
    let before = fixture.master.calls(MasterCloudMethods.listFiles)
    let alternating = zip(slices[0], slices[1]).flatMap { [$0, $1] }
    #expect(try await fixture.headers(GetHeadersRequest(fileIDs: alternating)) == alternating)
    #expect(fixture.master.calls(MasterCloudMethods.listFiles) == before)
    #expect(try await fixture.headers(GetHeadersRequest(fileIDs: slices[0])) == slices[0])
    #expect(fixture.master.calls(MasterCloudMethods.listFiles) == before + 1)
    await fixture.stop()
  }

  @Test func aDownloadFetchesLaterBatchesAheadAndEachFileOnce() async throws {
    let fixture = try await UserFixture.caching()
    let batch = FetchBatch.maximumFiles
    let ids = try await fixture.store(slices: 1...2 * batch + 1, patient: 1).fileIDs
    let gate = TestGate()
    fixture.master.stopBulk(of: ids[batch], at: gate)
    let call = try await fixture.client.open(ImageUserMethods.getFile, fixture.options)
    try await call.sendLast(
      GetFileRequest(fileID: ids[0].bytes, furtherIDs: ids.dropFirst().map(\.bytes)))
    let download = Task {
      var received: [[UInt8]] = []
      while let header = try await call.receiveMessage() {
        _ = try await call.receiveBulk(count: header.fileBytes, maximum: 1 << 20)
        received.append(header.fileID)
      }
      return received
    }
    await eventually {
      fixture.master.requests(MasterCloudMethods.fetchFiles).contains {
        $0.fileIDs == [ids[2 * batch].bytes]
      }
    }
    gate.open()
    #expect(try await download.value == ids.map(\.bytes))
    // The stopped file has a call of its own.
    #expect(fixture.fetches == 4)
    await fixture.stop()
  }
}
