import Base
import ImageTestSupport
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import ImageUser

@Suite(.calls) struct ShelfTests {
  private let id = [UInt8](repeating: 1, count: 16)

  private func contents(_ folder: TemporaryDirectory, _ name: String) throws -> [[UInt8]] {
    try Runtime.disk.names(in: folder.path(name)).map {
      try Runtime.disk.readSecret(folder.path("\(name)/\($0)"), maximumBytes: 1 << 24)
    }
  }

  @Test func aKeptQueryIsSealedOutlastsARestartAndEndsWithAnErasure() async throws {
    let (first, ids) = try await UserFixture.storing(2)
    let (file, call) = (
      TestImages.png(1), try await first.client.open(ImageUserMethods.keepQuery, first.options)
    )
    try await call.send(KeepQueryHeader(fileBytes: UInt64(file.count)))
    try await call.send(bulk: file)
    try await call.finishSending()
    let kept = try await call.receiveOnly().queryID
    #expect(try contents(first.folder, "queries").map { $0.contains(file.suffix(64)) } == [false])
    let second = try UserFixture(network: first.network, node: "mu-2", folder: first.folder)
    _ = try await second.user.purge(through: 0)
    #expect(
      try await second.search([]) { $0.stored = .queryID(kept) }.results.first?.fileID
        == ids[1].bytes)
    _ = try await second.user.purge(through: 9)
    #expect(await refusalOf { _ = try await second.frame(.queryID(kept)) }?.reason == .noSuchQuery)
    #expect(try contents(first.folder, "queries").isEmpty)
    await first.network.stop([first.server, second.server])
  }

  @Test func queriesExpireAndNobodyPushesOutThoseOfOthers() async throws {
    let (network, folder, clock) = (try TestNetwork(), try TemporaryDirectory(), ManualClock())
    let queries = try KeptQueries(
      SealedFolder(folder.path("q"), keys: network.keySource(TestImages.keys())),
      quotaBytes: 3 << 17, clock: clock)
    var ids: [[UInt8]] = []
    for (number, name) in ["anna", "bob", "bob", "bob", "bob"].enumerated() {
      ids.append(try await queries.keep([UInt8(number)], for: network.identity(.reader, name)))
      clock.advance(seconds: 1)
    }
    var files: [[UInt8]?] = []
    for id in ids { files.append(try? await queries.file(id)) }
    #expect(files == [[0], nil, nil, [3], [4]])
    clock.advance(seconds: KeptQueries.lifeMilliseconds / 1000)
    try await queries.removeExpired()
    #expect(try contents(folder, "q").isEmpty)
    await network.stop([])
  }

  @Test func aListIsSealedOutlastsItsKeyAndBelongsToItsAuthor() async throws {
    let (network, folder) = (try TestNetwork(), try TemporaryDirectory())
    let (anna, bob) = (try network.identity(.reader, "anna"), try network.identity(.reader, "bob"))
    func open(versions: UInt32) throws -> CaseLists {
      let keys = network.keySource(TestImages.keys(indexVersions: versions))
      return try CaseLists(SealedFolder(folder.path("l"), keys: keys), logger: network.log.logger)
    }
    let entry = CaseListEntry(fileID: id, note: "a secret note")
    let change = ChangeListRequest(listID: id, create: true, name: "mine", put: [entry, entry])
    _ = try await open(versions: 1).apply(change, by: anna)
    let lists = try open(versions: 2)
    try await lists.reseal()
    let file = try #require(try contents(folder, "l").first)
    #expect(file.starts(with: [0, 0, 0, 2]) && !file.contains("secret".utf8))
    #expect(try await open(versions: 2).list(id).entries == [entry])
    for attack in [change, ChangeListRequest(listID: id, deleteList: true)] {
      #expect(
        await refusalOf { _ = try await lists.apply(attack, by: bob) }?.code == .permissionDenied)
    }
    #expect(await lists.lists(of: bob).isEmpty)
    _ = try await lists.apply(ChangeListRequest(listID: id, deleteList: true), by: anna)
    #expect(try contents(folder, "l").isEmpty)
    await network.stop([])
  }

  @Test func withheldAndErasedCasesLeaveTheLists() async throws {
    let fixture = try UserFixture(network: await .withRealMaster())
    var ids: [FileID] = []
    for index in 0..<3 { ids.append(try await fixture.store(scan(index, patient: index))) }
    func change(put: [[UInt8]]) async throws -> [[UInt8]] {
      let request = ChangeListRequest(
        listID: id, create: true, name: "a", put: put.map { CaseListEntry(fileID: $0) })
      return try await fixture.client.unary(ImageUserMethods.changeList, request, fixture.options)
        .entries.map(\.fileID)
    }
    #expect(await refusalOf { _ = try await change(put: [id]) }?.reason == .notStored)
    #expect(try await change(put: ids.map(\.bytes)).count == 3)
    try await fixture.withhold(patientOf: ids[0])
    _ = try await fixture.masterChannel.unary(
      MasterCloudMethods.deleteImage, DeleteImageRequest(fileID: ids[1].bytes), fixture.options)
    #expect(try await change(put: []) == [ids[2].bytes])
    _ = try await fixture.user.purge(through: 9)
    #expect(
      try await fixture.user.shelf.lists.list(id).entries.map(\.fileID) == [
        ids[0].bytes, ids[2].bytes,
      ])
    await fixture.stop()
  }
}
