import Base
import Enrollment
import ImagePipeline
import ImageTestSupport
import Imaging
import Keys
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore

/// A user among several sites and dishonest owners, with a real master.
@Suite(.calls) struct SharingTests {
  private static let grants = [Grant(collection: "main:research", site: "north")]
  private let network: TestNetwork

  init() throws { network = try TestNetwork() }

  /// Updates the index and returns the number of its files.
  private func indexed(_ fixture: UserFixture) async -> Int {
    var files = 0
    await eventually {
      let snapshot = await fixture.core.originals.index.current(timeout: .seconds(300))
      files = snapshot.files
      return snapshot.problem.isEmpty
    }
    return files
  }

  @Test func theIndexFollowsGrantMoveAndWithdrawal() async throws {
    let fixture = try UserFixture(
      keys: TestImages.keys(site: "north"), network: network, node: "north/mu-1")
    let shared = try await fixture.store(TestImages.png(0), into: "research")
    let closed = try await fixture.store(TestImages.png(1))
    #expect(await indexed(fixture) == 0)
    try await network.publish(TestImages.keys(grants: Self.grants))
    #expect(await indexed(fixture) == 1)
    try await fixture.site.move(.file(closed), to: "research")
    #expect(await indexed(fixture) == 2)
    try await fixture.site.move(.file(shared), to: "default")
    #expect(await indexed(fixture) == 1)
    let clean = try #require(CleanPicture(TestImages.png(1))).file
    #expect(try await fixture.query(TestImages.png(0)).map(\.file) == [clean])
    // The user still has the key.
    try await network.publish(TestImages.keys())
    #expect(await indexed(fixture) == 0)
    #expect(await fixture.refusalOfGet(closed.bytes)?.code == .notFound)
    await fixture.stop()
  }

  @Test func aReaderOfAnotherSiteIsRefused() async throws {
    let fixture = try UserFixture(network: network)
    let outsider = try network.channel(
      to: fixture.server.address, of: .imageUser, as: .reader, "north/person")
    let error = await rpcError {
      try await outsider.unary(ImageUserMethods.userStatus, Empty(), fixture.options)
    }
    #expect(error?.reason == .otherSite)
    await fixture.stop()
  }

  @Test func copiedIDsHideNothingOfTheOwnSite() async throws {
    let fixture = try UserFixture(network: network)
    try await network.publish(
      TestImages.keys(grants: [Grant(collection: "north:research", site: "main")]))
    let own = try await fixture.store(slices: 1...40, patient: 1)
    // With the id secret of the main site, north makes the same ids on all levels.
    let honest = TestImages.keys(site: "north")
    var keys: [KeyID: SecretBytes] = [:]
    for name in [KeyName.index]
      + ["default", "research"].map({ .image(CollectionName(site: "north", name: $0)) })
    {
      keys[KeyID(name, 1)] = honest.key(name, version: 1)
    }
    keys[KeyID(.identity(of: "north"), 1)] = TestImages.keys().key(
      .identity(of: "main"), version: 1)
    let thief = network.site(
      "north",
      keys: KeyRing(keys: keys, codeSpaces: ["radiology-1"], known: honest.inventory?.keys ?? []))
    let named = own.record.pictures.map { Int($0.file) }
    let unnamed = try #require((0..<19).first { !named.contains($0) })
    let copy = try await thief.store(
      [named[0], unnamed].map { try scan($0 + 1, patient: 1) }, into: "research")
    #expect(copy.lineage == own.lineage && Set(copy.fileIDs).isSubset(of: own.fileIDs))

    #expect(try await fixture.series().map(\.files).sorted() == [2, 40])
    for id in own.lineage.subjects.map(\.bytes) + copy.fileIDs.map(\.bytes) {
      #expect(try await fixture.series(.init(ids: [id])).map(\.central?.site) == ["main"])
      #expect(
        try await fixture.items(.init(ids: [id])).items.map(\.series?.central?.site) == ["main"])
    }
    try await thief.store([scan(50, patient: 1)], into: "research")
    #expect(
      try await fixture.search(scan(50, patient: 9)).results.map(\.site) == ["north", "main"])
    await fixture.stop()
  }

}
