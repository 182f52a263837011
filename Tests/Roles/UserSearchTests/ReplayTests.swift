import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserSearch

extension UserFixture {
  /// Raises the alarms that are due, and returns all so far.
  func alarms() async throws -> [String] {
    try await core.raiseAlarms()
    return network.audit.alarms.map(\.action)
  }
}

/// A master that replays, omits or exchanges rows.
@Suite(.calls, .teardown) struct ReplayTests {
  private let fixture: UserFixture
  private let object: TestObject
  /// As they were stored first.
  private let firstRows: [SealedRow]
  private var file: FileID { object.fileIDs[0] }

  init() async throws {
    fixture = try UserFixture()
    object = try await fixture.site.store(
      (1...2).map { try knee($0) }, labels: ["diagnosis": "normal"]
    )
    firstRows = try await fixture.network.fetch(object.fileIDs[0]).record.rows
  }

  /// Sends the object again, and from now on with these rows.
  private func send(_ rows: [SealedRow]) async throws {
    fixture.master.alter(file) { $0.rows = rows }
    try await fixture.site.change(RowName(.object, object.record.objectID), .rewrap) { _ in }
  }

  private func diagnoses(at daemon: UserFixture? = nil) async throws -> [String?] {
    try await (daemon ?? fixture).items(.init(withFiles: true)).items.compactMap(\.file).map {
      $0.metadata?.labels["diagnosis"]
    }
  }

  private func exportWithoutNames() async throws {
    let call = try await fixture.client.open(ImageUserMethods.getFile, fixture.options)
    try await call.sendLast(GetFileRequest(fileID: file.bytes, purpose: .research))
    while try await call.receive() != nil {}
  }

  private func correct() async throws {
    try await fixture.site.label(.series(object.lineage.series), .init(["diagnosis": "bleed"]))
    #expect(try await diagnoses() == ["bleed", "bleed"])
  }

  @Test(arguments: [false, true]) func theNewerLabelStays(omitsRow: Bool) async throws {
    #expect(try await diagnoses() == ["normal", "normal"])
    try await correct()
    #expect(try await fixture.alarms() == [])
    try await send(firstRows.filter { !omitsRow || $0.kind != .labels })
    #expect(try await diagnoses() == ["bleed", "bleed"])
    for _ in 0..<2 { #expect(try await fixture.alarms() == ["rows replayed"]) }
  }

  @Test func aRestartKeepsTheNewerLabel() async throws {
    let path = fixture.folder.path("index")
    try await correct()
    for node in ["mu-2", "mu-3", "mu-4"] {
      let daemon = try UserFixture(indexPath: path, network: fixture.network, node: node)
      #expect(try await diagnoses(at: daemon) == ["bleed", "bleed"])
      try await send(firstRows)
    }
  }

  @Test func aRestoredBackupIsAcceptedWithAnAlarm() async throws {
    try await correct()
    try await send(firstRows)
    fixture.master.beginAnotherHistory()
    #expect(try await diagnoses() == ["normal", "normal"])
    #expect(try await fixture.alarms() == ["rows replayed"])
  }

  @Test(arguments: [false, true]) func noCallShowsAPatientWhoseObjectionIsOmitted(afterDamage: Bool)
    async throws
  {
    try await exportWithoutNames()
    try await fixture.site.withhold("ID-1")
    #expect(try await fixture.series().map(\.central?.withheld) == [true])
    if afterDamage {
      try await send([])
      #expect(try await fixture.series().map(\.central?.problem.isEmpty) == [false])
    }
    try await send(firstRows)

    let consented = SeriesFilter(consented: true)
    let query = try scan(5, patient: 9)
    #expect(await refusalOf { _ = try await fixture.frame(.id(file.bytes)) }?.reason == .notStored)
    #expect(
      await refusalOf {
        _ = try await fixture.found(.init(filter: consented, stored: .id(file.bytes)))
      }?.reason == .notStored)
    #expect(
      try await fixture.headers(.init(fileIDs: [file.bytes, object.lineage.study.bytes])) == [])
    #expect(try await fixture.found(.init(filter: consented), file: query) == [])
    #expect(try await fixture.cases(like: query).isEmpty)
    for ids in [[], [file.bytes]] {
      let items = try await fixture.items(.init(filter: consented, withFiles: true, ids: ids)).items
      #expect(items.compactMap { ($0.file ?? $0.series?.central)?.metadata } == [])
    }
    #expect(await refusalOf { try await exportWithoutNames() }?.reason == .notStored)
    #expect(try await fixture.get(file.bytes).file == knee(1))
    #expect(try await fixture.alarms().contains("rows replayed"))
  }

  @Test func aReleasedPatientIsShownAtOnce() async throws {
    try await fixture.site.withhold("ID-1")
    #expect(try await fixture.series(.init(consented: true)).isEmpty)
    try await fixture.site.withhold("ID-1", false)
    #expect(await refusalOf { _ = try await fixture.frame(.id(file.bytes)) } == nil)
    #expect(try await fixture.alarms() == [])
  }

  @Test func aRemovedFileIsRefusedEvenIfAMasterSendsIt() async throws {
    try await fixture.remove(file)
    let rows = try await fixture.network.fetch(object.fileIDs[1]).record.rows
    try await fixture.site.remove(.file(file), restores: true)
    fixture.master.alter(file) { $0.rows = rows }
    #expect(await fixture.refusalOfGet(file.bytes)?.reason == .notStored)
  }

  @Test(arguments: [RowKind.labels, .series, .study, .object])
  func anExchangedRowCostsOnlyItsOwnSeries(kind: RowKind) async throws {
    let other = try await fixture.store(scan(3, patient: 2), labels: ["diagnosis": "bleed"])
    let stolen = try await fixture.network.fetch(other).record.rows.first { $0.kind == kind }
    var rows = firstRows
    let at = try #require(rows.firstIndex { $0.kind == kind })
    rows[at].sealed = try #require(stolen).sealed
    rows[at].version = 99
    try await send(rows)
    let series = try await fixture.items(.init(withFiles: true)).items.compactMap(\.series).sorted {
      $0.files < $1.files
    }
    #expect(series.map(\.labels.text) == ["diagnosis=bleed", ""])
    #expect(series.map(\.central?.problem.isEmpty) == [true, false])

    #expect(try await fixture.alarms() == ["records unreadable"])
    // The forged version does not make the true row look like a replay.
    try await send(firstRows)
    #expect(try await fixture.series(.init(text: "normal")).count == 1)
    #expect(try await fixture.alarms() == ["records unreadable"])
  }

  @Test func anInventedKeyVersionRaisesAnAlarm() async throws {
    var rows = firstRows
    let at = try #require(rows.firstIndex { $0.kind == .labels })
    // Bytes 1 to 4 of a seal are the version of its key.
    rows[at].sealed[4] = 99
    rows[at].version = 99
    try await send(rows)
    _ = try await fixture.items(.init(withFiles: true))
    #expect(try await fixture.alarms() == ["records unreadable"])
  }

  @Test func anAlarmDoesNotWaitForKeysForEver() async throws {
    let audit = fixture.network.audit
    let alarms = RecordAlarms(audit: audit)
    for _ in 0...RecordAlarms.maximumDeferrals {
      try #require(audit.alarms.isEmpty)
      try await alarms.raise(unopened: "one record") { true }
    }
    #expect(audit.alarms.count == 1)
  }
}

/// No head, so that researchers may get it.
private func knee(_ index: Int) throws -> [UInt8] {
  try scan(index, patient: 1, [.bodyPart: "KNEE", .seriesDescription: ""])
}
