import Base
import Enrollment
import ImageCipher
import ImagePipeline
import ImageTestSupport
import Imaging
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import ImageUser

/// A user among several sites and dishonest owners, with a real master.
@Suite(.calls) struct SharingTests {
  private static let grants = [Grant(collection: "mo-1:research", site: "north")]
  private let network: TestNetwork

  init() async throws { network = try await .withRealMaster() }

  /// Updates the index and returns the number of its images.
  private func indexed(_ fixture: UserFixture) async -> Int {
    var images = 0
    await eventually {
      let snapshot = await fixture.user.index.current(timeout: .seconds(300))
      images = snapshot.images
      return snapshot.problem.isEmpty
    }
    return images
  }

  private func move(_ id: FileID, to collection: String, _ fixture: UserFixture) async throws {
    let old = try await network.fetch(id).record
    let request = ResealImageRequest(
      record: try RecordResealer(keys: TestImages.keys()).resealed(old, into: collection),
      previousDigest: old.revision)
    _ = try await fixture.masterChannel.unary(
      MasterCloudMethods.resealImage, request, fixture.options)
  }

  /// Copies bytes from the victim's descriptor and seals the result correctly.
  private func copy(_ bytes: Range<Int>, of victim: ObjectRecord, to record: inout ObjectRecord)
    throws
  {
    let keys = TestImages.keys()
    func place(_ record: ObjectRecord) throws -> SealedDescriptor.Place {
      .init(fileID: try #require(FileID(record.fileID)), frame: 0, codeSpace: "radiology-1")
    }
    func text(_ record: ObjectRecord) throws -> [UInt8] {
      try DescriptorOpener(keys).open(
        record.pictures[0].sealedDescriptor, .whole, of: place(record), owner: record.owner,
        collection: record.collection)
    }
    var forged = try text(record)
    forged[bytes] = try text(victim)[bytes]
    let key = try #require(keys.key(.image(record.collectionName), version: 1))
    record.pictures[0].sealedDescriptor = SealedDescriptor.seal(
      forged, .whole, of: try place(record), owner: record.owner, under: key, keyVersion: 1,
      entropy: SystemEntropy())
  }

  @Test func theIndexFollowsGrantMoveAndWithdrawal() async throws {
    let fixture = try UserFixture(
      keys: TestImages.keys(collections: ["research"]), network: network, node: "north/mu-1")
    let shared = try await fixture.store(TestImages.png(0), into: "research")
    let closed = try await fixture.store(TestImages.png(1))
    #expect(await indexed(fixture) == 0)
    try await network.publish(TestImages.keys(grants: Self.grants))
    #expect(await indexed(fixture) == 1)
    try await move(closed, to: "research", fixture)
    #expect(await indexed(fixture) == 2)
    try await move(shared, to: "default", fixture)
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
    let stranger = try network.channel(
      to: fixture.server.address, of: .imageUser, as: .reader, "north/person")
    let error = await rpcError {
      try await stranger.unary(ImageUserMethods.userStatus, Empty(), fixture.options)
    }
    #expect(error?.reason == .otherSite)
    await fixture.stop()
  }

  @Test func aCopiedPatientTokenHidesNoPictureOfAnotherOwner() async throws {
    let fixture = try UserFixture(network: network)
    let victim = try await network.fetch(fixture.store(TestImages.png(0), patient: "A")).record
    try await fixture.store(TestImages.png(1), owner: "mo-2") {
      try copy(64..<80, of: victim, to: &$0)
    }
    #expect(await indexed(fixture) == 2)
    #expect(try await fixture.search(TestImages.png(1)).results.map(\.owner) == ["mo-2", "mo-1"])
    await fixture.stop()
  }

  @Test func aPurgeLeavesNothingOfARemovedImageInTheIndexFile() async throws {
    let folder = try TemporaryDirectory("index")
    let fixture = try UserFixture(indexPath: folder.path("pictures.index"), network: network)
    let gone = try await network.fetch(fixture.store(TestImages.png(0))).record
    let kept = try await fixture.store(TestImages.png(1))
    #expect(await indexed(fixture) == 2)
    _ = try await fixture.masterChannel.unary(
      MasterCloudMethods.deleteImage, DeleteImageRequest(fileID: gone.fileID), fixture.options)
    let traces = [gone.fileID, gone.pictures[0].sealedDescriptor]
    for trace in traces { #expect(try folder.files(containing: trace) != []) }
    // A purge can time out on a busy machine. The daemon retries it too.
    await eventually { (try? await fixture.user.purge(through: 0)) == [] }
    for trace in traces { #expect(try folder.files(containing: trace) == []) }
    #expect(try folder.files(containing: kept.bytes) == ["pictures.index"])
    await fixture.stop()
  }
}
