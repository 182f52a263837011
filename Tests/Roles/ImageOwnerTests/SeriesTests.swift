import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import RPC
import Similarity
import TestScheduling
import TestSupport
import Testing

@testable import ImageOwner

/// Packs, with a real master.
@Suite(.calls) struct SeriesTests {
  private let fixture: OwnerFixture
  private let files = TestFiles.series(40)
  private var owner: ImageOwner { fixture.owner }

  init() async throws { fixture = try OwnerFixture(network: await .withRealMaster()) }

  /// Returns a reply for each file that the call has stored.
  @discardableResult
  private func store(_ files: [[UInt8]]) async throws -> [StoreImageReply?] {
    let call = try await fixture.client.open(
      ImageOwnerMethods.storeSeries, CallOptions(timeout: .seconds(300)))
    try await call.send(
      StoreSeriesHeader(
        files: files.map { SeriesFile(fileName: "a.dcm", fileBytes: UInt64($0.count)) }))
    for file in files { try await call.send(bulk: file) }
    try await call.finishSending()
    var replies = [StoreImageReply?](repeating: nil, count: files.count)
    while let one = try await call.receiveMessage() { replies[Int(one.index)] = one.reply }
    return replies
  }

  private func stored() async throws -> [[UInt8]] {
    try await store(files).map { try #require($0?.fileID) }
  }

  /// In pages that end inside a pack.
  private func listed(removed: Bool = false) async throws -> [FileEntry] {
    var (request, images) = (ListEntriesRequest(limit: 17, removed: removed), [FileEntry]())
    while true {
      let page = try await fixture.ask(ImageOwnerMethods.listEntries, request)
      images += page.images
      guard page.more, let last = page.images.last else { return images }
      request.after = last.position
    }
  }

  private func records() async throws -> [ObjectRecord] {
    let token = try owner.naming.token(.series, "1.3.1")
    return try await owner.ask(
      MasterCloudMethods.listRecords, .init(selection: .token(token)), .background()
    ).records
  }

  private func keySlice(_ number: UInt32, of pack: ObjectRecord) async throws -> [UInt8] {
    guard case .pack(let file) = try await owner.pictures(of: pack),
      case .whole(let bytes) = try await file(number)
    else { return [] }
    return bytes
  }

  @Test func aSeriesInAnyOrderIsOneRecordAndABrokenFileStaysOut() async throws {
    var sent = files.shuffled()
    sent.insert(Array(TestFiles.series(41)[40].dropLast(999)), at: 7)
    sent.insert([1, 2, 3], at: 9)
    let replies = try await store(sent)
    #expect(replies.indices.filter { replies[$0] == nil } == [7, 9])
    let pack = try #require(try await records().first)
    #expect(try await records().count == 1 && pack.fileCount == 40 && pack.pictures.count == 8)
    #expect(try await listed().map(\.tags?.fileDigest) == files.map { sha256($0) })
    let number = pack.pictures[3].frame
    #expect(try await keySlice(number, of: pack) == files[Int(number)])
    #expect(try await store(files).allSatisfy { $0?.existed == true })
    #expect(try await fixture.store(files[5]).existed)
    await fixture.stop()
  }

  @Test func twoSendersAtOnceStoreEachFileOnce() async throws {
    async let one = store(Array(files[..<30]))
    async let other = store(Array(files[10...]))
    _ = try await (one, other)
    #expect(try await Set(listed().map(\.fileID)).count == 40)
    #expect(try await records().map(\.fileCount).sorted() == [10, 30])
    await fixture.stop()
  }

  @Test func oneFileIsRemovedRestoredAndCorrected() async throws {
    let ids = try await stored()
    #expect(try await fixture.ask(ImageOwnerMethods.removeImage, .init(fileID: ids[3])).existed)
    #expect(try await listed(removed: true).map(\.fileID) == [ids[3]])
    #expect(try await listed().count == 39)
    let asked = CheckInstancesRequest(instanceUids: ["1.4.1.3", "1.4.1.4"])
    #expect(
      try await fixture.ask(ImageOwnerMethods.checkInstances, asked).instances.map(\.intact) == [
        false, true,
      ])
    #expect(try await fixture.store(files[3]).fileID == ids[3])
    #expect(try await listed().count == 40)

    let corrected = TestFiles.series(40, [.patientName: "Right^Name"])
    #expect(try await store(Array(corrected[4...5])).allSatisfy { $0 == nil })
    let reply = try await fixture.store(corrected[4])
    #expect(reply.removedIDs == [ids[4]])
    #expect(try await fixture.ask(ImageOwnerMethods.restoreImage, .init(fileID: ids[4])).existed)
    #expect(try await listed(removed: true).map(\.fileID) == [reply.fileID])
    // A copy that has lost its pixels replaces nothing, also if the stored one is no key slice.
    #expect(try await fixture.store(files[0].dropLast(999)).existed)
    await fixture.stop()
  }

  @Test func labelsReachOneFileOrAll() async throws {
    let ids = try await stored()
    func label(_ target: LabelImagesRequest.Target, _ key: String) async throws -> UInt64 {
      let request = LabelImagesRequest(target: target, labels: [Label(key: key, value: "x")])
      return try await fixture.ask(ImageOwnerMethods.labelImages, request).changed
    }
    #expect(try await label(.fileID(ids[2]), "one") == 1)
    #expect(try await label(.uid("1.4.1.3"), "other") == 1)
    #expect(try await label(.seriesOf(ids[9]), "all") == 40)
    #expect(try await label(.fileID(ids[2]), "one") == 0)
    let keys = try await listed().map { $0.tags?.labels.map(\.key) }
    #expect(keys[1...4] == [["all"], ["all", "one"], ["all", "other"], ["all"]])
    await fixture.stop()
  }

  @Test func newKeysAndModelsAndWithholdingChangeOnlyTheRecord() async throws {
    let ids = try await stored()
    let number = try await records()[0].pictures[0].frame
    _ = try await fixture.ask(ImageOwnerMethods.removeImage, .init(fileID: ids[Int(number)]))
    let withheld = try await fixture.ask(
      ImageOwnerMethods.withholdPatient, .init(patient: "ID-1", withheld: true))
    #expect(withheld.images == 40)
    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    try await owner.keys.refresh()
    #expect(try await owner.rewrap() == 40)
    #expect(try await fixture.restarted(with: TestImages.model(seed: 8)).recode().done == 1)
    let pack = try await records()[0]
    #expect(pack.imageKeyVersion == 2 && pack.withheld && pack.visibleFiles == 39)
    #expect(try await keySlice(number, of: pack) == files[Int(number)])
    await fixture.stop()
  }

  @Test func aMasterCannotExchangeTheFilesOfAPack() async throws {
    let ids = try await stored()
    let (one, other) = try await (
      owner.record(ids[0], .background()), owner.record(ids[1], .background())
    )
    var forged = [one, one, one, one]
    forged[0].files[0].sealed = other.files[0].sealed
    forged[1].files = other.files
    forged[2].files[0].number = 1
    forged[3].files[0].salt = []
    _ = try await owner.opened(one)
    for record in forged {
      await #expect(throws: PipelineError.self) { try await owner.opened(record) }
    }
    await fixture.stop()
  }
}
