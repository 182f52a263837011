import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserSearch

/// What leaves a user's daemon without names, given the findings of an owner.
@Suite(.calls) struct PaintedCopyTests {
  private let fixture: UserFixture
  private static let box = ReviewBox(
    region: PictureRegion(width: 16, height: 8), frameWidth: 32, frameHeight: 32)

  init() throws { fixture = try UserFixture { $0.cacheBytes = 64 << 20 } }

  /// A slice whose upper rows have stripes in place of a name.
  private func slice(_ number: Int, patient: Int, frames: Int = 1, type: String = "ORIGINAL")
    -> [UInt8]
  {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.4", .instanceUID: "1.2.\(patient).3.\(number)",
      .studyUID: "1.2.\(patient).1", .seriesUID: "1.2.\(patient).2", .patientID: "ID-\(patient)",
      .modality: "MR", .bodyPart: "KNEE", .photometricInterpretation: "MONOCHROME2",
      DicomTag(0x0008, 0x0008, .cs): type,
    ])
    let numbers: [DicomTag: Int] = [
      .rows: 32, .columns: 32, .samplesPerPixel: 1, .bitsAllocated: 8, .bitsStored: 8, .highBit: 7,
      .pixelRepresentation: 0, .numberOfFrames: frames,
    ]
    for (tag, value) in numbers { set.set(tag, value) }
    set.set(
      .pixelData, bytes: (0..<1024 * frames).map { UInt8(($0 % 2) * 200 + $0 / 32 % 32 + number) })
    return set.file()
  }

  private func store(_ files: [[UInt8]]) async throws -> TestObject {
    let object = try await TestObject(files, isSynthetic: false)
    try await fixture.site.put(object)
    return object
  }

  private func record(_ object: TestObject, _ findings: [FileFinding], isOpen: Bool = true)
    async throws
  {
    let files = zip(object.fileIDs, findings).map { id, finding in
      var file = finding
      file.fileID = id.bytes
      return file
    }
    let series = object.lineage.series
    let (check, pages) = CheckedPixels(SeriesCheck(isOpen: isOpen), files: files).rows
    for (index, page) in pages.enumerated() {
      try await fixture.site.change(.checkPage(series, page: index), .derive) {
        $0.set(page, parent: .series(series))
      }
    }
    try await fixture.site.change(.check(series), .derive) {
      $0.set(check, parent: .series(series))
    }
  }

  private func person(_ role: Role) throws -> Site {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: role, "anna")
    let identity = try #require(Identity(uri: "sfmedir://test/main/\(role.rawValue)/anna"))
    return Site(of: identity, timeouts: CallTimeouts(chosenSeconds: 300)) { _ in channel }
  }

  private func file(_ id: FileID, at site: Site) async -> [UInt8]? {
    var bytes: [UInt8] = []
    let header = try? await site.download(GetFileRequest(fileID: id.bytes)) { bytes += $1 }
    return header.map { _ in bytes }
  }

  private func isStriped(_ file: [UInt8]?) throws -> Bool {
    let object = try DicomObject(file ?? [])
    let pixels = try #require(object.dataSet.bytes(.pixelData))
    return Set(pixels.prefix(16)).count > 1
  }

  private func isStripedFrame(_ id: FileID, at site: Site) async throws -> Bool {
    let request = GetFrameRequest(
      picture: .id(id.bytes), frameNumber: 1, side: 32, withValues: true)
    return try await site.stream(ImageUserMethods.getFrame, request) { call in
      let header = try #require(try await call.receiveMessage())
      let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 20)
      let size = Int(header.bits) / 8
      return bytes[..<size] != bytes[size..<2 * size]
    }
  }

  @Test func nothingUncheckedReachesAResearcher() async throws {
    let object = try await store([slice(1, patient: 1), slice(2, patient: 1)])
    let rita = try person(.researcher)
    #expect(await file(object.fileIDs[0], at: rita) == nil)
    try await record(object, [FileFinding()])
    #expect(await file(object.fileIDs[0], at: rita) != nil)
    #expect(await file(object.fileIDs[1], at: rita) == nil)
    let listed = try await rita.list(ListSeriesRequest(withFiles: true)).files
    #expect(listed.map(\.fileID) == [object.fileIDs[0].bytes])
    let headers = try await rita.stream(
      ImageUserMethods.getHeaders, GetHeadersRequest(fileIDs: [object.lineage.series.bytes])
    ) { call in
      var ids: [[UInt8]] = []
      while let header = try await call.receiveMessage() {
        _ = try await call.receiveBulk(count: header.fileBytes, maximum: 1 << 20)
        ids.append(header.fileID)
      }
      return ids
    }
    #expect(headers == [object.fileIDs[0].bytes])
    await fixture.stop()
  }

  @Test func aReadersFrameForResearchPassesTheGate() async throws {
    let object = try await store([slice(1, patient: 1, frames: 3)])
    let reader = try person(.reader)
    let request = GetFrameRequest(
      picture: .id(object.fileIDs[0].bytes), frameNumber: 1, side: 32, withValues: true)
    func isStriped(for purpose: Purpose) async throws -> Bool {
      let (call, header) = try await reader.with(purpose: purpose).frame(request)
      let bytes = try await call.collect(count: header.sizeBytes)
      let size = Int(header.bits) / 8
      return bytes[..<size] != bytes[size..<2 * size]
    }
    #expect(await refusalOf { _ = try await isStriped(for: .research) }?.reason == .notStored)
    try await record(object, [FileFinding(painted: [Self.box])])
    #expect(try await isStriped(for: .browsing))
    #expect(try await !isStriped(for: .research))
    try await fixture.site.withhold("ID-1")
    _ = try await reader.list(ListSeriesRequest())
    #expect(await refusalOf { _ = try await isStriped(for: .browsing) }?.reason == .notStored)
    #expect(try await isStriped(for: .care))
    await fixture.stop()
  }

  @Test func aNewBoxIsPaintedAlsoInFramesThatAreOpen() async throws {
    let object = try await store([slice(1, patient: 1, frames: 3)])
    let id = object.fileIDs[0]
    let reader = try person(.reader)
    let rita = try person(.researcher)
    try await record(object, [FileFinding()])
    #expect(try await isStripedFrame(id, at: reader))
    #expect(try await isStripedFrame(id, at: rita))
    try await record(object, [FileFinding(painted: [Self.box])])
    #expect(try await !isStripedFrame(id, at: rita))
    #expect(try await !isStriped(file(id, at: rita)))
    #expect(try await isStripedFrame(id, at: reader))
    #expect(await file(id, at: reader) == slice(1, patient: 1, frames: 3))
    await fixture.stop()
  }

  @Test(arguments: [Role.reader, .researcher])
  func anExportSaysWhatItLacksAndWhatIsPainted(role: Role) async throws {
    let many = try await store((0..<20).map { slice($0, patient: 1) })
    let rest = Array(repeating: FileFinding(found: [Self.box, Self.box, Self.box]), count: 18)
    try await record(many, [FileFinding(painted: [Self.box]), FileFinding(isBlocked: true)] + rest)
    #expect(try await fixture.site.view(of: many.fileIDs[0]).check?.pages == 1)
    let head = try await store([slice(1, patient: 2)])
    try await record(head, [FileFinding(isHead: true)], isOpen: false)
    let withheld = try await store([slice(1, patient: 3)])
    try await record(withheld, [FileFinding(isHead: true)], isOpen: false)
    try await fixture.site.withhold("ID-3")

    let site = try person(role).with(purpose: .care)
    var sink = MemorySink()
    try await Export(.filter(SeriesFilter().with(.modality, ["MR"])), pseudonymised: true, at: site)
      .write(to: &sink, from: site)
    #expect(sink.files.count == 19)
    let lines = sink.omissions.split(separator: "\r\n").dropFirst()
      .map { $0.split(separator: ",").prefix(3).joined(separator: " ") }
    let expected = ["left_out blocked 1", "left_out head 1", "painted text 1"]
    #expect(Set(lines) == Set(expected + (role == .reader ? ["left_out withheld 1"] : [])))
    #expect(!sink.omissions.contains(withheld.lineage.series.bytes.hex))
    let copy = try #require(sink.files.first { $0.key.contains(many.fileIDs[0].bytes.hex) }?.value)
    #expect(try !isStriped(copy) && sink.manifest.contains(sha256(copy).hex))
    await fixture.stop()
  }

  /// Returns the files of which a person gets features, or which a search finds.
  private func described(to site: Site) async throws -> Set<[UInt8]> {
    var ids: Set<[UInt8]> = []
    let listed = try await site.list(ListSeriesRequest(withFeatures: true)).series
    ids.formUnion(listed.flatMap(\.features).map(\.fileID))
    let query = slice(1, patient: 9)
    for byCode in [false, true] {
      var header = QueryImagesHeader(count: 10, fileBytes: UInt64(query.count))
      header.byCode = byCode
      try await site.search(header, query: Bulk(bytes: query)) { result, _ in
        ids.insert(result.fileID)
      }
    }
    return ids
  }

  @Test func aResearcherGetsNothingThatIsComputedFromPaintedPixels() async throws {
    let plain = try await store([slice(1, patient: 1)])
    let named = try await store([slice(2, patient: 2)])
    for object in [plain, named] { try await record(object, [FileFinding()]) }
    let rita = try person(.researcher)
    let both = Set([plain, named].map { $0.fileIDs[0].bytes })
    #expect(try await described(to: rita) == both)
    try await record(named, [FileFinding(painted: [Self.box])])
    #expect(try await described(to: rita) == [plain.fileIDs[0].bytes])
    #expect(try await described(to: person(.reader)) == both)
    let listed = try await rita.list(ListSeriesRequest(withFiles: true)).files
    let digested = listed.filter { $0.metadata?.fileDigest.isEmpty == false }
    #expect(listed.count == 2 && digested.map(\.fileID) == [plain.fileIDs[0].bytes])
    let sized = listed.filter { $0.sealedBytes > 0 || $0.metadata?.fileBytes != 0 }
    #expect(sized.map(\.fileID) == [plain.fileIDs[0].bytes])
    let series = try await rita.list(ListSeriesRequest()).series.filter { $0.bytes > 0 }
    #expect(series.map { $0.central?.fileID } == [plain.fileIDs[0].bytes])
    await fixture.stop()
  }

  @Test func aSetWithoutNamesComparesNoPaintedPixels() async throws {
    let copies = [try await store([slice(1, patient: 1)]), try await store([slice(1, patient: 2)])]
    let reader = try person(.reader)
    func joinedPersons(in name: String) async throws -> UInt32 {
      var plan = DatasetPlan(name: name, shares: [50, 0, 50])
      plan.pseudonymised = true
      let set = try await reader.freeze(plan, filter: SeriesFilter(), ids: []).set
      #expect(set.cases == 2)
      return set.joinedPersons
    }
    for object in copies { try await record(object, [FileFinding()]) }
    #expect(try await joinedPersons(in: "plain") > 0)
    try await record(copies[1], [FileFinding(painted: [Self.box])])
    #expect(try await joinedPersons(in: "painted") == 0)
    await fixture.stop()
  }

  @Test func theRowOfALargeSeriesSaysWhichFilesLeaveUnchanged() {
    let ids = (UInt8(0)..<100).map { FileID(marking: sha256([$0])) }
    var files = ids.map { FileFinding(fileID: $0.bytes) }
    files[0].painted = [Self.box]
    var row = CheckedPixels(SeriesCheck(), files: files).rows.check
    let tokens = row.marks + [SeriesCheck.noticed]
    #expect(row.unaltered(among: ids, in: "", tokens: tokens).isEmpty, "a row of format 2")
    row.folding = SeriesCheck.presentFolding
    #expect(row.unaltered(among: ids, in: "", tokens: tokens) == Array(ids[1...]))
    #expect(row.unaltered(among: ids, in: "", tokens: []).isEmpty, "a file is unchecked")
  }

  @Test func theSummaryPictureHidesUncheckedCasesAndPaintsText() async throws {
    let unchecked = try await store([scan(2, patient: 2)])
    let named = try await store([scan(3, patient: 3)])
    let upperHalf = ReviewBox(
      region: PictureRegion(width: 64, height: 32), frameWidth: 64, frameHeight: 64)
    try await record(named, [FileFinding(isHead: true, painted: [upperHalf])], isOpen: false)
    let cases = try await fixture.cases(like: scan(0, patient: 1))
    let hidden = cases.filter(\.hidesPicture).map(\.result.fileID)
    #expect(cases.count == 2 && hidden == [unchecked.fileIDs[0].bytes])
    let shown = try #require(cases.first { !$0.hidesPicture }?.picture)
    #expect(Set(shown.samples.prefix(shown.samples.count * 2 / 5)).count == 1)
    #expect(Set(shown.samples).count > 1)
    await fixture.stop()
  }
}
