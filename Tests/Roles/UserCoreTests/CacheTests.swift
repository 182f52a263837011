import Base
import Dicom
import Enrollment
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore

extension UserFixture {
  fileprivate var cachedFiles: [String] {
    get throws {
      guard Runtime.disk.exists(folder.path("cache")) else { return [] }
      return try Runtime.disk.names(in: folder.path("cache")).map { folder.path("cache/\($0)") }
        .flatMap {
          object in
          try Runtime.disk.names(in: object).map { "\(object)/\($0)" }
        }
    }
  }

  fileprivate func refusalOfFrame(_ id: FileID) async -> Reason? {
    await refusalOf { _ = try await self.frame(.id(id.bytes)) }?.reason
  }

  fileprivate func cutLink() { core.resources.link.note(RPCError(.mastersUnreachable, "cut")) }
}

/// The cache of the user's daemon, and what it shows without the masters.
@Suite(.calls) struct CacheTests {
  @Test func aViewerCausesTwoFetchesForASeriesAndNoneAfterALabel() async throws {
    let fixture = try await UserFixture.caching()
    let object = try await fixture.store(slices: 1...12, patient: 1)
    try await fixture.core.readChanges()
    _ = try await fixture.items(.init(withFiles: true, ids: [object.lineage.series.bytes]))
    _ = try await fixture.frame(.id(object.fileIDs[5].bytes))
    await eventually { fixture.core.readAhead.isIdle }
    try await fixture.site.label(.series(object.lineage.series), [Label(key: "a", value: "b")])
    for (number, id) in zip(1..., object.fileIDs) {
      let (header, file) = try await fixture.get(id.bytes)
      #expect(try file == scan(number, patient: 1) && header.metadata?.labels["a"] == "b")
    }
    #expect(fixture.fetches == 2)
    await fixture.stop()
  }

  @Test(arguments: ["remove", "withhold", "erase"])
  func aChangeEndsTheCachedCopy(change: String) async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1))
    try await fixture.core.readChanges()
    for _ in 0..<3 { _ = try await fixture.frame(.id(id.bytes)) }
    #expect(try fixture.fetches == 1 && !fixture.cachedFiles.isEmpty)
    switch change {
    case "remove": try await fixture.remove(id)
    case "withhold": try await fixture.site.withhold("ID-1")
    default: try await fixture.network.erase([id.bytes])
    }
    #expect(await fixture.refusalOfFrame(id) == .notStored)
    _ = try await fixture.core.originals.followMasters()
    #expect(try fixture.cachedFiles == [])
    await fixture.stop()
  }

  @Test func aWaitingCallLearnsOfAChangeAndAPurgeEmptiesTheFolder() async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1))
    try await fixture.core.readChanges()
    _ = try await fixture.get(id.bytes)
    async let removal: Void = fixture.remove(id)
    await eventually {
      try? await fixture.core.resources.feed.ask(waits: true, fixture.options)
      return fixture.core.originals.cache.known.withLock { $0.file(id) } == nil
    }
    try await removal
    await eventually { (try? await fixture.user.host.purge(through: 0)) == [] }
    #expect(try fixture.cachedFiles == [])
    await fixture.stop()
  }

  @Test func anErasureCostsTheCacheOnlyWhatIsGoneOrOutdated() async throws {
    let fixture = try await UserFixture.caching()
    var ids: [FileID] = []
    var objects: [ObjectID] = []
    for number in 1...3 {
      ids.append(try await fixture.store(scan(number, patient: number), labels: ["note": "old"]))
      objects.append(try await fixture.site.view(of: ids[number - 1]).id)
    }
    try await fixture.core.readChanges()
    // A viewer would also read ahead, and so fill the cache at any later time.
    for id in ids { _ = try await fixture.get(id.bytes) }
    let before = try fixture.cachedFiles
    try await fixture.network.erase([ids[0].bytes])
    let labels = try await fixture.site.view(of: ids[1]).record.rows.filter { $0.kind == .labels }
    try await fixture.site.label(
      #require(Subject(labels.first?.id ?? [])), [Label(key: "note", value: "new")])
    _ = try await fixture.user.host.purge(erasuresOf: ["main"])
    let kept = before.filter { $0.contains(objects[2].description) }
    #expect(try !kept.isEmpty && kept.count < before.count && Set(fixture.cachedFiles) == Set(kept))
    let fetches = fixture.fetches
    _ = try await fixture.get(ids[2].bytes)
    #expect(fixture.fetches == fetches)
    await fixture.stop()
  }

  /// An entry that is opened and found damaged leaves the cache. So damage shows what was opened.
  @Test func anErasureOpensNoUnchangedObjectOfTheCache() async throws {
    let fixture = try await UserFixture.caching()
    let erased = try await fixture.store(scan(1, patient: 1))
    let other = try await fixture.store(scan(2, patient: 2))
    try await fixture.core.readChanges()
    _ = try await fixture.get(other.bytes)
    _ = try await fixture.core.originals.followMasters()
    let records = try fixture.cachedFiles.filter { $0.contains(".record") }
    for path in records { try Runtime.disk.write([0], to: path) }
    try await fixture.network.erase([erased.bytes])
    _ = try await fixture.user.host.purge(erasuresOf: ["main"])
    #expect(!records.isEmpty && records.allSatisfy(Runtime.disk.exists))
    await fixture.stop()
  }

  @Test func aRowThatWasOutdatedLongBeforeAnErasureLeavesTheCache() async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1), labels: ["note": "old"])
    try await fixture.core.readChanges()
    _ = try await fixture.get(id.bytes)
    let labels = try await fixture.site.view(of: id).record.rows.filter { $0.kind == .labels }
    try await fixture.site.label(
      #require(Subject(labels.first?.id ?? [])), [Label(key: "note", value: "new")])
    try await fixture.core.readChanges()
    _ = try await fixture.core.originals.followMasters()
    #expect(try fixture.cachedFiles != [])
    _ = try await fixture.user.host.purge(erasuresOf: ["main"])
    #expect(try fixture.cachedFiles == [])
    await fixture.stop()
  }

  @Test func aFileThatWasJustReadIsInMemoryUntilItsErasure() async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1))
    try await fixture.core.readChanges()
    let file = try await fixture.get(id.bytes).file
    _ = try await fixture.get(id.bytes)
    for path in try fixture.cachedFiles where path.hasSuffix(".verified") {
      try Runtime.disk.write([0], to: path)
    }
    let fetches = fixture.fetches
    #expect(try await fixture.get(id.bytes).file == file && fixture.fetches == fetches)
    try await fixture.network.erase([id.bytes])
    _ = try await fixture.user.host.purge(erasuresOf: ["main"])
    #expect(fixture.core.originals.cache.folder.recentBytes == 0)
    await fixture.stop()
  }

  @Test func theAuditNamesNoFileBeyondOneThatIsGone() async throws {
    let fixture = try await UserFixture.caching()
    var ids: [FileID] = []
    for number in 1...4 { ids.append(try await fixture.store(scan(number, patient: number))) }
    try await fixture.core.readChanges()
    for id in ids { _ = try await fixture.get(id.bytes) }
    let access = fixture.core.site.access()
    #expect(await access.admittedRun(of: ids[...]) == ids)
    try await fixture.remove(ids[2])
    try await fixture.core.readChanges()
    #expect(await access.admittedRun(of: ids[...]) == Array(ids[..<2]))
    await fixture.stop()
  }

  @Test func anAnswerThatAChangeHasOvertakenIsNotKept() async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1))
    let gate = TestGate()
    fixture.master.stopBulk(of: id, at: gate)
    async let early = fixture.get(id.bytes)
    await eventually { fixture.core.resources.filesInMemory.load.places == 1 }
    try await fixture.remove(id)
    try await fixture.core.readChanges()
    gate.open()
    _ = try await early
    #expect(try fixture.cachedFiles == [])
    #expect(await fixture.refusalOfGet(id.bytes)?.reason == .notStored)
    await fixture.stop()
  }

  @Test(arguments: ["flipped", "exchanged", "deleted"])
  func aDamagedFolderCostsOnlyTime(damage: String) async throws {
    let fixture = try await UserFixture.caching()
    let noise = (0..<10).map { _ in
      SystemEntropy().bytes(512 << 10).withUnsafeBytes { Array($0.bindMemory(to: UInt16.self)) }
    }
    let files = try [scan(1, patient: 1), TestFiles.ct(frames: noise, side: 512, number: 1)]
    for file in files {
      let object = try await TestObject([file], name: "a.dcm", pseudonymises: false)
      try await fixture.site.put(object)
      func fetchesForFile() async throws -> Int {
        let before = fixture.fetches
        #expect(try await sha256(fixture.get(object.fileIDs[0].bytes).file) == sha256(file))
        return fixture.fetches - before
      }
      #expect(try await fetchesForFile() > 0)
      #expect(try await fetchesForFile() == 0)
      let paths = try fixture.cachedFiles
      let contents = try paths.map { try Runtime.disk.read($0, maximumBytes: 1 << 20) }
      for (at, path) in paths.enumerated() {
        var bytes = contents[damage == "exchanged" ? (at + 1) % paths.count : at]
        if damage == "flipped" { bytes[bytes.count / 2] ^= 1 }
        try Runtime.disk.write(bytes, to: path)
      }
      if damage == "deleted" { try Runtime.disk.removeTree(fixture.folder.path("cache")) }
      fixture.core.originals.cache.folder.removeExpired(at: .now + RecentEntries.life)
      #expect(try await fetchesForFile() > 0)
      #expect(try await fetchesForFile() == 0)
    }
    await fixture.stop()
  }

  @Test func wrongBytesOfAMasterDoNotStay() async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1))
    fixture.master.spoilContent(of: id)
    #expect(await fixture.refusalOfGet(id.bytes)?.reason == .sealBroken)
    #expect(try fixture.cachedFiles == [])
    await fixture.stop()
  }

  @Test func anExportDisplacesOnlyAQuarterAlsoAfterARestart() async throws {
    let directory = try TemporaryDirectory()
    let key = SecretBytes(randomCount: 32, entropy: SystemEntropy())
    let ids = (0..<80).map { _ in ObjectID(marking: SystemEntropy().bytes(16)) }
    for (some, isViewed) in [(ids[..<20], true), (ids[20...], false)] {
      let folder = CacheFolder(path: directory.path("cache"), capacityBytes: 2_200_000)
      for id in some {
        await folder.write([
          .init(
            name: .init(object: id, part: "0"), key: key, bytes: Array(repeating: 0, count: 100_000)
          )
        ]) { _ in true }
        if isViewed { folder.noteViewed(id) }
      }
      // This waits for the last mark.
      await folder.remove(ids[79])
      #expect(folder.usage.bytes <= 2_200_000 && folder.has(ids[78]) != isViewed)
      #expect((isViewed ? 20...20 : 14...16).contains(ids[..<20].count(where: folder.has)))
    }
  }

  @Test func anotherSitesFileIsReportedAndNeedsItsGrantAndTheLink() async throws {
    let network = try TestNetwork()
    try await network.publish(
      TestImages.keys(grants: [Grant(collection: "main:research", site: "north")]))
    let fixture = try await UserFixture.caching(site: "north", network: network)
    let id = try await fixture.store(scan(1, patient: 1), into: "research")
    for _ in 0..<3 { _ = try await fixture.frame(.id(id.bytes)) }
    // A daemon that starts after a crash has only the file, which ends with a torn record.
    let path = fixture.folder.path + "/unreported"
    try Runtime.disk.write(Runtime.disk.read(path, maximumBytes: 1000) + [0, 0, 0, 9, 1], to: path)
    #expect(try await CacheAccessReporter(path: path).send(to: fixture.core.resources.master))
    #expect(try await !CacheAccessReporter(path: path).send(to: fixture.core.resources.master))
    #expect(
      fixture.master.requests(MasterCloudMethods.reportResults) == [
        .init(fileIDs: [id.bytes], fromCache: true)
      ])
    #expect(try await fixture.series().count == 1)
    fixture.cutLink()
    #expect(await fixture.refusalOfFrame(id) == .mastersUnreachable)
    #expect(try await fixture.series().isEmpty)
    #expect(try await fixture.items(.init(ids: [id.bytes])).items.isEmpty)
    #expect(try await fixture.search(scan(1, patient: 2)).results.isEmpty)
    fixture.core.resources.link.note(nil)
    try await network.publish(TestImages.keys())
    #expect(await fixture.refusalOfFrame(id) == .notStored)
    await fixture.stop()
  }

  @Test func aCutAnswersWaitingCallsFromTheSiteAndEndsWithTheNextAcknowledgement() async throws {
    let fixture = try await UserFixture.caching()
    let id = try await fixture.store(scan(1, patient: 1))
    _ = try await fixture.frame(.id(id.bytes))
    #expect(try await fixture.listing(.init()).asOfMilliseconds == 0)
    let contact = Locked(Contact.lost)
    let link = fixture.core.resources.link
    let workers = Workers(logger: fixture.core.resources.logger)
    link.watchForCuts(on: workers) { contact.withLock { $0 } }
    let refusal = await refusalOf {
      try await link.run { await Wakeup().wait(atMost: .seconds(3600), on: Runtime.clock) }
    }
    #expect(refusal?.reason == .mastersUnreachable)
    let (header, file) = try await fixture.get(id.bytes)
    #expect(try header.asOfMilliseconds > 0 && file == scan(1, patient: 1))
    #expect(try await fixture.listing(.init()).asOfMilliseconds > 0)
    contact.withLock { $0 = .acknowledged }
    await eventually { link.outage == nil }
    #expect(try await fixture.listing(.init()).asOfMilliseconds == 0)
    await workers.stop()
    link.note(Contact.lost)
    link.note(nil)
    #expect(link.outage == nil)
    await fixture.stop()
  }

  @Test(arguments: [23, 25] as [UInt64])
  func aRestartedDaemonShowsOwnCasesForADay(hours: UInt64) async throws {
    let first = try await UserFixture.caching()
    var ids: [FileID] = []
    for patient in 0..<4 { ids.append(try await first.store(scan(patient, patient: patient))) }
    for id in ids.prefix(3) { _ = try await first.frame(.id(id.bytes)) }
    // The index learns of these changes, and the folder does not.
    try await first.site.withhold("ID-1")
    try await first.remove(ids[2])
    #expect(try await first.series().count == 3)
    let time = Runtime.clock.wallMilliseconds() - hours * 3_600_000
    await LastContact(path: first.folder.path("index.time")).note(
      Timestamp(milliseconds: time), at: ChangePosition())
    first.master.fail(
      MasterCloudMethods.streamChanges,
      with: Array(repeating: RPCError(.unavailable, "cut"), count: 100))
    let fixture = try await UserFixture.caching(like: first)
    _ = try await fixture.core.originals.followMasters()
    fixture.cutLink()
    if hours < 24 {
      let (header, file) = try await fixture.get(ids[0].bytes)
      #expect(try header.asOfMilliseconds == time && file == scan(0, patient: 0))
      #expect(try await fixture.listing(.init()).asOfMilliseconds == time)
      let found = try await fixture.search(scan(3, patient: 9))
      #expect(found.summary.asOfMilliseconds == time && found.results.first?.fileID == ids[3].bytes)
    } else {
      #expect(await refusalOf { _ = try await fixture.series() }?.reason == .mastersUnreachable)
    }
    for id in ids.dropFirst(hours < 24 ? 1 : 0) {
      #expect(await fixture.refusalOfFrame(id) == .mastersUnreachable)
    }
    await first.server.shutdown(graceMilliseconds: 100)
    await fixture.stop()
  }
}
