import Base
import Dicom
import Enrollment
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import RPC
import TestScheduling
import Testing

@testable import ImageOwner
@testable import PictureReading

/// DICOM objects with a real master.
@Suite(.calls) struct StudyTests {
  let fixture: OwnerFixture
  private static let storage = "1.2.840.10008.5.1.4.1.1."
  private static let grants = [Grant(collection: "mo-1:research", site: "north")]
  private let options = CallOptions(timeout: .seconds(300))

  init() async throws {
    let rules = [
      CollectionRule(
        modality: "US", bodyPart: "liver", collection: "research", allowsBurntInText: true),
      CollectionRule(bodyPart: "brain", collection: "research", allowsFaces: true),
    ]
    fixture = try OwnerFixture(network: await .withRealMaster(), rules: rules) {
      $0.gatewayRemovalsPerDay = 1
    }
  }

  private func object(_ number: Int, kind: String) -> DataSet {
    DataSet([
      .classUID: Self.storage + kind, .instanceUID: "1.2.3.\(number)", .studyUID: "1.2.1",
      .seriesUID: "1.2.2",
      .patientID: "P-4711", .patientName: "MILLER", .accession: "A-0815", .studyDate: "20200304",
      .modality: "MR", .bodyPart: "KNEE",
    ])
  }

  func slice(
    _ number: Int = 1, shade: Int = 1, frames: Int = 1, _ changes: [DicomTag: String] = [:]
  ) -> DataSet {
    var set = object(number, kind: "4")
    let numbers: [DicomTag: Int] = [
      .rows: 16, .columns: 16, .samplesPerPixel: 1, .bitsAllocated: 8, .bitsStored: 8, .highBit: 7,
      .pixelRepresentation: 0, .numberOfFrames: frames,
    ]
    for (tag, value) in numbers { set.set(tag, value) }
    for (tag, text) in changes { set.set(tag, text) }
    set.set(.photometricInterpretation, "MONOCHROME2")
    set.set(.pixelData, bytes: (0..<256 * frames).map { UInt8($0 * shade % 251) })
    return set
  }

  private func report(_ text: String) -> DataSet {
    var set = object(90, kind: "88.11")
    set.set(DicomTag(0x0040, 0xA730, .sq), items: [DataSet([DicomTag(0x0040, 0xA160, .ut): text])])
    return set
  }

  @discardableResult
  func store(_ set: DataSet, into collection: String = "") async throws -> StoreImageReply {
    try await fixture.store(set.file(), name: "MILLER.dcm", into: collection)
  }

  func listed(_ request: ListEntriesRequest = .init(studyUid: "1.2.1")) async throws
    -> [FileEntry]
  {
    try await fixture.ask(ImageOwnerMethods.listEntries, request).images
  }

  private func undo(_ id: [UInt8]) async throws {
    #expect(try await fixture.ask(ImageOwnerMethods.restoreImage, .init(fileID: id)).existed)
  }

  func fetch(_ id: [UInt8], as user: String = "mu-1", keys: KeyRing = TestImages.keys())
    async throws
    -> (record: ObjectRecord, tags: FileMetadata, file: [UInt8])
  {
    let stored = try await fixture.network.fetch(#require(FileID(id)), as: user)
    let opener = ImageOpener(keys: keys)
    let opened = try opener.open(stored.record)
    return (stored.record, opened.tags, try opener.file(from: stored.sealed, of: opened))
  }

  func fetchElsewhere(_ id: [UInt8]) async throws -> (
    record: ObjectRecord, tags: FileMetadata, file: [UInt8]
  ) {
    try await fixture.network.publish(TestImages.keys(grants: Self.grants))
    let name = KeyName.image(CollectionName(owner: "mo-1", name: "research"))
    let key = try #require(TestImages.keys().key(name, version: 1))
    return try await fetch(id, as: "north/mu-1", keys: KeyRing(keys: [KeyID(name, 1): key]))
  }

  @Test func otherSitesGetPseudonymsAndTheOwnSiteGetsTheOriginal() async throws {
    let id = try await store(slice(), into: "research").fileID
    try await store(slice(2))
    let labels = [Label(key: "patient", value: "P-4711")]
    let png = try await fixture.store(
      TestImages.png(), name: "MILLER.png", labels: labels, into: "research")
    for id in [id, png.fileID] {
      let far = try await fetchElsewhere(id)
      #expect(far.record.sealedIdentity.isEmpty && far.record.sealedRemainder.isEmpty)
      for secret in ["MILLER", "P-4711", "A-0815", "20200304", "1.2.3.1"] {
        #expect((far.file + far.tags.encoded()).firstRange(of: secret.utf8) == nil, "\(secret)")
      }
      #expect(throws: PipelineError.self) {
        try ImageOpener(keys: TestImages.keys()).open(far.record)
      }
    }
    let own = try await fetch(id)
    #expect(own.file == slice().file() && own.tags.dicom?.patientName == "MILLER")
    let request = ListFilesRequest(studyToken: try #require(own.record.tokens).study)
    for (user, count) in [("mu-1", 2), ("north/mu-1", 1), ("south/mu-1", 0)] {
      let records = try await fixture.network.masterChannel(as: .imageUser, user)
        .unary(MasterCloudMethods.listFiles, request, options).records
      #expect(records.count == count)
      #expect(
        records.allSatisfy {
          $0.sealedRemainder.isEmpty && $0.sealedIdentity.isEmpty == (count < 2)
        })
    }
    #expect(try await listed(.init(patient: "P-4711")).count == 3)
    await fixture.stop()
  }

  @Test func theIdentitySurvivesAThiefAnotherUploadAndNewKeys() async throws {
    let id = try await store(slice(), into: "research").fileID
    let good = try await fetch(id).record
    var bad = try RecordResealer(keys: TestImages.keys()).resealed(good, into: "research")
    bad.sealedRemainder = []
    _ = try await fixture.network.masterChannel(as: .imageOwner, "mo-1").unary(
      MasterCloudMethods.resealImage,
      .init(record: bad, previousDigest: good.revision), options)
    try await undo(id)
    #expect(try await fetch(id).file == slice().file())
    _ = try await fixture.ask(ImageOwnerMethods.removeImage, .init(fileID: id))
    try await store(slice(), into: "research")
    try await fixture.network.publish(TestImages.keys(imageVersions: 2, older: .closed))
    #expect(await fixture.network.keyUsage()?.count { $0.records > 0 } == 2)
    #expect(try await fixture.owner.rewrap() == 1)
    let keys = TestImages.keys(imageVersions: 2, older: .retired)
    #expect(try await fetch(id, keys: keys).file == slice().file())
    await fixture.stop()
  }

  @Test func copiesOfAnInstanceAreStoredOnceAndCorrectionsReplaceThem() async throws {
    let first = try await store(slice()).fileID
    let lossy = DicomTag(0x0028, 0x2110, .cs)
    for copy in [
      slice().file(transferSyntax: TransferSyntax.implicitLittleEndian),
      slice(shade: 2, [lossy: "01"]).file(),
      Array(slice().file().dropLast(100)),
    ] {
      #expect(try await fixture.store(copy) == StoreImageReply(fileID: first, existed: true))
    }
    #expect(
      await fixture.refusal(slice(shade: 2, [lossy: "01", .patientID: "2"]).file())?.reason
        == .lossyCorrection)
    let position = try await changes(since: nil).position
    let corrected = try await store(slice(1, [.patientName: "MUELLER"]))
    #expect(corrected.removedIDs == [first])
    #expect(
      try await changes(since: position).changes.filter { $0.record == nil }.map(\.fileID) == [
        first
      ])
    try await undo(first)
    #expect(try await listed().map(\.fileID) == [first])
    try await store(slice(1, [.patientName: "MUELLER"]))
    #expect(try await listed().map(\.fileID) == [corrected.fileID])
    await fixture.stop()
  }

  private func changes(since position: ChangePosition?) async throws -> ObjectChanges {
    let call = try await fixture.network.masterChannel(as: .imageUser, "mu-1").open(
      MasterCloudMethods.streamChanges, options)
    try await call.sendLast(StreamChangesRequest(position: position))
    return try await call.receiveOnly()
  }

  @Test func concurrentCopiesLeaveOneImage() async throws {
    try await withThrowingDiscardingTaskGroup { group in
      for copy in 1...4 {
        group.addTask { try await store(slice(1, [.manufacturer: "\(copy)"])) }
        group.addTask { try await store(slice(2, [.patientName: "\(copy)"])) }
      }
    }
    #expect(try await listed().count == 2)
    #expect(
      try await listed(.init(removed: true)).map(\.tags?.dicom?.instanceUid)
        == .init(repeating: "1.2.3.2", count: 3))
    await fixture.stop()
  }

  private var note: DataSet {
    var (note, item) = (object(9, kind: "88.59"), DataSet())
    item.set(
      .referencedInstances, items: [1, 2].map { DataSet([.referencedInstanceUID: "1.2.3.\($0)"]) })
    note.set(
      DicomTag(0x0040, 0xA043, .sq), items: [DataSet([.codeValue: "113037", .codingScheme: "DCM"])])
    note.set(DicomTag(0x0040, 0xA730, .sq), items: [item])
    return note
  }

  private func forward(_ set: DataSet, labels: [Label] = [], into collection: String = "") async
    -> RPCError?
  {
    await refusalOf {
      let call = try await fixture.network.channel(
        to: fixture.server.address, of: .imageOwner, as: .gateway, "pacs-1"
      ).open(ImageOwnerMethods.storeImage, options)
      let file = set.file()
      try await call.send(
        StoreImageHeader(
          fileName: "a.dcm", fileBytes: UInt64(file.count), labels: labels, collection: collection))
      // An early refusal arrives as the reply.
      try? await call.send(bulk: file)
      try? await call.finishSending()
      _ = try await call.receiveOnly()
    }
  }

  @Test func aGatewayRemovesLittleAndChoosesNothing() async {
    #expect(await forward(slice(), into: "research")?.code == .permissionDenied)
    #expect(
      await forward(slice(), labels: [.init(key: "a", value: "b")])?.code == .permissionDenied)
    for sex in ["F", "M"] { #expect(await forward(slice(1, [.sex: sex])) == nil) }
    for set in [slice(1, [.sex: "O"]), note] {
      #expect(await forward(set)?.reason == .tooManyRemovals)
    }
    #expect(fixture.network.audit.alarms.count == 1)
    let tomorrow = Instant.now + .seconds(86_400)
    #expect(fixture.owner.gatewayRemovals.withLock { $0.admit([1], limit: 1, at: tomorrow) })
    await fixture.stop()
  }

  @Test func notesCopiesAndLabelsDoNotReachOtherPatients() async throws {
    let other: [DicomTag: String] = [.studyUID: "1.9", .patientID: "2"]
    try await store(slice(1, other))
    #expect(await fixture.refusal(slice(shade: 2).file())?.reason == .instanceConflict)
    #expect(try await store(note).removedIDs == [])
    #expect(try await store(slice(2, other)).dropped == "")
    let refusal = await refusalOf {
      _ = try await label(.accession("A-0815"), ["diagnosis": "C71"])
    }
    #expect(refusal?.reason == .severalPatients)
    await fixture.stop()
  }

  @Test func aCorrectionReplacesAnImageButDoesNotShareIt() async throws {
    var values: [DicomTag: String] = [.modality: "US", .bodyPart: "LIVER"]
    let first = try await store(slice(1, values), into: "default").fileID
    values[DicomTag(0x0020, 0x0060, .cs)] = "L"
    #expect(try await store(slice(1, values)).removedIDs == [first])
    #expect(try await listed().map(\.collection) == ["default"])
    _ = try await fixture.ask(
      ImageOwnerMethods.withholdPatient, .init(patient: "P-4711", withheld: true))
    values[.patientID] = "2"
    try await store(slice(1, values))
    #expect(try await listed(.init(patient: "2")).map(\.withheld) == [true])
    await fixture.stop()
  }

  @Test func recordsThatAMasterListsWronglyAreNotBelieved() async throws {
    // The fake master ignores the selection of a list.
    let fake = try OwnerFixture()
    _ = try await fake.store(slice().file())
    for request in [ListEntriesRequest(studyUid: "1.9"), .init(patient: "2")] {
      #expect(try await fake.ask(ImageOwnerMethods.listEntries, request).images.isEmpty)
    }
    await fake.stop()
    await fixture.stop()
  }

  @Test func burntInTextIsNotedWithoutPseudonymisation() async throws {
    let sealer = ImageSealer(
      owner: "mo-1", model: fixture.owner.models.model, keys: TestImages.keys(),
      pseudonymises: false
    )
    let file = try IncomingFile(
      bytes: slice(1, [.modality: "US"]).file(), path: "a.dcm", labels: [])
    #expect(try sealer.seal(file, into: "default").tags.burntInText)
    await fixture.stop()
  }

  @Test func rejectedInstancesAndOwnAnswersAreDropped() async throws {
    let id = try await store(slice()).fileID
    #expect(try await store(note).removedIDs == [id])
    let answer = DataSet.answer(
      to: slice(), pixels: [1, 2, 3, 4], width: 2, height: 2, seriesUID: "1.5", instanceUID: "1.6",
      milliseconds: 0)
    for set in [slice(), slice(shade: 2), slice(2), answer] {
      #expect(try await store(set).dropped != "")
    }
    let question = CheckInstancesRequest(instanceUids: ["1.2.3.1", "1.2.3.9", "1.6", ""])
    #expect(
      try await fixture.ask(ImageOwnerMethods.checkInstances, question).instances.map(\.stored) == [
        false, true, false, false,
      ])
    try await undo(id)
    #expect(try await listed().count == 2)
    await fixture.stop()
  }

  @Test func aHeadLeavesTheSiteOnlyByARule() async throws {
    let heads = [
      slice(1, [.bodyPart: "HEAD"]), slice(2, frames: 9, [.bodyPart: ""]),
      slice(3, [.bodyPart: "BRAIN", .burnedInAnnotation: "YES"]),
    ]
    for (set, setting) in zip(heads, ["allow_faces", "allow_faces", "allow_burnt_in_text"]) {
      let reply = try await fixture.store(set.file(), into: "research")
      #expect(reply.staysAtSite.contains("\(setting) = true"))
      #expect(try await fetch(reply.fileID).record.collection == "default")
      let move = MoveImageRequest(fileID: reply.fileID, collection: "research")
      let refusal = await refusalOf { _ = try await fixture.ask(ImageOwnerMethods.moveImage, move) }
      #expect(refusal?.message.contains(setting) == true)
    }
    let allowed = try await store(slice(4, frames: 9, [.bodyPart: "BRAIN"]))
    #expect(try await fetchElsewhere(allowed.fileID).tags.mayShowFace)
    await fixture.stop()
  }

  @Test func objectsThatMayNameThePatientStayAtTheSite() async throws {
    let named = slice(2, [.imageType: "MILLER"])
    let damaged = Array(slice(4).file().dropLast(100))
    for file in [report("text").file(), named.file(), slice(3, [.modality: "US"]).file(), damaged] {
      let reply = try await fixture.store(file, into: "research")
      let stored = try await fetch(reply.fileID)
      #expect(
        reply.staysAtSite != "" && stored.record.collection == "default" && stored.file == file)
      let move = MoveImageRequest(fileID: reply.fileID, collection: "research")
      #expect(
        await refusalOf { _ = try await fixture.ask(ImageOwnerMethods.moveImage, move) }?.reason
          == .staysAtSite)
    }
    let allowed = try await store(slice(5, [.modality: "US", .bodyPart: "LIVER"]))
    #expect(try await fetchElsewhere(allowed.fileID).tags.pseudonymised)
    await fixture.stop()
  }

  /// Returns the numbers of matching and of changed images.
  @discardableResult private func label(
    _ target: LabelImagesRequest.Target, _ labels: KeyValuePairs<String, String>,
    patients: [String] = []
  ) async throws -> [UInt64] {
    let reply = try await fixture.ask(
      ImageOwnerMethods.labelImages,
      .init(target: target, labels: .init(labels), patientIDs: patients))
    return [reply.images, reply.changed]
  }

  @Test func labelsFindTheirImagesByAnyName() async throws {
    let first = try await store(slice()).fileID
    try await store(slice(2))
    try await store(slice(3, [.seriesUID: "1.2.7"]))
    #expect(try await label(.fileID(first), ["a": "1"]) == [1, 1])
    #expect(try await label(.fileDigest(sha256(slice().file())), ["a": "1"]) == [1, 0])
    #expect(try await label(.uid("1.2.3.2"), ["b": "2"]) == [1, 1])
    #expect(try await label(.uid("1.2.2"), ["c": "3"]) == [2, 2])
    #expect(try await label(.seriesOf(first), ["c": "3"]) == [2, 0])
    #expect(try await label(.uid("1.2.1"), ["d": "4"]) == [3, 3])
    #expect(try await label(.accession("A-0815"), ["c": "", "d": "5"]) == [3, 3])
    #expect(try await label(.accession("A-0815"), ["e": "6"], patients: ["other"]) == [0, 0])
    for target in [
      LabelImagesRequest.Target.uid("1.9"), .accession("B"),
      .fileID(.init(repeating: 0, count: 16)),
    ] {
      #expect(try await label(target, ["e": "6"]) == [0, 0])
    }
    #expect(try await Set(listed().map(\.tags?.labels.text)) == ["a=1 d=5", "b=2 d=5", "d=5"])
    await fixture.stop()
  }

  @Test func labelsOfAStudyReachLaterImagesAndCorrectionsKeepTheirOwn() async throws {
    let first = try await store(slice()).fileID
    let document = try await store(report("Mr Miller is ill")).fileID
    try await label(.fileID(first), ["report": "wrong"])
    try await label(.accession("A-0815"), ["diagnosis": "C71", "report": "imported"])
    #expect(try await fetch(first).tags.labels["report"] == "imported")
    try await label(.fileID(first), ["key": "yes"])
    let later = try await fetch(store(slice(2)).fileID).tags.labels
    #expect(later.text == "diagnosis=C71" && later["report"] == "imported")
    #expect(try await fetch(document).tags.labels["report"] == "Mr Miller is ill")
    let corrected = try await store(slice(1, [.patientName: "MUELLER"])).fileID
    #expect(try await fetch(corrected).tags.labels.text == "diagnosis=C71 key=yes")
    _ = try await fixture.ask(ImageOwnerMethods.removeImage, .init(fileID: corrected))
    try await store(slice(1, [.patientName: "MUELLER"]))
    #expect(try await fetch(corrected).tags.labels.text == "diagnosis=C71 key=yes")
    let moved = try await store(slice(1, [.patientID: "2", .studyUID: "1.9"])).fileID
    #expect(try await fetch(moved).tags.labels == [])
    await fixture.stop()
  }

  @Test func otherSitesGetOnlyADiagnosisOfOneWord() async throws {
    let dicom = try await store(slice(), into: "research").fileID
    let png = try await fixture.store(TestImages.png(), into: "research").fileID
    for id in [dicom, png] {
      try await label(
        .fileID(id),
        [
          "diagnosis": "C71.1", "diagnosis_system": "ICD-10", "diagnosis_date": "20200304",
          "grade": "4", "patient": "case-17", "report": "ill",
        ])
      #expect(try await fetch(id).tags.labels.count == 6)
      let far = try await fetchElsewhere(id).tags
      #expect(far.labels == .init(["diagnosis": "C71.1", "diagnosis_system": "ICD-10"]))
      #expect(far.fileName.hasPrefix(id.hex))
    }
    for value in ["as her sister", "Miller", "P-4711", "see-A-0815"] {
      try await label(.fileID(dicom), ["diagnosis": value])
      #expect(try await fetchElsewhere(dicom).tags.labels == [], "\(value)")
    }
    await fixture.stop()
  }

  @Test func aPatientThatALabelNamesLaterCanBeWithheld() async throws {
    let early = try await fixture.store(TestImages.png(0), into: "research").fileID
    let late = try await fixture.store(TestImages.png(1), into: "research").fileID
    try await label(.fileID(early), ["patient": "17"])
    let reply = try await fixture.ask(
      ImageOwnerMethods.withholdPatient, .init(patient: "17", withheld: true))
    #expect(reply.images == 1)
    try await label(.fileID(late), ["patient": "17"])
    #expect(try await listed(.init(patient: "17")).map(\.collection) == ["default", "default"])
    await fixture.stop()
  }

  @Test func sixtyFourFramesAreIndexed() async throws {
    let (record, _, _) = try await fetch(store(slice(frames: 70)).fileID)
    #expect(record.pictures.count == 64 && record.pictures.last?.frame == 69)
    await fixture.stop()
  }
}
