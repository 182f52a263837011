import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Imaging
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

/// What the page needs of the user's daemon.
@Suite(.calls) struct ViewerTests {
  @Test func aFrameOfALargeFileComesFromItsOwnStripes() async throws {
    let fixture = try UserFixture { $0.wholeFileBytes = 1 << 20 }
    // Values are sent relative to the frame's least one, so each frame has a 0.
    let frames = (0..<12).map { _ in
      let bytes = [0, 0] + SystemEntropy().bytes((512 << 10) - 2)
      return bytes.withUnsafeBytes { Array($0.bindMemory(to: UInt16.self)) }
    }
    let file = TestFiles.ct(frames: frames, side: 512, number: 1)
    var object = try await TestObject([file], name: "a.dcm", pseudonymises: false)
    let id = object.fileIDs[0]
    // All stripes are destroyed but the header's, and those of the seventh frame.
    let start = Int(object.record.partBytes[0])
    for stripe in [1, 2, 3, 4, 5, 8, 9, 10, 11] { object.bytes[start + stripe << 19 + 9000] ^= 1 }
    try await fixture.site.put(object)
    let (header, bytes) = try await fixture.frame(.id(id.bytes), values: true, number: 7)
    #expect((header.frameNumber, header.frames) == (7, 12))
    #expect(sha256(bytes) == sha256(frames[6].withUnsafeBytes { Array($0) }))
    for (number, reason) in [(UInt32(3), Reason.sealBroken), (13, .noSuchFrame)] {
      let error = await refusalOf {
        _ = try await fixture.frame(.id(id.bytes), number: number)
      }
      #expect(error?.reason == reason)
    }
    await fixture.stop()
  }

  @Test func aFrameHasTheTrueValuesBeyondItsWindow() async throws {
    let fixture = try UserFixture()
    let file = try scan(
      1, patient: 1,
      [
        .modality: "CT", .classUID: "1.2.840.10008.5.1.4.1.1.2",
        DicomTag(0x0028, 0x1052, .ds): "-1024",
        DicomTag(0x0028, 0x1053, .ds): "1.5", DicomTag(0x0028, 0x1050, .ds): "-600",
        DicomTag(0x0028, 0x1051, .ds): "100", DicomTag(0x0028, 0x0030, .ds): "2\\1",
        DicomTag(0x0020, 0x0037, .ds): "0\\1\\0\\-0.6\\0\\-0.8",
      ])
    let id = try await fixture.store(file).bytes
    let (header, bytes) = try await fixture.frame(.id(id), values: true)
    let display = try #require(header.display)
    func words(_ bytes: [UInt8]) -> [Double] {
      bytes.withUnsafeBytes { $0.bindMemory(to: UInt16.self).map(Double.init) }
    }
    let slope = Double(bitPattern: display.slope)
    let intercept = Double(bitPattern: display.intercept)
    #expect(
      words(bytes).map { $0 * slope + intercept }
        == words(file.suffix(64 * 64 * 2)).map { $0 * 1.5 - 1024 })
    #expect(display.hounsfield && Double(bitPattern: display.windowCenter) == -600)
    #expect([display.right, display.down] == ["P", "FR"])
    #expect(
      [header.width, header.height, header.displayWidth, header.displayHeight] == [64, 64, 64, 128])
    #expect(try await ImageDecoder.decode(fixture.frame(.id(id)).bytes).image.height == 128)
    #expect(
      await refusalOf { _ = try await fixture.frame(.id(id), number: 2) }?.reason
        == .noSuchFrame)
    await fixture.stop()
  }

  @Test func aReviewerSeesBehindTheShutterThatThumbnailsHave() async throws {
    let fixture = try UserFixture()
    let file = try scan(
      1, patient: 1,
      [
        DicomTag(0x0018, 0x1600, .cs): "CIRCULAR", DicomTag(0x0018, 0x1610, .is): "10\\10",
        DicomTag(0x0018, 0x1612, .is): "9",
      ])
    let id = try await fixture.store(file).bytes
    // The second round comes from the cache.
    for isRaw in [false, true, false, true] {
      let call = try await fixture.client.open(ImageUserMethods.getFrame, fixture.options)
      try await call.sendLast(
        GetFrameRequest(picture: .id(id), side: 256, asPng: true, isRaw: isRaw))
      let header = try #require(try await call.receiveMessage())
      let png = try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 20)
      let lowerHalf = try ImageDecoder.decode(png).image.samples.suffix(32 * 64)
      #expect(lowerHalf.contains { $0 > 0 } == isRaw)
    }
    await fixture.stop()
  }

  @Test func withheldPatientsAndTheQuerysOwnAreLeftOut() async throws {
    let fixture = try UserFixture()
    var ids: [FileID] = []
    for (index, patient) in [(1, 1), (2, 2), (3, 3), (0, 4)] {
      ids.append(try await fixture.store(scan(index, patient: patient)))
    }
    try await fixture.site.withhold("ID-2")
    let consented = SeriesFilter(consented: true)
    // Patient 4 has the query's own picture.
    let found = try await fixture.search(scan(0, patient: 1)) {
      $0.filter = consented
      $0.otherPatients = true
    }
    #expect(found.results.map(\.fileID) == [ids[2].bytes])
    #expect(try await fixture.search(scan(0, patient: 1)).results.count == 4)
    #expect(try await fixture.listing(ListSeriesRequest(filter: consented)).items.count == 3)
    #expect(
      try await fixture.listing(ListSeriesRequest(filter: consented, ids: [ids[1].bytes]))
        .items.isEmpty)
    #expect(
      await refusalOf { _ = try await fixture.frame(.id(ids[1].bytes)) }?.reason
        == .notStored)
    await fixture.stop()
  }

  @Test func pagesAndCountsCoverEachSeriesOnce() async throws {
    let fixture = try UserFixture()
    for index in 0..<5 {
      try await fixture.store(
        scan(index, patient: index, [.sex: index < 2 ? "M" : "F"]), labels: ["grade": "2"])
    }
    var request = ListSeriesRequest(limit: 2)
    var sizes = [Int]()
    repeat {
      let page = try await fixture.listing(request)
      sizes.append(page.items.count)
      request.cursor = page.nextCursor
    } while !request.cursor.isEmpty
    #expect(sizes == [2, 2, 1])
    let counts = try await fixture.listing(
      ListSeriesRequest(filter: SeriesFilter().with(.sex, ["F"]), limit: 1, withCounts: true)
    ).counts
    let texts = counts?.values.map { "\($0.filter) \($0.value) \($0.series)" }.sorted()
    #expect(counts?.series == 3)
    #expect(
      texts == [
        "body_part HEAD 3", "label grade=2 3", "modality MR 3", "plane axial 3", "sex F 3",
        "site main 3",
      ])
    await fixture.stop()
  }

  @Test func anotherSiteGetsAllSlicesThatTheOwnerShares() async throws {
    let network = try TestNetwork()
    try await network.publish(
      TestImages.keys(grants: [Grant(collection: "main:research", site: "north")]))
    let fixture = try UserFixture(
      keys: TestImages.keys(site: "north"), network: network, node: "north/mu-1")
    for index in 1...7 {
      let id = try await fixture.store(scan(index, patient: 2), into: "research")
      _ = try await fixture.frame(.id(id.bytes))
    }
    let closed = try await fixture.store(scan(9, patient: 3))
    #expect(
      await refusalOf { _ = try await fixture.frame(.id(closed.bytes)) }?.reason
        == .notStored)
    await fixture.stop()
  }
}
