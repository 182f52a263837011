import Base
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserLists

/// Lists and settings, which are rows at the masters.
@Suite(.calls, .teardown) struct ListTests {
  private let id = [UInt8](repeating: 1, count: 16)
  private let fixture: UserFixture

  init() throws { fixture = try UserFixture() }

  private func channel(_ role: Role, _ name: String, to daemon: UserFixture? = nil) throws
    -> Channel
  {
    try fixture.network.channel(
      to: (daemon ?? fixture).server.address, of: .imageUser, as: role, name)
  }

  @discardableResult
  private func change(
    put: [[UInt8]] = [], over channel: Channel? = nil,
    _ edit: (inout ChangeListRequest) -> Void = { _ in }
  ) async throws -> [[UInt8]] {
    var request = ChangeListRequest(
      listID: id, create: true, name: "a",
      put: put.map { CaseListEntry(fileID: $0, note: "secret") })
    edit(&request)
    return try await (channel ?? fixture.client).unary(
      request.author.isEmpty ? ImageUserMethods.changeList : ImageUserMethods.importList, request,
      fixture.options
    ).entries.map(\.fileID)
  }

  private func lists(ofSite: Bool = false, over channel: Channel? = nil) async throws -> [CaseList]
  {
    let channel = channel ?? fixture.client
    if ofSite { return try await channel.replies(ImageUserMethods.exportLists, Empty()) }
    return try await channel.replies(ImageUserMethods.getLists, GetListsRequest())
  }

  @discardableResult
  private func sync(_ settings: [SiteSetting], at daemon: UserFixture? = nil) async throws
    -> [SiteSetting]
  {
    try await channel(.web, "web-1", to: daemon).replies(
      ImageUserMethods.syncSettings, SiteSettings(settings: settings)
    ).flatMap(\.settings)
  }

  @Test func belowTheLevelListsAreOnlyRead() async throws {
    fixture.master.alter(MasterCloudMethods.clusterStatus) { $0.level = 1 }
    #expect(await refusalOf { try await change() }?.reason == .levelTooLow)
    #expect(try await lists().isEmpty)
    fixture.master.alter(MasterCloudMethods.clusterStatus) { _ in }
    try await change()
    #expect(try await lists().count == 1)
  }

  @Test func aListIsSealedAndBelongsToItsAuthor() async throws {
    let file = try await fixture.store(TestImages.png()).bytes
    #expect(try await change(put: [file, file]) == [file])
    let commits = fixture.master.requests(MasterCloudMethods.commit).map { $0.encoded() }
    #expect(commits.map { $0.contains("secret".utf8) || $0.contains(file) } == [false])
    let bob = try channel(.reader, "bob")
    let attacks: [(inout ChangeListRequest) -> Void] = [
      { $0.name = "b" }, { $0.deleteList = true }, { $0.author = "person" },
    ]
    for attack in attacks {
      #expect(await refusalOf { try await change(over: bob, attack) }?.code == .permissionDenied)
    }
    #expect(try await lists(over: bob).isEmpty)
    for (caller, ofSite) in [
      (bob, true), (try channel(.uploader, "eve"), true), (try channel(.uploader, "eve"), false),
    ] {
      #expect(
        await refusalOf { _ = try await lists(ofSite: ofSite, over: caller) }?.code
          == .permissionDenied)
    }
    for _ in 0..<2 { try await change { $0.deleteList = true } }
    #expect(try await lists().isEmpty)
    #expect(try await fixture.site.row(RowName(.list, id)).facts.deleted)
    #expect(try await change(put: [file]) == [file])
  }

  @Test func twoDaemonsChangeOneListAtOnceAndLoseNothing() async throws {
    let files = try await fixture.store(slices: 1...2, patient: 1).fileIDs.map(\.bytes)
    let second = try UserFixture(network: fixture.network, node: "mu-2")
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.commit, at: gate, calls: 1)
    async let slow = change(put: [files[1]])
    await gate.reached()
    try await change(put: [files[0]], over: second.client)
    gate.open()
    #expect(try await slow == files)
    #expect(try await lists(over: second.client).map { $0.entries.map(\.fileID) } == [files])
  }

  @Test func aListKeepsItsViewsAndItsOrder() async throws {
    let files = try await fixture.store(slices: 1...3, patient: 1).fileIDs.map(\.bytes)
    let view = KeptView(zoom: 2.0.bitPattern, boxes: [PictureRegion(width: 3, height: 4)])
    try await change(put: files) { $0.put[0].view = view }
    let swapped = try await change(put: [files[0]]) { $0.order = [files[2], files[0]] }
    #expect(swapped == files.reversed())
    #expect(try await lists().first?.entries.map(\.view) == [nil, nil, view])
    let faults: [(inout ChangeListRequest) -> Void] = [
      { $0.order = [files[0], files[0]] }, { $0.order = [[1]] },
      { $0.put[0].view = KeptView(zoom: Double.nan.bitPattern) },
    ]
    for fault in faults {
      #expect(await refusalOf { try await change(put: files, fault) }?.code == .invalidArgument)
    }
    try await change(put: [files[0]]) { $0.put[0].view = KeptView() }
    #expect(try await lists().first?.entries.compactMap(\.view) == [])
  }

  @Test func anIDOfAnyLevelStandsForTheCentralFilesOfItsSeries() async throws {
    let first = try await fixture.store(slices: 1...3, patient: 1)
    let second = try await fixture.store(slices: 4...4, patient: 1, [.seriesUID: "1.7"])
    #expect(
      try await Set(change(put: [first.lineage.patient.bytes])) == [
        first.fileIDs[1].bytes, second.fileIDs[0].bytes,
      ])
    #expect(
      try await change { $0.remove = [first.lineage.series.bytes] } == [second.fileIDs[0].bytes])
  }

  @Test func withheldAndErasedCasesLeaveTheListsButAnExportHasTheWithheld() async throws {
    var ids: [FileID] = []
    for index in 0..<3 { ids.append(try await fixture.store(scan(index, patient: index))) }
    #expect(await refusalOf { try await change(put: [id]) }?.reason == .notStored)
    #expect(try await change(put: ids.map(\.bytes)).count == 3)
    try await fixture.site.withhold("ID-0")
    try await fixture.remove(ids[1])
    #expect(try await change() == [ids[2].bytes])
    #expect(await refusalOf { try await change(put: [ids[0].bytes]) }?.reason == .notStored)

    // The removal can still be undone, so the erasure of another file must not take its note.
    _ = try await fixture.user.host.purge(through: 8)
    let before = try await CaseList(decoding: fixture.site.row(RowName(.list, id)).content.value)
    #expect(before.entries.count == 3)
    try await fixture.network.erase([ids[1].bytes])
    _ = try await fixture.user.host.purge(through: 9)
    let kept = [ids[0].bytes, ids[2].bytes]
    let stored = try await CaseList(decoding: fixture.site.row(RowName(.list, id)).content.value)
    #expect(stored.entries.map(\.fileID) == kept)
    try await change(put: kept) {
      $0.listID[0] = 2
      $0.author = "anna"
    }
    #expect(try await lists(ofSite: true).map { $0.entries.map(\.fileID) } == [kept, kept])
    #expect(try await lists(over: channel(.reader, "anna")).map(\.entries.count) == [1])
  }

  @Test func aDamagedListCostsNoOther() async throws {
    try await change()
    try await change { $0.listID[0] = 2 }
    try await fixture.site.change(RowName(.list, id), .edit) { _ in
    } forge: {
      $0.sealed[40] ^= 1
    }
    #expect(try await lists().map(\.listID.first) == [2])
  }

  @Test func settingsReachASecondDaemonAndAreWrittenOnlyIfTheyDiffer() async throws {
    let second = try UserFixture(network: fixture.network, node: "mu-2")
    let token = SiteSetting(id: id, value: [7])
    #expect(try await sync([SiteSetting(id: id)]) == [])
    for _ in 0..<2 { #expect(try await sync([token]) == [token]) }
    #expect(try await sync([], at: second) == [token])
    #expect(fixture.master.calls(MasterCloudMethods.commit) == 1)
    try await sync([SiteSetting(id: id)], at: second)
    #expect(try await sync([]) == [])

    let before = fixture.master.requests(MasterCloudMethods.commit)[0].rows
    fixture.master.alter(MasterCloudMethods.readRows) { $0.rows = before }
    try await sync([])
    try await fixture.core.raiseAlarms()
    #expect(fixture.network.audit.alarms.map(\.action) == ["rows replayed"])
  }

  @Test func settingsAreBounded() async throws {
    for wrong in [
      SiteSetting(id: [1], value: [1]),
      SiteSetting(id: id, value: Array(repeating: 0, count: 8193)),
    ] {
      #expect(await refusalOf { try await sync([wrong]) }?.code == .invalidArgument)
    }
    try await sync([SiteSetting(id: id, value: [1])])
    let many = (0..<SettingRows.maximumCount).map { _ in
      SiteSetting(id: SystemEntropy().bytes(16), value: [1])
    }
    #expect(await refusalOf { try await sync(many) }?.code == .failedPrecondition)
    let large = many.prefix(100).map {
      SiteSetting(id: $0.id, value: Array(repeating: 1, count: 8192))
    }
    #expect(try await sync(large).count == 101)
  }
}
