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
import TestScheduling
import TestSupport
import Testing

/// A PACS gives pictures to another person under new UIDs, or takes a correction back.
@Suite(.calls, .teardown) struct RefiledTests {
  private let fixture: OwnerFixture
  private let gateway: OwnerFixture
  private let list = RowName(.list, [UInt8](repeating: 1, count: 16))
  private let clara = Person.anna.with([
    .patientID: "300", .patientName: "Claes^Clara", .birthDate: "20010203",
  ])

  init() throws {
    fixture = try OwnerFixture()
    gateway = try fixture.called(by: .gateway, "pacs-1")
  }

  /// Returns the files of a study, one for each shade. Equal shades have equal pixels.
  private func files(_ study: Int, of person: Person, shades: [Int]) -> [[UInt8]] {
    let place: Person = [.studyUID: "1.8.\(study)", .seriesUID: "1.9.\(study)"]
    return shades.map { slice(100 * study + $0, shade: $0, person.with(place)).file() }
  }

  /// Returns a study as the PACS lists it. Without shades, it has left.
  private func listed(_ study: Int, _ shades: [Int] = []) -> ListedStudy {
    var listed = ListedStudy(studyUid: "1.8.\(study)")
    let uids = shades.map { "1.2.3.\(100 * study + $0)" }
    let series = ListedSeries(seriesUid: "1.9.\(study)", instanceUids: uids)
    if !uids.isEmpty { listed.series = [series] }
    return listed
  }

  @discardableResult
  private func twins(of study: ListedStudy, at pacs: String = "PACS") async throws -> [String] {
    let request = CompareStudiesRequest(studies: [study], pacs: pacs)
    return try await gateway.ask(ImageOwnerMethods.compareStudies, request).studies[0].twinUids
  }

  private func doubted(_ studies: [ListedStudy]) async throws -> [String] {
    let request = DoubtRefiledRequest(studies: studies)
    return try await gateway.ask(ImageOwnerMethods.doubtRefiled, request).studyUids
  }

  private func doubts(of study: Int) async throws -> [StudyDoubt] {
    let draft = try Draft(at: fixture.owner, .background())
    let id = draft.naming.studyID(uid: "1.8.\(study)")
    try await draft.load(row: .doubts(id))
    return draft.doubts(of: id).open
  }

  private var alarms: Int { fixture.network.audit.alarms.count { $0.action == "study in doubt" } }

  /// Sends one file as a gateway does.
  @discardableResult
  private func send(_ file: [UInt8], from title: String = "PACS", isFetched: Bool = true)
    async throws -> StoreReply
  {
    var header = StoreHeader(fileName: "a.dcm")
    header.callingTitle = title
    header.isFetched = isFetched
    let stream = Upload<Void>(try await gateway.client.open(ImageOwnerMethods.store, .generous))
    let answer = Locked(StoreReply())
    try await stream.run { [header] in
      try await stream.send((), header, bytes: file)
    } answered: { _, reply in
      answer.withLock { $0 = reply }
    }
    return answer.withLock { $0 }
  }

  // MARK: New UIDs

  @Test func aStudyThatHasLeftForAnotherPersonIsInDoubtOnce() async throws {
    try await gateway.store(all: files(1, of: .anna, shades: [1, 2]))
    let new = try await gateway.store(all: files(2, of: .bernd, shades: [1, 2]))[0]
    #expect(try await twins(of: listed(2)) == ["1.8.1"])
    #expect(try await twins(of: listed(2, [1, 2])) == ["1.8.1"])
    #expect(try await doubted([listed(2, [1, 2]), listed(1, [1, 2])]) == [])
    #expect(try await doubted([listed(2, [1, 2]), listed(1)]) == ["1.8.1"])
    let doubt = StudyDoubt(reason: .refiled, otherStudy: new.studyID, otherPatient: new.patientID)
    #expect(try await doubts(of: 1) == [doubt])
    #expect(try await doubts(of: 2) == [])
    #expect(try await twins(of: listed(2)) == [])
    #expect(try await doubted([listed(1)]) == [])
    #expect(alarms == 1)
  }

  @Test func onePictureThatIsSplitOffPutsItsStudyInDoubt() async throws {
    try await gateway.store(all: files(1, of: .anna, shades: Array(1...40)))
    try await gateway.store(all: files(2, of: .bernd, shades: [40]))
    #expect(try await doubted([listed(1, Array(2...40))]) == [])
    #expect(try await doubted([listed(1, Array(1...39))]) == ["1.8.1"])
  }

  @Test func bothFormerStudiesOfATwiceRefiledOneAreInDoubt() async throws {
    for (number, person) in zip(1..., [Person.anna, .bernd, clara]) {
      try await gateway.store(all: files(number, of: person, shades: [1]))
    }
    #expect(try await doubted([listed(3, [1]), listed(1), listed(2)]) == ["1.8.1", "1.8.2"])
  }

  @Test func anExpiredStudyWithABlankOrRepeatedPictureIsNoDoubt() async throws {
    let studies: [(Person, [Int])] = [
      (.anna, [0]), (.bernd, [0]), (.anna, [1]), (.bernd, [1]), (clara, [1]), (.anna, [2, 3]),
      (.bernd, [2, 4]),
    ]
    for (number, (person, shades)) in zip(1..., studies) {
      try await gateway.store(all: files(number, of: person, shades: shades))
    }
    #expect(try await doubted([listed(1), listed(3), listed(6)]) == [])
  }

  @Test(arguments: [[:], [.patientID: "101"], [.patientName: "Alberts^Anna"]] as [Person])
  func newUIDsForTheSamePersonAreNoDoubt(correction: Person) async throws {
    try await gateway.store(all: files(1, of: .anna, shades: [1]))
    try await gateway.store(all: files(2, of: Person.anna.with(correction), shades: [1]))
    #expect(try await doubted([listed(2, [1]), listed(1)]) == [])
  }

  @Test func anUploadedStudyCanLeaveOnlyAPACSThatHasListedIt() async throws {
    try await fixture.store(all: files(1, of: .anna, shades: [1]))
    try await gateway.store(all: files(2, of: .bernd, shades: [1]))
    #expect(try await twins(of: listed(2)) == [])
    try await twins(of: listed(1, [1]))
    #expect(try await twins(of: listed(2)) == ["1.8.1"])
    #expect(try await twins(of: listed(2), at: "RESEARCH") == [])
  }

  @Test(arguments: [false, true])
  func theImportedAndTheFormerFilesOfAGatewayAreSampled(isFormer: Bool) async throws {
    let name = Array(sha256(Array("1.2.3.101".utf8)).prefix(16)).hex + ".dcm"
    let file = files(1, of: .anna, shades: [1])
    if isFormer {
      try await fixture.network.site().put(TestObject(file, name: name))
    } else {
      try await fixture.store(all: file, name: name)
    }
    try await fixture.store(all: files(3, of: clara, shades: [1]))
    try await gateway.store(all: files(2, of: .bernd, shades: [1]))
    if isFormer { #expect(try await fixture.pass("samples") == 0) }
    #expect(try await twins(of: listed(2)) == ["1.8.1"])
  }

  // MARK: What is attached

  private func values(_ key: String, of file: StoreReply) async throws -> [String] {
    let entry = try await fixture.listed().first { $0.fileID == file.fileID }
    return entry?.metadata?.labels.values(of: key) ?? []
  }

  private func mark(_ file: StoreReply, as finding: String) async throws {
    var label = Label(key: "finding", value: finding)
    label.frameNumber = 1
    let change = LabelChange(target: SubjectTarget(name: .id(file.fileID)), labels: [label])
    _ = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
  }

  /// Gives a file a label, a mark and an entry in the list, and its study a diagnosis.
  private func attach(to file: StoreReply) async throws {
    try await fixture.label(.id(file.studyID), ["diagnosis": "B18.2"])
    try await fixture.label(.id(file.fileID), ["motion": "no"])
    try await mark(file, as: "tear")
    let entries = [CaseListEntry(fileID: file.fileID, note: "a tear")]
    let value = CaseList(listID: list.id, name: "course", entries: entries).encoded()
    try await fixture.network.site().change(list, .edit) { $0.content.value = value }
  }

  private func saved() async throws -> [[UInt8]] {
    let row = try await fixture.network.site().row(list)
    return try CaseList(decoding: row.content.value).entries.map(\.fileID)
  }

  @Test(arguments: [true, false], [true, false])
  func attachmentsFollowRejectedPictures(keepsSeries: Bool, isNoteFirst: Bool) async throws {
    let old = try await gateway.store(all: [1, 2].map { slice($0, shade: $0).file() })
    try await attach(to: old[0])
    if isNoteFirst { try await gateway.store(note) }
    let place: Person = keepsSeries ? [:] : [.studyUID: "1.8.2", .seriesUID: "1.9.2"]
    let first = try await gateway.store(slice(11, shade: 1, place))
    let second = try await gateway.store(slice(12, shade: 2, place))
    if !isNoteFirst { try await gateway.store(note) }
    #expect(try await values("motion", of: first) == ["no"])
    #expect(try await values("finding", of: first) == ["tear"])
    #expect(try await values("finding", of: second) == [])
    #expect(try await values("diagnosis", of: second) == ["B18.2"])
    #expect(try await saved() == [first.fileID])
  }

  @Test func theRemovalOfARefiledStudyPassesMarksOnAndLetsItsDiagnosisWait() async throws {
    let old = try await gateway.store(all: files(1, of: .anna, shades: [1]))[0]
    try await attach(to: old)
    let new = try await gateway.store(all: files(2, of: .bernd, shades: [1]))[0]
    try await mark(new, as: "cyst")
    #expect(try await doubted([listed(2, [1]), listed(1)]) == ["1.8.1"])
    #expect(try await saved() == [old.fileID])
    try await fixture.remove(old.studyID)
    #expect(try await values("finding", of: new).sorted() == ["cyst", "tear"])
    #expect(try await values("diagnosis", of: new) == [])
    #expect(try await saved() == [new.fileID])
    let doubt = StudyDoubt(reason: .statements, otherPatient: old.patientID)
    #expect(try await doubts(of: 2) == [doubt])
  }

  /// A stranger's copy without a doubt, a shared title page, and a picture that two studies have.
  @Test(
    arguments: [(false, [1, 2], 1), (true, [1, 3], 1), (true, [1, 2], 2)] as [(Bool, [Int], Int)])
  func equalPixelsAlonePassNothingOn(isHers: Bool, shades: [Int], copies: Int) async throws {
    let old = try await gateway.store(all: files(1, of: .anna, shades: [1, 2]))[0]
    try await attach(to: old)
    let person: Person = isHers ? .anna : .bernd
    for number in 1...copies {
      try await gateway.store(all: files(1 + number, of: person, shades: shades))
    }
    try await fixture.remove(old.studyID)
    #expect(try await Set(fixture.labels()) == [""])
    #expect(try await saved() == [old.fileID])
  }

  // MARK: Former versions

  @Test func aPACSTakesBackItsOwnCorrection() async throws {
    try await send(files(2, of: .anna, shades: [2])[0])
    let hers = files(1, of: .anna, shades: [1])[0]
    let first = try await send(hers)
    try await send(files(1, of: .bernd, shades: [1])[0])
    let back = try await send(hers)
    #expect(back.fileID == first.fileID && back.patientID == first.patientID)
    #expect(try await doubts(of: 1) == [])
  }

  @Test(arguments: [("PACS", false), ("OTHER", true)])
  func aFormerVersionThatCannotWinRaisesADoubt(title: String, isFetched: Bool) async throws {
    try await send(files(2, of: .anna, shades: [2])[0])
    let hers = files(1, of: .anna, shades: [1])[0]
    let first = try await send(hers)
    try await send(files(1, of: .bernd, shades: [1])[0])
    for _ in 1...2 {
      let reply = try await send(hers, from: title, isFetched: isFetched)
      #expect(reply.droppedReason == "InstanceReplaced")
    }
    let doubt = StudyDoubt(reason: .takenBack, otherPatient: first.patientID)
    #expect(try await doubts(of: 1) == [doubt])
    #expect(alarms == 1)
  }

  @Test(arguments: [
    [DicomTag.patientID: "101"], [.patientName: "Alberts^Anna"], [.accession: "B"],
  ])
  func aPersonsOrdinaryCorrectionStaysWithoutADoubt(correction: Person) async throws {
    let old = files(1, of: .anna, shades: [1])[0]
    try await send(old)
    try await fixture.store(all: files(1, of: Person.anna.with(correction), shades: [1]))
    #expect(try await send(old).droppedReason == "InstanceReplaced")
    #expect(try await doubts(of: 1) == [])
  }
}
