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

extension TestImage {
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

  private func skipped(_ images: RecodedObject...) async throws -> UInt32 {
    try await harness.owner.ask(MasterCloudMethods.setCodes, .init(images: images)).skipped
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
    let (one, two) = try await (harness.store(TestImage(1)), harness.store(TestImage(2)))
    var read = try await changes(after: nil)
    for expected: [String] in [["new", "new"], []] {
      #expect(try await skipped(one.recoding(new), two.recoding(new)) == 0)
      read = try await changes(after: read)
      let spaces = read?.changes.map { $0.record?.coding.codeSpace ?? "" }
      #expect(spaces == expected)
    }
    #expect(try await found([old]).isEmpty)
    #expect(try await found([new]).count == 2)
    let earlier = try await harness.master.state.read { try $0.supersededTable.superseded(one.id) }
    #expect(earlier?.pictures == one.record.pictures)
  }

  @Test func anOwnerReachesOnlyItsOwnImages() async throws {
    let (own, foreign) = (try await harness.store(TestImage(1)), TestImage(2))
    _ = try await foreign.put(on: harness.channel(.imageOwner, "mo-2"))
    let refusal = await rpcError { try await skipped(own.recoding(new), foreign.recoding(new)) }
    #expect(refusal?.reason == .notOwner)
    #expect(try await found([new]).isEmpty)
    #expect(try await fetch(own.id, on: harness.owner).bytes == own.sealed)
    #expect(await rpcError { try await fetch(foreign.id, on: harness.owner) }?.code == .notFound)
    let counts = try await harness.owner.ask(MasterCloudMethods.countCodes, Empty()).counts
    #expect(counts == [CodingCount(coding: own.record.coding, images: 1)])
  }

  @Test func concurrentChangesAreNotUndone() async throws {
    let images = (1...4).map { TestImage($0) }
    for image in images[..<3] { _ = try await harness.store(image) }
    try await harness.owner.ask(MasterCloudMethods.resealImage, images[1].resealing())
    _ = try await harness.owner.delete(images[2].removal)
    for image in images[1...] { #expect(try await skipped(image.recoding(new)) == 1) }
    var (otherKey, otherFrame) = (images[0].recoding(new), images[0].recoding(new))
    otherKey.pictures[0].sealedDescriptor[4] = 2
    otherFrame.pictures[0].frame = 1
    for image in [otherKey, otherFrame] { #expect(try await skipped(image) == 1) }
    #expect(await rpcError { try await skipped(otherKey, otherFrame) }?.code == .invalidArgument)
    let unknown = images[0].recoding(MaskedCode(test: 0, codeSpace: "unknown"))
    #expect(await rpcError { try await skipped(unknown) }?.reason == .unknownCodeSpace)
    #expect(try await skipped(images[0].recoding(new)) == 0)
    let late = await rpcError {
      try await harness.owner.ask(MasterCloudMethods.resealImage, images[0].resealing())
    }
    #expect(late?.reason == .recordChanged)
    #expect(try await found([new]) == [images[0].id])
  }

}
