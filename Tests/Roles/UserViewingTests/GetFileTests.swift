import Base
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@Suite(.calls) struct GetFileTests {
  @Test(arguments: TestImages.kinds) func returnsTheOriginal(
    kind: (name: String, bytes: [UInt8])
  ) async throws {
    let fixture = try UserFixture()
    let id = try await fixture.store(kind.bytes, name: kind.name)
    let (header, file) = try await fixture.get(id.bytes)
    #expect(file == kind.bytes)
    #expect(header.fileID == id.bytes)
    #expect(header.site == "main")
    #expect(header.metadata?.fileName == kind.name)
    #expect(
      fixture.network.audit.callers(of: ImageUserMethods.getFile, file: id.bytes) == ["person"])
    #expect(fixture.network.audit.alarms == [])
    await fixture.stop()
  }

  @Test func changedFilesAreDataLoss() async throws {
    let fixture = try UserFixture()
    let id = try await fixture.store(TestImages.png())
    fixture.master.spoilContent(of: id)
    let error = await fixture.refusalOfGet(id.bytes)
    #expect((error?.code, error?.reason) == (.dataLoss, .sealBroken))
    await fixture.stop()
  }

  @Test func detectsAnotherFileWithTheSameID() async throws {
    let fixture = try UserFixture()
    let first = try await fixture.store(TestImages.png(0))
    let second = try await fixture.store(TestImages.png(1))
    let other = try await fixture.network.fetch(second).record
    let size = try await fixture.network.fetch(first).record.files[0].sealedBytes
    fixture.master.alter(first) { $0 = other }
    let swapped = await fixture.refusalOfGet(first.bytes)
    #expect((swapped?.code, swapped?.reason) == (.dataLoss, .foreignRecord))
    fixture.master.alter(second) {
      $0.files[0].fileID = first.bytes
      $0.files[0].sealedBytes = size
    }
    let renamed = await fixture.refusalOfGet(first.bytes)
    #expect(renamed?.code == .dataLoss)
    await fixture.stop()
  }

  @Test func filesOpenOnlyWithTheirKey() async throws {
    let otherKeys = try UserFixture(keys: TestImages.keys(seed: 5))
    let id = try await otherKeys.store(TestImages.png())
    let wrong = await otherKeys.refusalOfGet(id.bytes)
    #expect((wrong?.code, wrong?.reason) == (.dataLoss, .sealBroken))
    // The row names version 2 of its key.
    otherKeys.master.alter(id) { for at in $0.rows.indices { $0.rows[at].sealed[4] = 2 } }
    let missing = await otherKeys.refusalOfGet(id.bytes)
    #expect((missing?.code, missing?.reason) == (.failedPrecondition, .keyMissing))
    await otherKeys.stop()
  }

  @Test func opensOldAndNewKeyVersions() async throws {
    let fixture = try UserFixture(keys: TestImages.keys(imageVersions: 2))
    let old = try await fixture.store(TestImages.png(0))
    try await fixture.network.publish(TestImages.keys(imageVersions: 2))
    let new = try await fixture.store(TestImages.png(1))
    #expect(try await fixture.get(old.bytes).file == TestImages.png(0))
    #expect(try await fixture.get(new.bytes).file == TestImages.png(1))
    #expect(
      try await fixture.network.fetch(new).record.rows[0].keys(at: "main").map(\.version) == [2])
    await fixture.stop()
  }

  @Test func requestsAreChecked() async throws {
    let fixture = try UserFixture()
    #expect(await fixture.refusalOfGet([1, 2])?.code == .invalidArgument)
    let absent = await fixture.refusalOfGet(Array(repeating: 9, count: 16))
    #expect((absent?.code, absent?.reason) == (.notFound, .notStored))
    await fixture.stop()
  }

  @Test func requestsAreRepeatedAfterAShortOutage() async throws {
    let fixture = try UserFixture()
    let id = try await fixture.store(TestImages.png())
    let away = RPCError(.unavailable, "not yet")
    fixture.master.fail(MasterCloudMethods.fetchFiles, with: [away, away])
    #expect(try await fixture.get(id.bytes).file == TestImages.png())
    fixture.master.fail(
      MasterCloudMethods.fetchFiles, with: Array(repeating: away, count: 100))
    #expect(await fixture.refusalOfGet(id.bytes) == away)
    await fixture.stop()
  }

  @Test func theStatusNamesTheMasterAndTheDaemon() async throws {
    let fixture = try UserFixture()
    try await fixture.store(TestImages.png())
    let master =
      try await fixture.client.unary(
        ImageUserMethods.siteHealth, Empty(), fixture.options
      ).cluster ?? ClusterStatusReply()
    #expect((master.node, master.files) == ("mcs-1", 1))
    // A status does not wait for a slow master.
    try await eventually {
      let own = try await fixture.client.unary(
        ImageUserMethods.userStatus, Empty(), fixture.options)
      return (own.node, own.role, own.problem) == ("mu-1", "mu", "")
    }
    await fixture.stop()
  }
}
