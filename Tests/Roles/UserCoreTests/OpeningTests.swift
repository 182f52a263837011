import Base
import ImagePipeline
import ImageTestSupport
import MasterState
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import MasterCloud
@testable import UserCore

/// A master or an owner spoils what is stored, and the site notices without a reader.
@Suite(.calls, .teardown) struct OpeningTests {
  private let fixture: UserFixture
  private let seen = Locked(0)

  init() throws { fixture = try UserFixture() }

  private func series(_ number: Int) async throws -> TestObject {
    try await TestObject(
      TestFiles.series(2, number: number), labels: .init(["diagnosis": "normal"]))
  }

  private func stored(_ number: Int = 1) async throws -> TestObject {
    let object = try await series(number)
    try await fixture.site.put(object)
    #expect(try await !raisesAlarm())
    return object
  }

  /// Runs the daemon's background jobs once.
  private func raisesAlarm() async throws -> Bool {
    _ = await fixture.core.originals.index.current(timeout: Wait.standardLimit)
    _ = try await fixture.user.host.jobs.pass(fixture.core.opener.job)
    try await fixture.core.resources.damage.raise()
    let count = fixture.network.audit.alarms.count(where: \.isLoss)
    return seen.withLock { exchange(&$0, with: count) } < count
  }

  @Test func aSoundObjectIsOpenedOnceAndTheAuditNamesNoFile() async throws {
    let object = try await stored()
    #expect(try await !raisesAlarm())
    let requests = fixture.master.requests(MasterCloudMethods.sampleObjects)
    #expect(requests.map(\.objectIDs) == [[object.record.objectID]])
    #expect(fixture.network.audit.events.allSatisfy { $0.person != "mu-1" || $0.files.isEmpty })
    let foreign = try await fixture.network.masterChannel(as: .imageUser, "north/mu")
      .replies(MasterCloudMethods.sampleObjects, requests[0])
    #expect(foreign == [])
  }

  @Test func eachSpoiledFieldOfAnUploadIsRefusedOrRaisesAnAlarm() async throws {
    var spoilers = Spoilers.uploads
    for (field, spoil) in Spoilers.pictures { spoilers[field] = { spoil(&$0.record.pictures[0]) } }
    for (number, (field, spoil)) in spoilers.enumerated() {
      var object = try await series(number + 1)
      spoil(&object)
      do { try await fixture.site.put(object) } catch { continue }
      #expect(try await raisesAlarm(), "\(field)")
    }
    #expect(fixture.network.audit.alarms.count >= 18)
  }

  @Test func eachSpoiledFieldOfARowIsRefusedOrRaisesAnAlarm() async throws {
    let object = try await stored()
    try await fixture.site.withhold("ID-1", false)
    let names = try await fixture.site.view(of: object.fileIDs[0]).rows.keys
    #expect(names.count == 5)
    for name in names {
      for (field, spoil) in Spoilers.rows {
        var sound = try await fixture.site.row(name)
        do { try await fixture.site.change(name, .rewrap, { _ in }, forge: spoil) } catch {
          continue
        }
        #expect(try await raisesAlarm(), "\(field) of \(name)")
        sound.version += 2
        _ = try await fixture.network.masterChannel(as: .imageOwner, "mo-0").unary(
          MasterCloudMethods.commit,
          RowCipher(site: "main", keys: TestImages.keys()).commit(of: [sound]), fixture.options)
        #expect(try await !raisesAlarm(), "\(field) of \(name) is mended")
      }
    }
    #expect(fixture.network.audit.alarms.count >= 10)
  }

  @Test(arguments: [false, true]) func onlyAForgedRemovalOfAllFilesRaisesAnAlarm(isForged: Bool)
    async throws
  {
    try await fixture.site.change(
      RowName(.object, stored().record.objectID), .remove,
      { if !isForged { $0.facts.removed = [0, 1] } }, forge: { $0.facts?.removed = [0, 1] })
    #expect(try await raisesAlarm() == isForged)
  }

  @Test func anOwnerThatExchangesTheKeyOfASeriesRaisesAnAlarm() async throws {
    try await fixture.site.change(RowName(.object, stored().record.objectID), .rewrap) {
      $0.objectKey = SecretBytes(randomCount: 32, entropy: Runtime.entropy)
    }
    #expect(try await raisesAlarm())
  }

  @Test func aMasterThatSpoilsAThresholdOrThePlacementsRaisesAnAlarm() async throws {
    let master = try await fixture.network.masterService()
    var id = try await stored(1).record.objectID
    var object = try #require(try await master.state.object(RecordRules.objectID(id)))
    var threshold = object.encryptedThreshold
    threshold.spoil()
    try await master.log.propose(
      .resealThreshold(.init(objectID: id, epoch: object.epoch, encryptedThreshold: threshold))
    ).check()
    #expect(try await raisesAlarm())

    id = try await stored(2).record.objectID
    object = try #require(try await master.state.object(RecordRules.objectID(id)))
    for place in object.placements {
      var move = BeginMove(
        objectID: id, epoch: object.epoch, index: place.index, oldName: place.name,
        slave: place.slave, name: place.name, adopted: true)
      move.name.spoil()
      try await master.log.propose(.beginMove(move)).check()
    }
    #expect(try await raisesAlarm())
  }

  @Test func theSteadySampleFindsDamageWithoutAChange() async throws {
    let encoder = try TestEncoder.model()
    try await fixture.store(TestImages.png(1), encoder: encoder)
    #expect(try await !raisesAlarm())
    let spoilers: [@Sendable (inout ObjectSample) -> Void] = [
      { $0.record?.pictures[0].sealedEmbedding.spoil() },
      { $0.record?.pictures[0].sealedRegions.spoil() },
      { $0.record?.pictures[0].encoder ^= 1 },
      { $0.record?.pictures[0].sealedEmbedding = [] },
      { $0.record?.site = "north" },
      { $0.content = $0.content.dropLast() },
      { $0.files = [] },
    ]
    for (number, spoil) in spoilers.enumerated() {
      fixture.master.alter(MasterCloudMethods.sampleObjects, spoil)
      try await fixture.core.opener.openSample()
      #expect(try await raisesAlarm(), "\(number)")
    }
  }

  @Test func onlyTheFirstStripeOfALargeFileIsRead() async throws {
    let frames = (0..<6).map { _ in (0..<65_536).map { _ in UInt16.random(in: 0...0xffff) } }
    try await fixture.store(TestFiles.ct(frames: frames, side: 256, number: 1))
    #expect(try await !raisesAlarm())
    fixture.master.alter(MasterCloudMethods.sampleObjects) {
      if $0.content.count == 576 << 10 { $0.content[1000] ^= 1 }
    }
    try await fixture.core.opener.openSample()
    #expect(try await raisesAlarm())
  }

  @Test func allBytesOfAnObjectThatWasWrittenAnewAreRead() async throws {
    let frames = (0..<6).map { _ in (0..<65_536).map { _ in UInt16.random(in: 0...0xffff) } }
    let object = try await fixture.site.store([TestFiles.ct(frames: frames, side: 256, number: 1)])
    let id = try #require(ObjectID(object.record.objectID))
    for isSpoiled in [false, true] {
      fixture.master.alter(MasterCloudMethods.sampleObjects) {
        if isSpoiled, !$0.content.isEmpty, $0.content.count < 576 << 10 { $0.content.spoil() }
      }
      await fixture.core.opener.note(
        [ObjectChange(objectID: id.bytes)], isListing: false, replacements: [id])
      #expect(try await raisesAlarm() == isSpoiled)
    }
  }

  @Test func anOutageRaisesNoAlarmAndTheObjectIsOpenedAfterIt() async throws {
    let method = MasterCloudMethods.sampleObjects
    try await fixture.site.store(TestFiles.series(2)) { $0.files[0].salt.spoil() }
    fixture.master.fail(method, with: [RPCError(.internalError, "the master fails")])
    fixture.master.alter(method) { $0 = ObjectSample(objectID: $0.objectID, problem: "away") }
    for _ in 0..<2 {
      #expect(try await !raisesAlarm())
      #expect(fixture.core.opener.job.backlog.progress.failing == 1)
    }
    #expect(fixture.network.audit.alarms == [])
    fixture.master.alter(method) { _ in }
    #expect(try await raisesAlarm())
  }

  @Test func aReadersFailedDecryptionRaisesAnAlarm() async throws {
    let file = try await stored().fileIDs[0]
    fixture.master.spoilContent(of: file)
    #expect(await fixture.refusalOfGet(file.bytes) != nil)
    #expect(try await raisesAlarm())
    #expect(fixture.network.audit.alarms.first?.files == [file.bytes])
  }

  @Test func aSpoiledListRaisesAnAlarm() async throws {
    var row = PlainRow(RowName(.list, Array(1...16))).next(by: .init(.edit, by: "thief"))
    row.content.value = [1]
    var commit = try RowCipher(site: "main", keys: TestImages.keys()).commit(of: [row])
    commit.rows[0].sealed.spoil()
    _ = try await fixture.network.masterChannel(as: .imageUser, "mu-2")
      .unary(MasterCloudMethods.commit, commit, fixture.options)
    try await fixture.core.openValueRows()
    #expect(try await raisesAlarm())
  }
}
