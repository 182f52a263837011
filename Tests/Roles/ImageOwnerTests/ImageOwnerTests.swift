import Base
import DaemonSupport
import Enrollment
import ImageCipher
import ImageEncoder
import ImagePipeline
import ImageTestSupport
import Imaging
import Keys
import Messages
import RPC
import Similarity
import TestScheduling
import Testing

@testable import ImageOwner

/// An owner's server with a master, and the calls of a command line.
final class OwnerFixture: Sendable {
  let network: TestNetwork
  let owner: ImageOwner
  let server: Server
  let client: Channel
  var master: FakeMaster { network.master }

  /// - Parameter network: nil for a fake master.
  init(
    network: TestNetwork? = nil, keys: KeyRing = TestImages.keys(), rules: [CollectionRule] = [],
    models: ModelSet? = nil, change: (inout ImageOwnerLimits) -> Void = { _ in }
  ) throws {
    let network = try network ?? TestNetwork()
    self.network = network
    var limits = ImageOwnerLimits()
    limits.wholeFileBytes = 4 << 20
    change(&limits)
    let owner = ImageOwner(
      identity: try network.identity(.imageOwner, "mo-1"),
      certificateExpiresAtMilliseconds: { 42 }, models: try models ?? ModelSet(TestImages.model()),
      readers: network.readers(workers: limits.workers), keys: network.keySource(keys),
      master: ServiceClient(
        over: [try network.masterChannel(as: .imageOwner, "mo-1")],
        configuration: ServiceClient.mastersConfiguration(ConnectionLimits())),
      limits: limits, rules: rules, audit: network.audit, logger: network.log.logger
    )
    self.owner = owner
    (server, client) = try network.serve(.imageOwner, "mo-1", interceptors: owner.interceptors) {
      owner.register(on: &$0)
    }
  }

  /// The same owner after a restart with other files. It serves no calls.
  func restarted(with model: HashModel, encoder: EncoderModel? = nil) -> ImageOwner {
    ImageOwner(
      identity: owner.identity, certificateExpiresAtMilliseconds: { 42 },
      models: ModelSet(model, encoder: encoder), readers: owner.readers, keys: owner.keys,
      master: owner.master, limits: owner.limits, logger: owner.logger)
  }

  /// Stops all servers. Checks first that no call has left any work, memory or call to the master.
  func stop() async {
    await waitUntilIdle()
    await network.stop([server])
  }

  func open(
    _ bytes: [UInt8], name: String = "a.png", labels: [Label] = [], into collection: String = "",
    timeout: Duration = .seconds(300)
  ) async throws -> ClientCall<StoreImageHeader, StoreImageReply> {
    let call = try await client.open(
      ImageOwnerMethods.storeImage, CallOptions(timeout: timeout))
    let header = StoreImageHeader(
      fileName: name, fileBytes: UInt64(bytes.count), labels: labels, collection: collection)
    try await call.send(header)
    try await call.send(bulk: bytes)
    try await call.finishSending()
    return call
  }

  func store(
    _ bytes: [UInt8], name: String = "a.png", labels: [Label] = [], into collection: String = "",
    timeout: Duration = .seconds(300)
  ) async throws -> StoreImageReply {
    try await open(bytes, name: name, labels: labels, into: collection, timeout: timeout)
      .receiveOnly()
  }

  func ask<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request
  ) async throws -> Reply {
    try await client.unary(method, request, CallOptions(timeout: .seconds(300)))
  }

  func refusal(_ bytes: [UInt8], timeout: Duration = .seconds(300)) async -> RPCError? {
    await refusalOf { _ = try await self.store(bytes, timeout: timeout) }
  }

  func waitUntilIdle() async {
    await eventually { self.owner.imagesInWork.load == (0, 0, 0) && self.master.runningCalls == 0 }
  }
}

@Suite(.calls) struct StoreImageTests {
  @Test(arguments: TestImages.kinds) func masterReceivesAnImageThatCanBeOpened(
    kind: (name: String, bytes: [UInt8])
  ) async throws {
    let fixture = try OwnerFixture(network: await .withRealMaster())
    let reply = try await fixture.store(kind.bytes, name: "/data/\(kind.name)")
    #expect(!reply.existed)
    let id = try #require(FileID(reply.fileID))
    let stored = try await fixture.network.fetch(id)
    #expect(reply.sealedBytes == UInt64(stored.sealed.count))
    #expect(reply.shadowBytes > reply.sealedBytes, "shadows are redundant")
    #expect(reply.tags?.fileName == kind.name)
    let opener = ImageOpener(keys: TestImages.keys())
    let record = try opener.open(stored.record)
    #expect(record.owner == "mo-1")
    #expect(try opener.file(from: stored.sealed, of: record) == kind.bytes)
    #expect(
      fixture.network.audit.callers(of: ImageOwnerMethods.storeImage, image: id.bytes) == ["person"]
    )
    await fixture.stop()
  }

  @Test func uploadingTheSameFileAgainIsNoChange() async throws {
    let fixture = try OwnerFixture()
    let first = try await fixture.store(TestImages.png())
    let second = try await fixture.store(TestImages.png(), name: "copy.png")
    #expect(second.existed)
    #expect(second.fileID == first.fileID)
    #expect(fixture.master.received().count == 1, "the bytes are sent once")
    #expect(fixture.master.images().count == 1)
    await fixture.stop()
  }

  @Test func masterAnswersEarlyIfTheImageExists() async throws {
    let fixture = try OwnerFixture(network: await .withRealMaster())
    // Larger than the window of a call, so that the early reply arrives while bytes are waiting.
    let file = TestImages.dicom(side: 1400)
    #expect(file.count > ConnectionLimits().streamWindowBytes)
    let first = try await fixture.store(file)
    let second = try await fixture.store(file)
    #expect(second.existed)
    #expect(second.fileID == first.fileID)
    await fixture.stop()
  }

  @Test(arguments: [
    [], Array("a text that somebody called a.png".utf8), Array(TestImages.png().dropLast(30)),
  ]) func undecodableFilesStoreNothing(bytes: [UInt8]) async throws {
    let fixture = try OwnerFixture()
    let error = await fixture.refusal(bytes)
    #expect(error?.code == .invalidArgument)
    #expect([.notAnImage, .undecodableImage].contains(error?.reason))
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 0)
    await fixture.stop()
  }

  @Test func unusableLabelsAreRefused() async throws {
    let fixture = try OwnerFixture()
    let tag = Label(key: "k", value: String(repeating: "v", count: 2000))
    let error = await refusalOf {
      _ = try await fixture.store(TestImages.png(), labels: [tag])
    }
    #expect((error?.code, error?.reason) == (.invalidArgument, .unusableLabels))
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 0)
    await fixture.stop()
  }

  @Test(arguments: [(UInt64.max, Reason.fileTooLarge), (1 << 40, .noRoomForUpload)])
  func tooLargeFilesAreRefusedBeforeTheirBytes(size: UInt64, reason: Reason) async throws {
    let fixture = try OwnerFixture()
    let call = try await fixture.client.open(
      ImageOwnerMethods.storeImage, CallOptions(timeout: .seconds(300)))
    try await call.send(StoreImageHeader(fileBytes: size))
    // No byte of the file has been sent.
    let error = await refusalOf { _ = try await call.receiveOnly() }
    #expect((error?.code, error?.reason) == (.resourceExhausted, reason))
    #expect(fixture.owner.imagesInWork.load == (0, 0, 0))
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 0)
    await fixture.stop()
  }

  @Test func filesOfAnotherLengthThanAnnouncedAreRefused() async throws {
    let fixture = try OwnerFixture()
    for (announced, sent) in [(100, 50), (50, 100)] {
      let call = try await fixture.client.open(
        ImageOwnerMethods.storeImage, CallOptions(timeout: .seconds(300)))
      try await call.send(StoreImageHeader(fileBytes: UInt64(announced)))
      let error = await refusalOf {
        try await call.send(bulk: Array(repeating: 7, count: sent))
        try await call.finishSending()
        _ = try await call.receiveOnly()
      }
      #expect(error?.code == .invalidArgument)
    }
    await fixture.stop()
  }

  @Test func newImagesUseTheRotatedKey() async throws {
    let fixture = try OwnerFixture(keys: TestImages.keys(imageVersions: 3, indexVersions: 2))
    _ = try await fixture.store(TestImages.png())
    let record = try #require(fixture.master.images().values.first).record
    #expect(record.imageKeyVersion == 3)
    #expect(try DataKeyWrap.keyVersion(of: record.wrappedDataKey) == 3)
    #expect(record.pictures.compactMap(\.code).map(\.indexKeyVersion) == [2])
    await fixture.stop()
  }

  @Test func masterSeesNoPlaintext() async throws {
    let fixture = try OwnerFixture()
    let file = TestImages.dicom(side: 128)
    let tag = Label(key: "patient", value: "Erika Mustermann")
    _ = try await fixture.store(file, name: "mustermann-erika.dcm", labels: [tag])
    let received = try #require(fixture.master.received().first)
    let bytes = received.record.encoded() + received.sealed
    for secret in ["mustermann", "Mustermann", "patient", "PHANTOM", "synthetic"] {
      #expect(bytes.firstRange(of: Array(secret.utf8)) == nil, "\(secret)")
    }
    for start in stride(from: 1000, to: file.count - 16, by: 512) {
      let run = Array(file[start..<start + 16])
      if Set(run).count > 4 { #expect(bytes.firstRange(of: run) == nil, "pixels at \(start)") }
    }
    let model = try TestImages.model()
    let plain = model.description(of: try ImageDecoder.decode(file).image)
    #expect(received.record.pictures.compactMap(\.code).allSatisfy { $0.code != plain.code.bits })
    #expect(bytes.firstRange(of: plain.descriptor.bytes) == nil)
    await fixture.stop()
  }
}

@Suite(.calls) struct FaultTests {
  @Test func uploadContinuesWhenTheMasterReturns() async throws {
    let fixture = try OwnerFixture()
    let away = RPCError(.unavailable, "not yet")
    fixture.master.fail(MasterCloudMethods.putObject, with: [away, away])
    #expect(try await !fixture.store(TestImages.png()).existed)
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 3)
    let received = fixture.master.received()
    #expect(Set(received.map(\.sealed)).count == 1, "each attempt sends the same bytes")
    await fixture.stop()
  }

  @Test func refusalsOfTheMasterReachTheCaller() async throws {
    let fixture = try OwnerFixture()
    let full = RPCError(.failedPrecondition, "no slaves", reason: .notEnoughSlaves)
    fixture.master.fail(MasterCloudMethods.putObject, with: [full])
    #expect(await fixture.refusal(TestImages.png()) == full)
    await fixture.stop()
  }

  @Test func callsToASilentMasterEndAtTheDeadline() async throws {
    let fixture = try OwnerFixture()
    fixture.master.stop(MasterCloudMethods.putObject, at: TestGate())
    let error = await fixture.refusal(TestImages.png(), timeout: .seconds(2))
    #expect(error?.code == .deadlineExceeded)
    #expect(fixture.master.images().isEmpty)
    await fixture.stop()
  }

  @Test func cancellingTheCallStopsTheUpload() async throws {
    let fixture = try OwnerFixture()
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.putObject, at: gate)
    let call = try await fixture.open(TestImages.png())
    await gate.reached()
    call.cancel()
    let error = await refusalOf { _ = try await call.receiveOnly() }
    #expect(error?.code == .cancelled)
    await fixture.waitUntilIdle()
    #expect(fixture.master.images().isEmpty)
    await fixture.stop()
  }

  @Test func uploadsBeyondTheQueueAreRefused() async throws {
    let fixture = try OwnerFixture {
      $0.workers = 1
      $0.queueLimit = 1
    }
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.putObject, at: gate)
    // One worker allows 16 images in work. One caller gets 12 of these places.
    let uploads = (0..<13).map { index in
      Task { try await fixture.store(TestImages.png(index)) }
    }
    let inWork = fixture.owner.imagesInWork
    await eventually { inWork.load.places == 12 && inWork.load.waiting == 1 }
    let error = await fixture.refusal(TestImages.png(13))
    #expect((error?.code, error?.reason) == (.resourceExhausted, .queueFull))
    gate.open()
    for upload in uploads { _ = try await upload.value }
    #expect(fixture.master.images().count == 13)
    await fixture.stop()
  }

  @Test func anUploaderOfAnotherSiteIsRefused() async throws {
    let fixture = try OwnerFixture()
    let request = RemoveImageRequest(fileID: try await fixture.store(TestImages.png()).fileID)
    let stranger = try fixture.network.channel(
      to: fixture.server.address, of: .imageOwner, as: .uploader, "north/person")
    let error = await refusalOf {
      _ = try await stranger.unary(
        ImageOwnerMethods.removeImage, request, CallOptions(timeout: .seconds(300)))
    }
    #expect(error?.reason == .otherSite && fixture.master.images().count == 1)
    await fixture.stop()
  }

  @Test func storingNeedsPermission() async throws {
    let fixture = try OwnerFixture()
    let address = fixture.server.address
    let user = try fixture.network.channel(to: address, of: .imageOwner, as: .imageUser, "mu-1")
    let error = await refusalOf {
      _ = try await user.unary(
        ImageOwnerMethods.ownerStatus, Empty(), CallOptions(timeout: .seconds(300)))
    }
    #expect(error?.code == .permissionDenied)
    await fixture.stop()
  }
}
