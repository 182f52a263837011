import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Imaging
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

@Suite(.calls, .teardown) struct StoreTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  @Test func theMasterReceivesFilesThatCanBeOpened() async throws {
    for kind in TestImages.kinds {
      let reply = try await fixture.store(kind.bytes, name: "/data/\(kind.name)")
      let stored = try await fixture.fetch(reply.fileID)
      #expect(!reply.existed && reply.metadata?.fileName == kind.name)
      #expect(reply.sealedBytes == stored.view.record.sealedBytes)
      #expect(reply.shadowBytes > reply.sealedBytes, "shadows are redundant")
      #expect(stored.view.record.site == "main" && stored.file == kind.bytes)
      #expect(
        stored.view.lineage.subjects.map(\.bytes) == [
          reply.patientID, reply.studyID, reply.seriesID,
        ])
      #expect(
        fixture.network.audit.callers(of: ImageOwnerMethods.store, file: reply.fileID) == [
          "person"
        ])
    }
  }

  @Test(arguments: [false, true]) func uploadingTheSameFileAgainIsNoChange(isDicom: Bool)
    async throws
  {
    let file =
      isDicom ? TestImages.dicom() : TestImages.png() + [UInt8](repeating: 0, count: 256 << 10)
    let first = try await fixture.store(file)
    let second = try await fixture.store(file, name: "copy")
    #expect(second.existed)
    #expect(second.fileID == first.fileID)
    #expect(fixture.master.uploads.count == 1, "the bytes are sent once")
    #expect(try await fixture.network.status().files == 1)
  }

  @Test func unusableLabelsAreRefused() async throws {
    let label = Label(key: "k", value: String(repeating: "v", count: 2000))
    let error = await refusalOf {
      _ = try await fixture.store(TestImages.png(), labels: [label])
    }
    #expect((error?.code, error?.reason) == (.invalidArgument, .unusableLabels))
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 0)
  }

  @Test func masterSeesNoPlaintext() async throws {
    let file = TestImages.dicom(side: 128)
    let label = Label(key: "patient", value: "Erika Mustermann")
    _ = try await fixture.store(file, name: "mustermann-erika.dcm", labels: [label])
    let header = try #require(fixture.master.requests(MasterCloudMethods.putObject).first)
    let record = try #require(header.record)
    let bytes = header.encoded() + fixture.master.uploads[0]
    for secret in ["mustermann", "Mustermann", "patient", "PHANTOM", "synthetic"] {
      #expect(bytes.firstRange(of: Array(secret.utf8)) == nil, "\(secret)")
    }
    for start in stride(from: 1000, to: file.count - 16, by: 512) {
      let run = Array(file[start..<start + 16])
      if Set(run).count > 4 { #expect(bytes.firstRange(of: run) == nil, "pixels at \(start)") }
    }
    let model = try TestImages.model()
    let plain = model.description(of: try ImageDecoder.decode(file).image)
    #expect(record.pictures.compactMap(\.code).allSatisfy { $0.code != plain.code.bits })
    #expect(bytes.firstRange(of: plain.descriptor.bytes) == nil)
  }

  @Test func uploadContinuesWhenTheMasterReturns() async throws {
    let away = RPCError(.unavailable, "not yet")
    fixture.master.fail(MasterCloudMethods.putObject, with: [away, away])
    #expect(try await !fixture.store(TestImages.png()).existed)
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 3)
    #expect(Set(fixture.master.uploads).count == 1, "each attempt sends the same bytes")
  }

  @Test func refusalsOfTheMasterReachTheCaller() async throws {
    let full = RPCError(.failedPrecondition, "no slaves", reason: .notEnoughSlaves)
    fixture.master.fail(MasterCloudMethods.putObject, with: [full])
    #expect(await fixture.refusal(TestImages.png())?.reason == full.reason)
  }

  @Test func callsToASilentMasterEndAtTheDeadline() async throws {
    fixture.master.stop(MasterCloudMethods.putObject, at: TestGate())
    let error = await refusalOf {
      let call = try await fixture.open(TestImages.png(), timeout: .seconds(2))
      if let failure = try await call.receiveMessage()?.failure { throw failure.error }
    }
    #expect(error?.code == .deadlineExceeded)
    #expect(try await fixture.network.status().files == 0)
  }

  @Test func cancellingTheCallStopsTheUpload() async throws {
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.putObject, at: gate)
    let call = try await fixture.open(TestImages.png())
    await gate.reached()
    call.cancel()
    let error = await refusalOf { _ = try await call.receiveOnly() }
    #expect(error?.code == .cancelled)
    await fixture.waitUntilIdle()
    #expect(try await fixture.network.status().files == 0)
  }

  @Test func anUploadWhoseAnswerIsLostTakesEffectOnce() async throws {
    // Larger than the window of a call, so that the master's early answer finds bytes waiting.
    var large = slice()
    large.set(
      DicomTag(0x0029, 0x1010, .ob),
      bytes: SystemEntropy().bytes(ConnectionLimits().streamWindowBytes + 99_000))
    fixture.master.loseAnswer(of: MasterCloudMethods.putObject)
    let reply = try await fixture.store(large)
    #expect(!reply.existed && fixture.master.calls(MasterCloudMethods.putObject) == 2)
    #expect(try await fixture.views(reply.seriesID).count == 1)
  }

  @Test func aFileThatDoesNotFitIntoMemoryComesBack() async throws {
    let small = try OwnerFixture(beside: fixture) { $0.wholeFileBytes = 100_000 }
    let files = [TestImages.dicom(side: 600), TestImages.png()]
    for (reply, file) in zip(try await small.store(all: files), files) {
      #expect(try await fixture.fetch(reply.fileID).file == file)
    }
  }

  @Test func undecodableFilesStoreNothing() async throws {
    let files = [
      [], Array("a text that somebody called a.png".utf8), Array(TestImages.png().dropLast(30)),
    ]
    let reasons = try await fixture.store(all: files, name: "a.png").map(\.failure?.error.reason)
    #expect(reasons == [.undecodablePicture, .noPicture, .undecodablePicture])
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 0)
  }

  @Test(arguments: [(UInt64.max, Reason.fileTooLarge), (1 << 40, .noRoomForUpload)])
  func tooLargeFilesAreRefusedAtTheirStart(size: UInt64, reason: Reason) async throws {
    let error = await refusalOf {
      let call = try await fixture.open(
        size == .max ? [] : TestImages.dicom(side: 256), announcing: size)
      if let failure = try await call.receiveMessage()?.failure { throw failure.error }
    }
    #expect((error?.code, error?.reason) == (.resourceExhausted, reason))
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 0)
  }

  @Test(arguments: [50, 150]) func aFileOfAnotherLengthThanAnnouncedEndsTheStream(sent: Int) async {
    let error = await refusalOf {
      let call = try await fixture.open(Array(repeating: 7, count: sent), announcing: 100)
      try await call.finishSending()
      _ = try await call.receiveMessage()
    }
    #expect(error?.code == .invalidArgument)
  }

  @Test func aLonePictureIsLookedUpOnlyIfItWasStoredBefore() async throws {
    #expect(try await !fixture.store(TestImages.png()).existed)
    // An owner's first change asks for the cluster's level.
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 1)
    let commit = fixture.master.requests(MasterCloudMethods.putObject).first?.commit
    #expect(Set(commit?.conditions.map(\.kind) ?? []) == [.study, .series, .typed])
    #expect(try await fixture.store(TestImages.png()).existed)
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 2)
    #expect(try await fixture.network.status().files == 1)
  }

  @Test func aSenderThatPausesGetsItsAnswer() async throws {
    let hasty = try OwnerFixture(beside: fixture) { $0.seriesPause = .milliseconds(20) }
    let call = try await hasty.open(slice().file())
    let reply = try #require(await call.receiveMessage())
    #expect(try await fixture.fetch(reply.fileID).file == slice().file())
  }

  @Test func newFilesUseTheRotatedKeys() async throws {
    try await fixture.network.publish(TestImages.keys(imageVersions: 3, indexVersions: 2))
    try await fixture.owner.keys.refresh()
    let record = try await fixture.view(fixture.store(TestImages.png()).fileID).record
    #expect(record.rows.map { UInt32(bigEndian: $0.sealed, at: 1) } == [3, 3, 3, 3, 3])
    #expect(record.pictures.map(\.code?.indexKeyVersion) == [2])
  }

  @Test func uploadsBeyondTheQueueAreRefused() async throws {
    let busy = try OwnerFixture(beside: fixture) { $0.queueLimit = 1 }
    let inWork = busy.owner.filesInWork
    var passes: [AdmissionPass] = []
    for number in 0..<busy.owner.limits.filesInWork {
      passes.append(try await inWork.enter(for: fixture.network.identity(.uploader, "p\(number)")))
    }
    async let waiting = busy.store(TestImages.png())
    await eventually { inWork.load.waiting == 1 }
    #expect(await busy.refusal(TestImages.png(1))?.reason == .queueFull)
    for pass in passes { pass.leave() }
    #expect(try await !waiting.existed)
  }

  @Test func otherSitesAndOtherRolesAreRefused() async throws {
    let id = try await fixture.store(TestImages.png()).fileID
    let outsider = try fixture.called(by: .uploader, "north/person")
    #expect(await refusalOf { try await outsider.remove(id) }?.reason == .otherSite)
    #expect(
      try await fixture.called(by: .imageUser, "mu-1").refusal(TestImages.png(1))?.code
        == .permissionDenied)
    #expect(try await fixture.listed().map(\.fileID) == [id])
  }
}
