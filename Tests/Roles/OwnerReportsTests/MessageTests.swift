import Base
import Cases
import Dicom
import ImageOwner
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerReports

/// HL7 messages from files and from a gateway, at a real owner.
@Suite(.calls, .teardown) struct MessageTests {
  private let fixture: OwnerFixture
  private let married = "100||Meier^Anna||19580714|F"

  init() throws { fixture = try OwnerFixture() }

  private func message(_ type: String, _ segments: String...) -> String {
    (["MSH|^~\\&|||||20260201||\(type)|1|P|2.5"] + segments + [""]).joined(separator: "\r")
  }

  private func result(
    _ accession: String, _ text: String, status: String = "F",
    of patient: String = "100||Albers^Anna||19580714|F", then last: String = ""
  ) -> String {
    let order = "OBR|1||\(accession)" + String(repeating: "|", count: 19) + "20260201|||\(status)"
    return message("ORU^R01", "PID|||\(patient)", order, "OBX|1|TX|x||\(text)||||||\(status)")
      + last
  }

  private func run(_ text: String, isPreview: Bool = false, at site: Site? = nil) async throws
    -> [LabelResult.Status]
  {
    let rows = try LabelFile(Array(text.utf8), named: "", .init()).rows
    return try await LabelImport(rows, at: site ?? fixture.site).run(isPreview: isPreview)
      .results.map(\.status)
  }

  /// The client of a gateway, with a new command.
  private func gateway() throws -> Site {
    let channel = try fixture.called(by: .gateway, "pacs-1").client
    return Site((owner: channel, user: channel)).with(sender: "ris")
  }

  private func send(_ texts: String..., by site: Site? = nil) async throws -> [MessageOutcome] {
    try await (site ?? gateway()).apply(texts.map { HL7Message(Array($0.utf8)) })
  }

  private func reports(of file: StoreReply) async throws -> [String] {
    try await fixture.view(file.fileID).labels().values(of: Label.report)
  }

  private func waiting() async throws -> [WaitingReport] { try await fixture.site.waitingReports() }

  /// Makes all waiting messages older, and lets the job look at them.
  private func age(byDays days: UInt64) async throws {
    let ids = try await waiting().map(\.id)
    let committer = Committer(.derive, at: fixture.owner, .background())
    try await committer.attempting { draft in
      for name in try await WaitingRoom(draft).messages(under: ids).flatMap(\.rows) {
        var part = try #require(draft[name].value(WaitingPart.self))
        part.receivedAtMilliseconds -= days * 86_400_000
        let tokens = draft[name].facts.tokens
        draft[name].set(part, parent: nil, tokens: tokens)
      }
      try await committer.commit(draft)
    }
    try await fixture.pass("waiting reports")
  }

  // MARK: Files

  @Test func aFileAppliesChangesOfPatientsInOrderWithResults() async throws {
    let her = try await fixture.study(1, of: .anna)
    let other = try await fixture.study(2, of: [.patientID: "300", .patientName: "Unknown^Woman"])
    let file =
      message("ADT^A08", "PID|||\(married)") + result("A1", "No tear.", of: married)
      + message("ADT^A40", "PID|||\(married)", "MRG|300") + result("A2", "Cyst.", of: married)
      + message("ADT^A01", "PID|||100") + message("ORU^R01") + message("ADT^A08", "PID|||999||B^C")
    let expected: [LabelResult.Status] =
      Array(repeating: .changed, count: 4) + [.skipped, .failed, .skipped]
    #expect(try await run(file, isPreview: true) == expected)
    #expect(try await reports(of: her) == [])
    let site = try fixture.site
    #expect(try await run(file, at: site) == expected)
    #expect(try await reports(of: her) == ["No tear."])
    #expect(try await reports(of: other) == ["Cyst."])
    #expect(try await Set(fixture.parents(of: [her, other])).count == 1)
    try await fixture.undo(site.command.bytes)
    #expect(try await Set(fixture.parents(of: [her, other])).count == 2)
    #expect(try await reports(of: her) == [])
  }

  @Test func aFileAppliesAResultThatComesBeforeTheChangeOfItsPatient() async throws {
    let her = try await fixture.study(1, of: .anna)
    let renumbered = "500||Albers^Anna||19580714|F"
    let file =
      result("A1", "No tear.", of: renumbered)
      + message("ADT^A47", "PID|||\(renumbered)", "MRG|100")
    #expect(try await run(file, isPreview: true) == [.changed, .changed])
    #expect(try await run(file) == [.changed, .changed])
    #expect(try await reports(of: her) == ["No tear."])
  }

  @Test func whatIsNotAppliedDoesNotLookLikeASuccess() async throws {
    try await fixture.study(1, of: .anna)
    let wrong = result("A1", "His.", of: "100||Brandt^Bernd")
    let doubtful = message("ADT^A08", "PID|||100||Brandt^Bernd||19911120|M")
    let files = [wrong, wrong + result("A1", "Hers."), doubtful, result("A1", "More.")]
    var verdicts: [[Bool]] = []
    for file in files {
      let rows = try LabelFile(Array(file.utf8), named: "", .init()).rows
      let report = try await LabelImport(rows, at: fixture.site).run(isPreview: false)
      verdicts.append([report.hasFailed, report.isComplete])
    }
    #expect(verdicts == [[true, false], [false, false], [false, false], [false, true]])
  }

  @Test func aFileCountsItsUnusedTypes() throws {
    let text = message("ADT^A01") + message("ADT^A01") + message("ORM^O01") + result("A1", "Cyst.")
    let file = try LabelFile(Array(text.utf8), named: "", .init())
    #expect(file.remarks == ["messages of unused types are skipped: 2 ADT^A01, 1 ORM^O01"])
  }

  @Test func anImportThatBreaksOffTakesBackItsMergeAndCanBeRepeated() async throws {
    let her = try await fixture.study(1, of: .anna)
    let other = try await fixture.study(2, of: [.patientID: "300", .patientName: "Unknown^Woman"])
    let file = message("ADT^A40", "PID|||100||Albers^Anna", "MRG|300") + result("A2", "Cyst.")
    let rows = try LabelFile(Array(file.utf8), named: "", .init()).rows
    let work = LabelImport(rows, at: try fixture.site)
    let interruption = await #expect(throws: LabelImport.Interruption.self) {
      try await work.run(isPreview: false) { _, done, total in
        if done == total { throw CancellationError() }
      }
    }
    #expect(interruption?.isUndone == true)
    #expect(try await Set(fixture.parents(of: [her, other])).count == 2)
    #expect(try await reports(of: other) == [])
    let another = try fixture.called(by: .uploader, "another").site
    #expect(try await run(file, at: another) == [.changed, .changed])
  }

  @Test func aResultFindsItsStudyByTheUID() async throws {
    let her = try await fixture.study(1, of: .anna)
    let file =
      result("", "First.", then: "ZDS|1.8.1\r") + result("X", "Early.", then: "ZDS|1.8.2\r")
    #expect(try await run(file) == [.changed, .waiting])
    let later = try await fixture.study(2, of: .anna)
    #expect(try await reports(of: her) == ["First."])
    #expect(try await reports(of: later) == ["Early."])
  }

  // MARK: A gateway

  @Test func aGatewaySendsOnlyResultsAndLearnsNothing() async throws {
    let her = try await fixture.study(1, of: .anna)
    let site = try gateway()
    let row = try LabelFile(Array(result("A1", "Cyst.").utf8), named: "", .init()).rows[0]
    let target = SubjectTarget(name: .accession("A1"))
    func answer(_ change: LabelChange) async throws -> ChangeReply {
      try await site.call(ImageOwnerMethods.sendResults, LabelRequest(changes: [change]))
    }
    for _ in 0..<2 {
      let reply = try await answer(LabelChange(target: target, labels: row.labels, waits: true))
      #expect(reply.outcomes == [TargetOutcome(changed: true)] && reply.undoDays == 0)
    }
    let stored = try await fixture.view(her.fileID).labels()
    #expect(stored.compactMap { $0.edition?.sender } == ["ris"])
    let wrong = [
      LabelChange(target: target, labels: row.labels + [Label(key: "k", value: "v")], waits: true),
      LabelChange(target: target, labels: row.labels + [Label(key: "report")], waits: true),
      LabelChange(target: SubjectTarget(name: .patient("100")), labels: row.labels, waits: true),
    ]
    for change in wrong {
      #expect(await refusalOf { _ = try await answer(change) }?.code == .permissionDenied)
    }
  }

  @Test func aResendDoesNotBringBackWhatAPersonHasUndoneOrRemoved() async throws {
    let her = try await fixture.study(1, of: .anna)
    let first = result("A1", "Cyst.")
    let correction = result("A1", "Tear.", status: "C")
    #expect(try await send(first) == [.applied])
    let site = try gateway()
    _ = try await send(correction, by: site)
    try await fixture.undo(site.command.bytes)
    _ = try await send(correction, first)
    #expect(try await reports(of: her) == ["Cyst."])
    _ = try await run("accession,report\nA1,(none)")
    _ = try await send(first, result("A1", "Draft.", status: "P"))
    #expect(try await reports(of: her) == [])
    #expect(try await run(first) == [.changed])
    _ = try await send(result("A1", "Lipoma.", status: "C"))
    #expect(try await reports(of: her) == ["Lipoma."])
  }

  // MARK: Waiting

  @Test func aWaitingResultFollowsANewNameAndANewID() async throws {
    let renumbering = message("ADT^A47", "PID|||700||Meier^Anna||19580714|F", "MRG|100")
    _ = try await send(result("A1", "Cyst."), message("ADT^A08", "PID|||\(married)"), renumbering)
    let person = Person.anna.with([.patientID: "700", .patientName: "Meier^Anna"])
    let her = try await fixture.study(1, of: person)
    #expect(try await send(result("A1", "Cyst.")) == [.applied])
    #expect(try await reports(of: her) == ["Cyst."])
  }

  @Test func theStatusSaysIfItCannotCountTheWaitingResults() async throws {
    fixture.master.fail(MasterCloudMethods.lookup, with: [RPCError(.invalidArgument, "broken")])
    for master in ["mcs-1", ""] {
      var status = NodeStatusReply(master: master)
      await ReportFeature(fixture.owner).describe(in: &status, .background())
      #expect(status.reportsProblem != "")
    }
  }

  @Test func aResultThatDoesNotFitShowsUntilItsPatientIsCorrected() async throws {
    #expect(try await send(result("A1", "Cyst.", of: married)) == [.waiting])
    let her = try await fixture.study(1, of: .anna)
    for _ in 0..<2 { try await age(byDays: 100) }
    let shown = try await fixture.site.troubledReports()
    #expect(shown.map(\.expiresAtMilliseconds) == [0])
    #expect(shown.first?.reason.contains("names differ") == true)
    await eventually { await fixture.daemon.featureStatus().refusedReports == 1 }
    _ = try await send(message("ADT^A08", "PID|||\(married)"))
    try await fixture.pass("waiting reports")
    #expect(try await reports(of: her) == ["Cyst."])
    #expect(try await waiting().isEmpty)
  }

  @Test func anOverdueResultShowsBeforeItIsDropped() async throws {
    _ = try await send(result("A1", "Cyst."))
    #expect(try await fixture.site.troubledReports().isEmpty)
    try await age(byDays: 91)
    #expect(try await waiting().map(\.reason) == ["no pictures have come within 90 days"])
    await eventually { await fixture.daemon.featureStatus().overdueReports == 1 }
    try await age(byDays: 30)
    #expect(try await waiting().isEmpty)
  }

  @Test func aPassDeliversWhatAnUploadHasMissed() async throws {
    let her = try await fixture.study(1, of: .anna)
    let change = LabelChange(
      target: SubjectTarget(name: .accession("A1")), labels: [Label(key: "report", value: "Late.")])
    let committer = Committer(.label, at: fixture.owner, .background())
    try await committer.attempting { draft in
      try await WaitingRoom(draft).keep([WaitingEntry(result: change)])
      try await committer.commit(draft)
    }
    try await fixture.pass("waiting reports")
    #expect(try await reports(of: her) == ["Late."])
  }

  @Test func aDroppedResultStaysDroppedAndTheStudyKeepsItsOwn() async throws {
    let wrong = result("A1", "Not his.")
    _ = try await send(wrong)
    let his = try await fixture.study(1, of: .bernd)
    _ = try await send(result("A1", "His.", of: "200"))
    let ids = try await waiting().map(\.id)
    #expect(try await fixture.site.dropWaiting(ids) == [true])
    #expect(try await send(wrong) == [.applied])
    #expect(try await waiting().isEmpty)
    #expect(try await reports(of: his) == ["His."])
  }

  @Test(arguments: ["100", "300"])
  func anErasureByPatientIDReachesAPersonWithoutPictures(id: String) async throws {
    let merge = message("ADT^A40", "PID|||100||Albers^Anna||19580714|F", "MRG|300")
    let outcomes = try await send(result("A1", "Hers."), merge, result("A2", "His.", of: "200"))
    #expect(outcomes == [.waiting, .waiting, .waiting])
    let reply = try await fixture.site.subjectsToErase(for: SubjectTarget(name: .patient(id)))
    let order = ErasureOrder(
      subjectIDs: reply.subjectIDs, orderedAtMilliseconds: Runtime.clock.wallMilliseconds(),
      patients: reply.erasedPatients)
    _ = try await fixture.network.carryOut(order)
    try await fixture.daemon.purge()
    #expect(try await send(result("A1", "Hers.")) == [.unchanged])
    #expect(try await waiting().map(\.accession) == ["A2"])
  }

  @Test func aResultFromTheDayOfAnErasureIsDroppedUnlessItMayBeOfAnother() async throws {
    let stored = try await fixture.study(1, of: .anna)
    let reply = try await fixture.site.subjectsToErase(
      for: SubjectTarget(name: .id(stored.patientID)))
    let now = Runtime.clock.wallMilliseconds()
    _ = try await fixture.network.carryOut(
      ErasureOrder(
        subjectIDs: reply.subjectIDs, orderedAtMilliseconds: now, patients: reply.erasedPatients))
    let today = CalendarDay(number: Int(now / 86_400_000)).text
    func late(_ text: String) -> String { text.replacing("20260201", with: today) }
    let outcomes = try await send(
      late(result("A7", "Hers.")), late(result("A1", "Of her study.", of: married)))
    #expect(outcomes == [.unchanged, .unchanged])
    #expect(try await send(late(result("A8", "Whose?", of: married))) != [.unchanged])
    #expect(try await waiting().isEmpty)
  }
}
