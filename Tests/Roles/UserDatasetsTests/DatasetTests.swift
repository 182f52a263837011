import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

/// Data sets at a user's daemon. Each of four patients has a series of two slices.
@Suite(.calls) struct DatasetTests {
  private let fixture: UserFixture
  private let objects: [TestObject]
  private let reader: Site

  private static let knee: KeyValuePairs<DicomTag, String> = [
    .bodyPart: "KNEE", .seriesDescription: "",
  ]

  init() async throws {
    fixture = try UserFixture { $0.cacheBytes = 64 << 20 }
    var objects: [TestObject] = []
    for patient in 1...4 {
      let slices = 2 * patient...2 * patient + 1
      objects.append(try await fixture.store(slices: slices, patient: patient, Self.knee))
    }
    self.objects = objects
    reader = try Self.site(.reader, "anna", at: fixture)
    for at in objects.indices { try await label(at, at < 2 ? "ganglion" : "fracture") }
  }

  private static func site(_ role: Role, _ name: String, at fixture: UserFixture) throws -> Site {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: role, name)
    let person = try #require(Identity(uri: "sfmedir://test/main/\(role.rawValue)/\(name)"))
    return Site(of: person, timeouts: CallTimeouts(chosenSeconds: 300)) { _ in channel }
  }

  private func lineage(_ at: Int) async throws -> (series: SeriesID, patient: PatientID) {
    let lineage = try await fixture.site.view(of: objects[at].fileIDs[0]).lineage
    return (lineage.series, lineage.patient)
  }

  private func label(_ at: Int, _ diagnosis: String) async throws {
    try await fixture.site.label(
      .series(lineage(at).series), [Label(key: Label.diagnosis, value: diagnosis)])
  }

  @discardableResult
  private func freeze(at site: Site? = nil, _ edit: (inout DatasetPlan) -> Void = { _ in })
    async throws -> Dataset
  {
    var plan = DatasetPlan(name: "knee", shares: [50, 0, 50])
    edit(&plan)
    return try await (site ?? reader).freeze(plan, filter: SeriesFilter(), ids: []).set
  }

  private func read(_ reference: String = "knee", at site: Site? = nil) async throws -> (
    cases: [DatasetCase], card: DatasetCard
  ) {
    var cases: [DatasetCase] = []
    let reading = DatasetReading(reference: reference, withCases: true)
    let card = try await (site ?? reader).dataset(reading) { cases += $0 }.card
    return (cases, try #require(card))
  }

  private func bytes(_ id: FileID, at site: Site) async -> [UInt8]? {
    var bytes: [UInt8] = []
    let header = try? await site.download(GetFileRequest(fileID: id.bytes)) { bytes += $1 }
    return header == nil ? nil : bytes
  }

  @Test func aSetStaysAsItIsAfterLabelsUploadsAndRemovals() async throws {
    let file = objects[0].fileIDs[1]
    let original = try #require(await bytes(file, at: reader))
    let set = try await freeze()
    let before = try await read()
    #expect(before.card.cases == [2, 0, 2] && before.card.classes == ["fracture", "ganglion"])
    #expect(Set(before.cases.map(\.fileIDs)) == Set(objects.map(\.fileIDs)))
    try await label(1, "normal")
    try await fixture.store(slices: 20...20, patient: 2, Self.knee)
    try await fixture.site.remove(.series(lineage(0).series))
    let after = try await read(set.digest.shortID)
    #expect(after.cases == before.cases && after.card.presentDigest == set.digest)
    #expect(await bytes(file, at: reader.reading(frozen: false)) == original)
    #expect(await bytes(file, at: reader) == nil)
    _ = try await reader.deleteDataset("knee:1")
    #expect(await bytes(file, at: reader.reading(frozen: false)) == nil)
    #expect(await refusalOf { _ = try await read("knee:1") }?.code == .notFound)
    #expect(try await freeze().version == 2)
    await fixture.stop()
  }

  @Test func objectionsAndErasuresWin() async throws {
    let set = try await freeze()
    let before = try await read().cases
    let gone = [try await lineage(0), try await lineage(2)]
    let officer = try Self.site(.officer, "olga", at: fixture)
    #expect(try await officer.datasets(of: [gone[0].patient.bytes]).subjectCases == [1])
    #expect(await refusalOf { _ = try await read(at: officer) }?.code == .permissionDenied)
    try await fixture.site.remove(.series(gone[0].series))
    try await fixture.site.withhold("ID-1")
    try await fixture.network.erase([gone[1].patient.bytes])
    let after = try await read()
    #expect(
      after.cases == before.filter { one in !gone.contains { $0.series.bytes == one.seriesID } })
    #expect(after.card.droppedCases == 2 && after.card.presentDigest != set.digest)
    #expect(await bytes(objects[0].fileIDs[0], at: reader.reading(frozen: false)) == nil)
    let erased = try #require(before.first { $0.seriesID == gone[1].series.bytes })
    let name = DatasetRows.name(ofCase: erased.number, in: set.id)
    #expect(try await fixture.site.row(name).version == 0)
    try await fixture.site.withhold("ID-1", false)
    #expect(try await read().card.droppedCases == 1)
    await fixture.stop()
  }

  @Test func aCaseStaysUnderNewUIDsUnlessTheseAreOfAnotherPerson() async throws {
    try await freeze()
    func refile(_ at: Int, to patient: Int) async throws {
      try await fixture.site.remove(.series(lineage(at).series))
      let files = try [2 * at + 2, 2 * at + 3].map { index -> [UInt8] in
        let uid = "1.4.\(at + 1).\(index)"
        return try scan(index, patient: patient, [.instanceUID: uid, .seriesUID: "1.9.\(at)"])
      }
      _ = try await fixture.site.store(files)
    }
    try await refile(0, to: 1)
    #expect(try await read().card.droppedCases == 0)
    try await refile(1, to: 9)
    #expect(try await read().card.droppedCases == 1)
    #expect(await bytes(objects[1].fileIDs[0], at: reader.reading(frozen: false)) == nil)
    await fixture.stop()
  }

  @Test func aLaterVersionKeepsThePartsAndARepeatedCallMakesNone() async throws {
    let request = [UInt8](repeating: 1, count: 16)
    let first = try await freeze { $0.request = request }
    #expect(try await freeze { $0.request = request } == first)
    let before = try await read().cases
    #expect(await refusalOf { try await freeze { $0.seed = 2 } }?.code == .invalidArgument)
    #expect(try await freeze().digest == first.digest)
    try await label(0, "abscess")
    try await fixture.site.remove(.series(lineage(3).series))
    // A new patient has the pictures of one whom this version does not select.
    let copy = try await fixture.store(slices: 2...3, patient: 5, Self.knee)
    let ids = [try await lineage(1).series.bytes, copy.fileIDs[0].bytes]
    _ = try await reader.freeze(DatasetPlan(name: "knee"), filter: SeriesFilter(), ids: ids)
    let parts = Dictionary(uniqueKeysWithValues: before.map { ($0.fileIDs, $0.split) })
    let third = try await read("knee:3").cases
    #expect(third.count == 2)
    for one in third {
      #expect(one.split == parts[one.fileIDs == copy.fileIDs ? objects[0].fileIDs : one.fileIDs])
    }
    try await freeze()
    #expect(try await read().card.classes == ["fracture", "ganglion", "abscess"])
    await fixture.stop()
  }

  @Test func everyLaterVersionOfAPseudonymisedSetIsPseudonymised() async throws {
    #expect(try await !freeze().pseudonymised)
    let first = try await freeze { $0.pseudonymised = true }
    let next = try await freeze()
    #expect(next.pseudonymised && next.digest == first.digest)
    for set in [first, next] { _ = try await reader.deleteDataset(set.reference) }
    let last = try await freeze()
    #expect(last.pseudonymised && last.version == 4)

    let researcher = try Self.site(.researcher, "rita", at: fixture)
    try await freeze(at: researcher) { $0.name = "own" }
    let shared = try await freeze { $0.name = "own" }
    #expect(try await read("own", at: researcher).card.presentDigest == shared.digest)
    #expect(try await researcher.datasets().sets.contains { $0.reference == "own:2" })
    await fixture.stop()
  }

  @Test func aCaseSaysThatOneOfItsDiagnosesStaysAtTheSite() async throws {
    let series = try await lineage(0).series
    try await fixture.site.change(RowName(.labels, series.bytes), .label) { row in
      row.content.labels = ["S83.2", "Quastenberg sign"].map {
        Label(key: Label.diagnosis, value: $0)
      }
      row.content.shareDiagnoses { $0 == "S83.2" }
    }
    try await freeze { $0.pseudonymised = true }
    let partial = try await read().cases.filter(\.lacksTargets)
    #expect(partial.map(\.targets) == [["S83.2"]])
    await fixture.stop()
  }

  @Test func aResearcherSeesOnlyPseudonymisedSetsAndNoObjection() async throws {
    let researcher = try Self.site(.researcher, "rita", at: fixture)
    try await fixture.site.withhold("ID-4")
    try await freeze()
    #expect(await refusalOf { _ = try await read(at: researcher) }?.code == .notFound)
    #expect(await refusalOf { try await freeze(at: researcher) }?.code == .alreadyExists)
    let open = try await freeze {
      $0.name = "open"
      $0.pseudonymised = true
    }
    #expect(open.leftOut == [DatasetOmission(reason: "withheld", series: 1)])
    #expect(
      try await researcher.datasets().sets.map { [$0.name] + $0.leftOut.map(\.reason) } == [
        ["open"]
      ])
    #expect(try await freeze(at: researcher) { $0.name = "own" }.digest == open.digest)
    #expect(
      await refusalOf { _ = try await researcher.deleteDataset("open:1") }?.code
        == .permissionDenied)
    try await fixture.site.remove(.series(lineage(0).series))
    #expect(try await read("open", at: researcher).card.presentDigest == open.digest)
    let file = try #require(
      await bytes(objects[0].fileIDs[0], at: researcher.reading(frozen: false)))
    #expect(try DicomObject(file).dataSet.string(.patientName) != "Name^1")
    await fixture.stop()
  }
}
