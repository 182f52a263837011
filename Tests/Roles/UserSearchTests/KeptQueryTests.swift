import Base
import ImageTestSupport
import Keys
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore

@Suite(.calls) struct KeptQueryTests {

  private func contents(_ folder: TemporaryDirectory, _ name: String) throws -> [[UInt8]] {
    try Runtime.disk.names(in: folder.path(name)).map {
      try Runtime.disk.readSecret(folder.path("\(name)/\($0)"), maximumBytes: 1 << 24)
    }
  }

  @Test func aKeptQueryIsSealedOutlastsARestartAndEndsWithAnErasureOfItsSite() async throws {
    let (first, ids) = try await UserFixture.storing(2)
    let file = TestImages.png(1)
    let call = try await first.client.open(ImageUserMethods.keepQuery, first.options)
    try await call.send(KeepQueryHeader(fileBytes: UInt64(file.count)))
    try await call.send(bulk: file)
    try await call.finishSending()
    let kept = try await call.receiveOnly().queryID
    #expect(try contents(first.folder, "queries").map { $0.contains(file.suffix(64)) } == [false])
    let second = try UserFixture(network: first.network, node: "mu-2", folder: first.folder)
    _ = try await second.user.host.purge(through: 0)
    _ = try await second.user.host.purge(erasuresOf: ["north"])
    #expect(
      try await second.search([]) { $0.stored = .queryID(kept) }.results.first?.fileID
        == ids[1].bytes)
    _ = try await second.user.host.purge(erasuresOf: ["north", "main"])
    #expect(await refusalOf { _ = try await second.frame(.queryID(kept)) }?.reason == .noSuchQuery)
    #expect(try contents(first.folder, "queries").isEmpty)
    await first.network.stop([first.server, second.server])
  }

  @Test func queriesExpireAndNobodyPushesOutThoseOfOthers() async throws {
    let network = try TestNetwork()
    let folder = try TemporaryDirectory()
    let clock = ManualClock()
    let queries = try KeptQueries(
      SealedFolder(folder.path("q"), keys: network.keySource(TestImages.keys())),
      quotaBytes: 3 << 17, clock: clock)
    var ids: [QueryID] = []
    for (number, name) in ["anna", "bob", "bob", "bob", "bob"].enumerated() {
      ids.append(try await queries.keep([UInt8(number)], for: network.identity(.reader, name)))
      clock.advance(seconds: 1)
    }
    var files: [[UInt8]?] = []
    for id in ids { files.append(try? await queries.file(id)) }
    #expect(files == [[0], nil, nil, [3], [4]])
    clock.advance(seconds: KeptQueries.lifetime.wholeMilliseconds / 1000)
    try await queries.removeExpired()
    #expect(try contents(folder, "q").isEmpty)
    await network.stop([])
  }

}
