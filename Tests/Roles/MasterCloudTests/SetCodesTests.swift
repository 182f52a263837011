import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

extension SampleObject {
  func recoding(_ code: MaskedCode) -> RecodedObject {
    let picture = SearchablePicture(frame: 0, code: code, entropy: SeededEntropy(seed: 99))
    return RecodedObject(objectID: id, previousDigest: record.revision, pictures: [picture])
  }
}

@Suite(.calls, .teardown) struct SetCodesTests {
  private let harness: MasterHarness
  private let old = MaskedCode(test: 0)
  private let new = MaskedCode(test: 0, codeSpace: "new")

  init() async throws {
    let keys = KeySource.unchanging(.master(versions: 2, codeSpaces: ["radiology-1", "new"]))
    harness = try await MasterHarness(slaves: 3, keys: keys, background: false) { $0.undoDays = 14 }
    try await harness.master.state.fillIndex()
  }

  private func skipped(_ objects: RecodedObject...) async throws -> UInt32 {
    try await harness.owner.ask(MasterCloudMethods.setCodes, .init(objects: objects)).skipped
  }

  private func changes(after earlier: ObjectChanges?) async throws -> ObjectChanges? {
    let request = StreamChangesRequest(position: earlier?.position)
    return try await harness.user.collect(MasterCloudMethods.streamChanges, request).last
  }

  private func found(_ codes: [MaskedCode]) async throws -> [[UInt8]] {
    let request = SearchCodesRequest(codes: codes, count: 9)
    return try await harness.user.collect(MasterCloudMethods.searchCodes, request).compactMap(
      \.record?.objectID)
  }

  @Test func newCodesReachReadersAndTheIndexOnce() async throws {
    let one = try await harness.store(SampleObject(1))
    let two = try await harness.store(SampleObject(2))
    var read = try await changes(after: nil)
    for expected: [String] in [["new", "new"], []] {
      #expect(try await skipped(one.recoding(new), two.recoding(new)) == 0)
      read = try await changes(after: read)
      let spaces = read?.changes.map { $0.record?.coding.codeSpace ?? "" }
      #expect(spaces == expected)
    }
    #expect(try await found([old]).isEmpty)
    #expect(try await found([new]).count == 2)
    let listed = try await harness.owner.ask(
      MasterCloudMethods.listRecords, .init(selection: .coding(Coding(codeSpace: "new")), limit: 1))
    #expect(listed.records.count == 1 && listed.more)
  }

  @Test func anOwnerReachesOnlyItsOwnObjects() async throws {
    let own = try await harness.store(SampleObject(1))
    let foreign = SampleObject(2)
    _ = try await foreign.put(on: harness.channel(.imageOwner, "north/mo-1"))
    let refusal = await rpcError { try await skipped(own.recoding(new), foreign.recoding(new)) }
    #expect(refusal?.reason == .notOwner)
    #expect(try await found([new]).isEmpty)
    #expect(try await fetch(own.fileID, on: harness.owner).bytes == own.sealed)
    #expect(
      await rpcError { try await fetch(foreign.fileID, on: harness.owner) }?.code == .notFound)
    let counts = try await harness.owner.ask(MasterCloudMethods.countCodes, Empty()).counts
    #expect(counts == [CodingCount(coding: own.record.coding, files: 1)])
  }

  @Test func concurrentChangesAreNotUndone() async throws {
    let object = try await harness.store(SampleObject(1))
    var otherFrame = object.recoding(new)
    otherFrame.pictures[0].frame = 1
    #expect(try await skipped(otherFrame, SampleObject(2).recoding(new)) == 2)
    #expect(await rpcError { try await skipped(otherFrame, otherFrame) }?.code == .invalidArgument)
    let unknown = object.recoding(MaskedCode(test: 0, codeSpace: "unknown"))
    #expect(await rpcError { try await skipped(unknown) }?.reason == .unknownCodeSpace)
    #expect(try await skipped(object.recoding(new)) == 0)
    #expect(try await skipped(object.recoding(old)) == 1)
    #expect(try await found([new]) == [object.id])
  }

  @Test func anAddedPictureNeedsAFileAFreePlaceAndTheSameModel() async throws {
    let object = try await harness.store(SampleObject(1))
    func adding(file: UInt32 = 0, frame: UInt32 = 1, _ code: MaskedCode) -> RecodedObject {
      var change = object.recoding(code)
      change.adds = true
      change.pictures[0].encoder = object.record.coding.encoder
      change.pictures[0].file = file
      change.pictures[0].frame = frame
      return change
    }
    for wrong in [adding(file: 1, old), adding(frame: 0, old), adding(new)] {
      #expect(try await skipped(wrong) == 1)
    }
    #expect(try await skipped(adding(old)) == 0)
    #expect(try await changes(after: nil)?.changes.first?.record?.pictures.map(\.frame) == [0, 1])
  }

  @Test func aUserGetsTheIDsOfTheMiddleFileAndOfThoseWithPictures() async throws {
    let object = try await harness.store(SampleObject(1, files: 7))
    var change = object.recoding(old)
    change.adds = true
    change.pictures[0].encoder = object.record.coding.encoder
    change.pictures[0].file = 5
    #expect(try await skipped(change) == 0)
    let expected = [0, 3, 5].map {
      ObjectFile(number: $0, fileID: object.record.files[Int($0)].fileID)
    }
    #expect(try await changes(after: nil)?.changes.first?.record?.files == expected)
  }
}
