import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

/// Which changes of reports, labels and patients raise an alarm, or meet the daily limit.
@Suite(.calls, .teardown) struct RoutineTests {
  private var fixture: OwnerFixture
  private var alarms: [AuditEvent] { fixture.network.audit.alarms }

  init() throws { fixture = try OwnerFixture() }

  private func files(_ numbers: ClosedRange<Int>, name: String = "Albers^Anna") -> [[UInt8]] {
    numbers.map { number in
      let values: [DicomTag: String] = [
        .studyUID: "1.8.\(number)", .seriesUID: "1.9.\(number)", .patientID: "P\(number)",
        .accession: "A\(number)", .patientName: name,
      ]
      return slice(number, shade: number, values).file()
    }
  }

  /// Sends one version of a report for each study, each in a command of its own.
  private func report(
    _ studies: ClosedRange<Int>, _ status: ReportStatus, version: Int, id: String = "report 1",
    by sender: OwnerFixture
  ) async throws {
    let edition = ReportEdition(id: id, date: "\(2000 + version)0101", status: status)
    let text = status == .withdrawn ? "" : "Text \(version)."
    for number in studies {
      let change = LabelChange(
        target: .init(name: .uid("1.8.\(number)")),
        labels: [Label(key: "report", value: text, edition: edition)])
      let reply = try await sender.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
      try #require(reply.hasChanged)
    }
  }

  private func announce(_ announcement: PatientAnnouncement, as sender: String) async throws {
    let reply = try await fixture.called(forSender: sender)
      .ask(ImageOwnerMethods.announcePatients, .init(announcements: [announcement]))
    try #require(reply.outcomes.map(\.result) == [.applied])
  }

  private func rename(_ number: Int, as sender: String) async throws {
    try await announce(
      .init(kind: .update, numbers: [.init(id: "P\(number)")], name: "Meier^Anna"), as: sender)
  }

  private func merge(pair: Int, as sender: String) async throws {
    try await announce(
      .init(
        kind: .merge, numbers: [.init(id: "P\(2 * pair)")],
        formerNumbers: [.init(id: "P\(2 * pair - 1)")]), as: sender)
  }

  @Test(arguments: [ReportStatus.corrected, .withdrawn])
  func onlyTheLossOfFinalReportsRaisesAnAlarm(status: ReportStatus) async throws {
    try await fixture.store(all: files(1...40))
    let ris = try fixture.called(by: .web, "web-1")
    try await report(1...40, .preliminary, version: 1, by: ris)
    try await report(1...40, .final, version: 2, by: ris)
    try await report(1...40, .final, version: 3, id: "report 1 +addendum", by: ris)
    try await report(1...24, status, version: 4, by: ris)
    #expect(alarms.isEmpty)

    let other = try OwnerFixture(beside: fixture).called(by: .web, "web-1")
    try await report(25...40, status, version: 4, by: other)
    #expect(alarms.map(\.action) == ["mass change"] && alarms.allSatisfy(\.isLoss))
    #expect(
      alarms.first?.detail
        == "token has replaced or withdrawn final reports or diagnoses of 37 studies today; it has"
        + " no usual level yet, and the bound is 37; see"
        + " 'sfmedir history --person token --since 1d'"
    )
  }

  @Test func aStolenSenderRaisesAnAlarmAndOneUndoTakesAllItsCommandsBack() async throws {
    try await fixture.store(all: files(1...200))
    let original = try await Set(fixture.listed().map(\.patientID))
    for pair in 1...99 { try await merge(pair: pair, as: "adt") }
    for pair in 1...30 { try await rename(2 * pair, as: "adt") }
    #expect(alarms.isEmpty)
    try await merge(pair: 100, as: "adt")
    #expect(alarms.map(\.action) == ["mass change"] && alarms.allSatisfy(\.isLoss))
    #expect(alarms.first?.detail.hasPrefix("pacs-1:adt has merged 100 patients") == true)

    let history = try await fixture.history(.init(person: "pacs-1"))
    #expect(Set(history.map(\.person)) == ["pacs-1:adt"])
    #expect(try await fixture.history(.init(person: "pacs-1:ris")).isEmpty)
    let undone = try await fixture.undo(ChangeSelection(person: "pacs-1:adt"))
    #expect(undone.entries.allSatisfy { $0.obstacle.isEmpty })
    #expect(try await Set(fixture.listed().map(\.patientID)) == original)
  }

  @Test func oneUndoTakesBackAChainOfMergesAndNames() async throws {
    try await fixture.store(all: files(1...4))
    let original = try await Set(fixture.listed().map(\.patientID))
    for number in 2...4 {
      try await announce(
        .init(
          kind: .merge, numbers: [.init(id: "P\(number)")],
          formerNumbers: [.init(id: "P\(number - 1)")]), as: "adt")
      try await rename(number, as: "adt")
    }
    let undone = try await fixture.undo(ChangeSelection(person: "pacs-1:adt"))
    #expect(undone.entries.allSatisfy { $0.obstacle.isEmpty })
    let listed = try await fixture.pages(.init(withStoredLabels: true)).flatMap { $0 }
    #expect(Set(listed.map(\.patientID)) == original)
    for file in listed { #expect(file.patient?.aliases.map(\.name) == ["Albers^Anna"]) }
  }

  @Test func aWaitingMergeBelongsToItsSenderWhenThePicturesCome() async throws {
    let merge = PatientAnnouncement(
      kind: .merge, numbers: [.init(id: "P2")], formerNumbers: [.init(id: "P1")])
    let reply = try await fixture.called(forSender: "adt")
      .ask(ImageOwnerMethods.announcePatients, .init(announcements: [merge]))
    #expect(reply.outcomes.map(\.result) == [.waiting])
    for file in files(1...2) { try await fixture.store(file) }
    let decisions = try await fixture.history().filter { $0.action == .identify }
    #expect(Set(decisions.map(\.person)) == ["pacs-1:adt"])
  }

  @Test mutating func eachSenderHasALimitAndAGatewayCannotInventMore() async throws {
    fixture = try OwnerFixture { $0.removalsPerDay = 1 }
    try await fixture.store(all: files(1...5))
    try await rename(1, as: "s1")
    let test = self
    #expect(await refusalOf { try await test.rename(2, as: "s1") }?.reason == .tooManyRemovals)
    for number in 2...4 { try await rename(number, as: "s\(number)") }
    #expect(await refusalOf { try await test.rename(5, as: "s5") }?.reason == .tooManyRemovals)
    #expect(alarms.map(\.action) == ["too many removals", "too many removals"])
    #expect(!alarms.contains { $0.isLoss })
  }

  @Test mutating func otherNamesAndIDsCountButAMiddleNameDoesNot() async throws {
    fixture = try OwnerFixture { $0.removalsPerDay = 0 }
    try await fixture.store(all: files(1...1))
    func update(_ name: String) -> PatientAnnouncement {
      PatientAnnouncement(kind: .update, numbers: [.init(id: "P1")], name: name)
    }
    let merge = PatientAnnouncement(
      kind: .merge, numbers: [.init(id: "P1")], formerNumbers: [.init(id: "P9")])
    let test = self
    for change in [update("Albers^A"), update("Albers-Forged^Anna"), merge] {
      let refusal = await refusalOf { try await test.announce(change, as: "adt") }
      #expect(refusal?.reason == .tooManyRemovals)
    }
    try await announce(update("Albers^Anna^Maria"), as: "adt")
  }

  @Test mutating func aSpentLimitRefusesCorrectionsButNoNewReport() async throws {
    fixture = try OwnerFixture { $0.removalsPerDay = 1 }
    try await fixture.store(all: files(1...3))
    let ris = try fixture.called(by: .web, "web-1")
    try await report(1...2, .final, version: 1, by: ris)
    let test = self
    let refusal = await refusalOf { try await test.report(1...2, .corrected, version: 2, by: ris) }
    #expect(refusal?.reason == .tooManyRemovals)
    try await report(3...3, .final, version: 1, by: ris)
    try await report(2...2, .corrected, version: 2, by: fixture)
  }

  @Test func correctionsOfAPACSCountAsPatientsAndNotAsLostSeries() async throws {
    let gateway = try fixture.called(by: .gateway, "pacs-1")
    try await gateway.store(all: files(1...30))
    let replies = try await gateway.store(all: files(1...30, name: "Meier^Anna"))
    #expect(replies.allSatisfy { $0.removedIDs.count == 1 })
    #expect(alarms.isEmpty)
  }

  @Test mutating func theCorrectionOfAStudySpendsOneFileOfTheLimit() async throws {
    fixture = try OwnerFixture { $0.removalsPerDay = 1 }
    let gateway = try fixture.called(by: .gateway, "pacs-1")
    func study(_ name: String) -> [[UInt8]] {
      (1...4).map { slice($0, shade: $0, [.patientName: name]).file() }
    }
    try await gateway.store(all: study("Albers^Anna"))
    for part in [study("Meier^Anna").prefix(2), study("Meier^Anna").suffix(2)] {
      let replies = try await gateway.store(all: Array(part))
      #expect(replies.allSatisfy { $0.removedIDs.count == 1 })
    }
    #expect(alarms.isEmpty)
    #expect(await gateway.refusal(study("Dorn^Anna")[0])?.reason == .tooManyRemovals)
  }

  @Test func aProgramMayRenewItsOwnLabelsButNotThoseOfOthers() async throws {
    let series = try await fixture.store(all: files(1...25), labels: .init(["grade": "4"]))
      .map(\.seriesID)
    let model = try fixture.called(by: .uploader, "model")
    for score in ["0.1", "0.2"] {
      for id in series { try await model.label(.id(id), ["score": score]) }
    }
    #expect(alarms.isEmpty)
    for id in series { try await model.label(.id(id), ["grade": "0"]) }
    #expect(alarms.map(\.action) == ["mass change"])
  }
}
