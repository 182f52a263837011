import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerCore
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import SiteRules
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import CommandLineTool

/// A site's attachments on their way from one owner to another.
@Suite(.calls, .teardown) struct TransferTests {
  private let old: OwnerFixture
  private let new: OwnerFixture
  private let scratch: TemporaryDirectory
  /// The uploaded files by their digests.
  private let contents = Locked<[[UInt8]: [UInt8]]>([:])

  private static let box = ReviewBox(
    region: PictureRegion(width: 8, height: 4), frameWidth: 16, frameHeight: 16)
  private static let setID = [UInt8](repeating: 7, count: 8)

  init() throws {
    let roles: Set<Role> = [.uploader, .reader, .admin]
    old = try OwnerFixture(checksPixels: true).called(by: roles, "ada")
    new = try OwnerFixture(checksPixels: true).called(by: roles, "ada")
    scratch = try TemporaryDirectory()
  }

  /// Stores a picture in a study and a series of this number.
  @discardableResult
  private func store(_ number: Int, _ changes: [DicomTag: String] = [:]) async throws
    -> (reply: StoreReply, digest: [UInt8])
  {
    let own: [DicomTag: String] = [
      .studyUID: "1.8.\(number)", .seriesUID: "1.9.\(number)", .accession: "A-\(number)",
    ]
    let bytes = slice(number, shade: number, own.merging(changes) { $1 }).file()
    contents.withLock { $0[sha256(bytes)] = bytes }
    return (try await old.store(bytes, name: "a.dcm"), sha256(bytes))
  }

  /// Writes the export of an owner's site, and reads it.
  private func export(_ owner: OwnerFixture, to name: String) async throws -> SiteExport {
    let site = try owner.site
    let files = try await site.allFiles()
    let tables = try await SiteTables(at: site, of: files, lists: [])
    var manifest = ExportManifest()
    for file in files {
      let digest = try #require(file.metadata?.fileDigest)
      let row = CaseSummary(SeriesEntry(central: file))
      manifest.add(file, in: row, path: digest.hex, problem: "")
      try scratch.write("\(name)/\(digest.hex)", contents.withLock { $0[digest] ?? [] })
    }
    try scratch.write("\(name)/manifest.csv", manifest.bytes)
    #expect(try await tables.writeRemovedFiles(to: scratch.path(name), from: site) == [])
    #expect(tables.attachments.omissions == [])
    try tables.write(to: scratch.path(name))
    return try SiteExport(folder: scratch.path(name), site: "main")
  }

  /// Imports a folder, and calls `pause` when its files are stored.
  private func take(_ export: SiteExport, pause: () async throws -> Void = {}) async throws {
    let command = try ImportCommand.parse(["folder"])
    let site = try new.site
    var attachments = AttachmentImport(export, at: site)
    let files = try await command.store(export, &attachments, at: site, Output(json: false))
    #expect(files.problems == [] && files.report.allStored)
    try await pause()
    let problems = try await command.attach(export, &attachments, to: files.outcomes, at: site)
    #expect(problems == [])
  }

  private func doubts() async throws -> [StudyDoubtReason] {
    try await new.listed().flatMap(\.doubts).map(\.reason)
  }

  private func freeze(_ digest: [UInt8]) async throws {
    let content = DatasetCase(number: 1, person: 1, split: .train)
    let one = CarriedCase(datasetID: Self.setID, name: "paper", version: 1, content: content)
    let set = Dataset(id: Self.setID, name: "paper", version: 1, shares: [100, 0, 0], cases: 1)
    for item in [
      Carried(subjects: [digest], value: .datasetCase(one)), .init(value: .dataset(set)),
    ] {
      #expect(try await old.site.take([item])[0].failure == nil)
    }
  }

  @Test func eachAttachmentThatFollowsATransferHasATable() {
    for attachment in StudyAttachment.allCases {
      let follows = attachment.fate(at: .transfer) == .follows
      #expect((attachment.exportTable != nil) == follows, "\(attachment)")
    }
  }

  @Test func protectionsAndResultsMoveAndNothingLeavesBeforeThem() async throws {
    let blocked = try await store(1).reply
    let boxed = try await store(2).reply
    let doubted = try await store(3).digest
    try await store(4)
    try await old.pass("pixels")
    try await old.decide(.block, blocked.seriesID)
    try await old.decide(ReviewChange(id: boxed.fileID, add: [Self.box]))
    try await old.decide(ReviewChange(scope: .device, id: boxed.fileID, add: [Self.box]))
    try await old.label(.id(boxed.studyID), ["diagnosis": "Quastenberg sign"])
    try await old.decide(.block, diagnosis: "Quastenberg sign")
    let doubt = CarriedDoubt(doubt: StudyDoubt(reason: .takenBack))
    _ = try await old.site.take([Carried(subjects: [doubted], value: .doubt(doubt))])
    let result = LabelChange(
      target: SubjectTarget(name: .accession("A-9")),
      labels: [Label(key: "report", value: "Fracture.")], waits: true)
    _ = try await old.site.label([result])

    let first = try await export(old, to: "old")
    #expect(first.attachments.count == 6)
    try await take(first) {
      let open = try await doubts()
      #expect(open == Array(repeating: .unfinishedImport, count: 3))
    }
    try await take(first)
    try await new.pass("pixels")
    #expect(try await doubts() == [.takenBack])
    #expect(try await new.site.review.pictures(of: blocked.fileID).pictures[0].state == .blocked)
    #expect(try await new.site.waitingReports().map(\.accession) == ["A-9"])
    let second = try await export(new, to: "new")
    #expect(second.attachments.filter(\.isProtection) == first.attachments.filter(\.isProtection))
  }

  @Test func theBlockThatACorrectedCopyBorrowsMoves() async throws {
    let first = try await store(1).reply
    try await old.pass("pixels")
    try await old.decide(.block, first.fileID)
    let corrected = try await store(1, [.seriesUID: "1.9.77"]).reply
    try await take(export(old, to: "old"))
    try await new.pass("pixels")
    #expect(try await new.site.review.pictures(of: corrected.fileID).pictures[0].state == .blocked)
  }

  private func omissions() async throws -> [String] {
    let site = try old.site
    let files = try await site.allFiles()
    return try await SiteTables(at: site, of: files, lists: []).attachments.omissions
  }

  @Test func theProtectionsOfRemovedFilesAreNamedUnlessTheFilesMove() async throws {
    let blocked = try await store(1).reply
    let boxed = try await store(2).reply
    let frozen = try await store(3)
    let held = try await store(4, [.patientID: "P-3", .patientName: "HELD"]).reply
    let released = try await store(5).reply
    try await old.pass("pixels")
    try await freeze(frozen.digest)
    try await old.decide(.block, blocked.seriesID)
    try await old.decide(ReviewChange(id: boxed.fileID, add: [Self.box]))
    for one in [frozen.reply, held, released] { try await old.decide(.block, one.fileID) }
    try await old.decide(.release, released.fileID)
    for one in [blocked, boxed, frozen.reply, held, released] { try await old.remove(one.studyID) }
    try await old.hold(.patient("P-3"))
    let named = try await omissions().map { line in String(line.prefix { $0 != ";" }) }
    let block = "the block of the removed series \(blocked.seriesID.shortID) cannot move"
    let box = "the box of the removed file \(boxed.fileID.shortID) cannot move"
    #expect(named == [block, box])
    for one in [blocked, boxed] { try await old.remove(one.studyID, restores: true) }
    #expect(try await omissions() == [])
  }

  @Test func theBlockOfAReplacedSeriesIsNoOmission() async throws {
    let first = try await store(1).reply
    try await old.pass("pixels")
    try await old.decide(.block, first.seriesID)
    try await store(1, [.seriesUID: "1.9.77"])
    #expect(try await omissions() == [])
  }

  @Test func aliasesThatCannotMoveAreNamed() {
    func count(stating id: String, of ids: [String], isMixed: Bool) -> Int {
      var record = PatientRecord(aliases: ids.map { PatientAlias(id: $0) })
      if isMixed { record.doubts = [PatientDoubt(reason: .mixed)] }
      var file = FileEntry(fileID: [1], patientID: [2], patient: record)
      var metadata = FileMetadata(fileDigest: [3])
      metadata.dicom = DicomAttributes(patientID: id)
      file.metadata = metadata
      var table = AttachmentTable()
      table.add([file])
      return table.omissions.count
    }
    #expect(count(stating: "P-1", of: ["P-1", "P-2"], isMixed: false) == 0)
    #expect(count(stating: "P-1", of: ["P-1", "P-1"], isMixed: true) == 0)
    #expect(count(stating: "P-1", of: ["P-1", "P-2"], isMixed: true) == 1)
    #expect(count(stating: "P-3", of: ["P-1", "P-2"], isMixed: false) == 1)
  }

  @Test func anAliasThatNoFileStatesMoves() async throws {
    let former = try await store(1, [.patientID: "OLD"]).reply
    let present = try await store(2, [.patientID: "NEW"]).reply
    try await old.decide(.merge, [former.patientID], into: present.patientID)
    try await old.remove(former.studyID)
    try await take(export(old, to: "old"))
    #expect(try await new.patient(present.studyID).record?.patientIDs == ["NEW", "OLD"])
  }

  @Test func announcedValuesAndDoubtedMergesMove() async throws {
    let anna = try await store(1, .anna).reply
    try await store(2, .bernd)
    let rename = PatientAnnouncement(kind: .update, numbers: [.init(id: "100")], name: "Dorn^Anna")
    let merge = PatientAnnouncement(
      kind: .merge, numbers: [.init(id: "100")], formerNumbers: [.init(id: "200")])
    let request = AnnouncementRequest(announcements: [rename, merge])
    _ = try await old.ask(ImageOwnerMethods.announcePatients, request)
    try await take(export(old, to: "old"))
    #expect(try await new.patient(anna.studyID).record?.aliases.first?.name == "Dorn^Anna")
    #expect(try await new.doubts(of: anna.studyID) == [.announcedConflict])
    let replay = try await new.ask(ImageOwnerMethods.announcePatients, request)
    #expect(replay.outcomes.map(\.result) == [.unchanged, .unchanged])
  }

  @Test func aFormerPatientsObjectionStaysWithTheCorrectedStudy() async throws {
    try await store(1, .anna)
    try await old.withhold("100")
    let own = try await store(2, .bernd).reply
    let corrected = try await store(1, .bernd).reply
    try await take(export(old, to: "old"))
    #expect(try await new.areWithheld([corrected, own]) == [true, false])
    try await new.withhold("200", false)
    #expect(try await new.areWithheld([corrected]) == [false])
  }

  @Test func anImportEndsNoBlockOfItsOwnSite() async throws {
    let stored = try await store(1).reply
    try await old.pass("pixels")
    try await old.decide(.release, stored.fileID)
    let folder = try await export(old, to: "old")
    try await take(folder)
    try await new.decide(.block, stored.fileID)
    try await take(folder)
    try await new.pass("pixels")
    #expect(try await new.site.review.pictures(of: stored.fileID).pictures[0].state == .blocked)
  }

  @Test func theRemovedFilesOfHoldsAndSetsMoveAndStayRemoved() async throws {
    let frozen = try await store(1).digest
    try await freeze(frozen)
    let corrected = try await store(1, [.patientID: "P-2", .patientName: "BERG"]).digest
    let held = try await store(2, [.patientID: "P-3", .patientName: "HELD"])
    try await old.label(.id(held.reply.studyID), ["finding": "claimed"])
    try await old.remove(held.reply.studyID)
    try await old.hold(.patient("P-3"))
    try await old.remove(store(3, [.patientID: "P-4", .patientName: "FREE"]).reply.studyID)

    let first = try await export(old, to: "old")
    #expect(Set(first.removed.map(\.digest)) == [frozen, held.digest])
    for _ in 0..<2 { try await take(first) }
    let visible = try await new.site.allFiles()
    #expect(visible.map(\.metadata?.fileDigest) == [corrected])
    #expect(visible.map(\.namesFormerPatient) == [false])
    #expect(try await doubts() == [])
    let second = try await export(new, to: "new")
    #expect(Set(second.removed.map(\.digest)) == [frozen, held.digest])
    let labels = second.labelsOfRemovedFiles.flatMap(\.labels)
    #expect(labels == [Label(key: "finding", value: "claimed")])
    #expect(second.attachments.filter { $0.datasetID != nil }.map(\.subjects) == [[frozen]])
  }

  /// Describes the patient of each study.
  private func people(of studies: [StoreReply], at owner: OwnerFixture) async throws -> [String] {
    var lines: [String] = []
    for study in studies {
      let patient = try await owner.patient(study.studyID)
      let record = patient.record ?? PatientRecord()
      let counts = "\(patient.studies.count) studies, \(record.doubts.count) doubts"
      lines.append("\(record.aliases.map(\.id)), \(counts)")
    }
    return lines
  }

  @Test func twoPatientsWithOneAliasBothKeepIt() async throws {
    var studies: [StoreReply] = []
    for (number, person) in zip(1..., [Person.anna, .anna, .bernd]) {
      studies.append(try await store(number, person).reply)
    }
    try await old.decide(.move, [studies[1].studyID], into: studies[2].patientID)
    try await old.decide(.split, [studies[1].studyID])
    let expected = try await people(of: studies, at: old)
    #expect(expected[0] == expected[1] && expected[0].contains("100"))
    let folder = try await export(old, to: "old")
    for _ in 0..<2 {
      try await take(folder)
      #expect(try await people(of: studies, at: new) == expected)
    }
  }

  @Test func aPatientWithoutAnAliasGetsNoneFromItsFiles() async throws {
    let kept = try await store(1, .anna).reply
    let stranger = try await store(2, .anna).reply
    try await old.decide(.split, [stranger.studyID])
    try await old.remove(kept.studyID)
    let folder = try await export(old, to: "old")
    for _ in 0..<2 {
      try await take(folder)
      #expect(try await people(of: [stranger], at: new) == ["[], 1 studies, 0 doubts"])
    }
  }

  @Test func aSetThatLacksAFileIsNamed() {
    let one = CarriedCase(datasetID: Self.setID, name: "paper", version: 1)
    let item = Carried(subjects: [[UInt8](repeating: 0xF0, count: 16)], value: .datasetCase(one))
    let table = AttachmentTable([CarriedPart(items: [item])])
    #expect(table.omissions == ["the data set paper:1 lacks the file f0f0f0f0f0f0"])
  }
}
