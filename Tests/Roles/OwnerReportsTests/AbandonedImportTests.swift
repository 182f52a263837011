import Base
import Cases
import ImageOwner
import ImagePipeline
import ImageTestSupport
import Jobs
import Messages
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerReports

/// Imports whose client is lost between two calls.
@Suite(.calls, .teardown) struct AbandonedImportTests {
  private let fixture: OwnerFixture
  private let site: Site
  private let ticket: ImportTicket
  private let job = "abandoned imports"

  init() throws {
    let fixture = try OwnerFixture()
    let site = try fixture.site
    self.fixture = fixture
    self.site = site
    ticket = ImportTicket(command: site.command.bytes, id: Array(repeating: 1, count: 16))
  }

  private func send(_ value: String) async throws {
    let change = LabelChange(
      target: SubjectTarget(name: .accession("A1")), labels: [Label(key: "k", value: value)])
    _ = try await site.label([change], importID: ticket.id)
  }

  /// Stores a study, and begins an import that labels it.
  private func begin() async throws -> StoreReply {
    let her = try await fixture.study(1, of: .anna)
    try await fixture.label(.accession("A1"), ["k": "before"])
    _ = try await site.call(ImageOwnerMethods.beginLabelImport, ticket)
    try await send("imported")
    return her
  }

  private func value(of file: StoreReply) async throws -> String? {
    try await fixture.view(file.fileID).labels()["k"]
  }

  @Test(arguments: [false, true])
  func theOwnerUndoesItAndRefusesItsLateCalls(restarts: Bool) async throws {
    let her = try await begin()
    let daemon = restarts ? fixture.restarted(with: fixture.owner.models) : fixture.daemon
    for _ in 0..<2 { try await daemon.jobs.pass(job) }
    #expect(try await value(of: her) == "before")
    #expect(await refusalOf { try await send("late") }?.code == .aborted)
    let end = await refusalOf {
      _ = try await site.call(ImageOwnerMethods.finishLabelImport, ticket)
    }
    #expect(end?.code == .aborted)
    #expect(try await value(of: her) == "before")
  }

  @Test func anImportThatCannotBeUndoneRaisesAnAlarm() async throws {
    let her = try await begin()
    fixture.master.alter(MasterCloudMethods.readRows) { $0.undoDays = 0 }
    for _ in 0..<2 { try await fixture.pass(job) }
    #expect(try await value(of: her) == "imported")
    #expect(fixture.network.audit.alarms.map(\.action) == ["partial import"])
  }

  /// Masters know the rows of type 41, and keep the history while there is one.
  @Test(arguments: [false, true])
  func mastersSeeAnImportFromItsBeginningToItsEnd(finishes: Bool) async throws {
    func leases() async throws -> Int {
      let request = ReadRowsRequest(selection: .type(41))
      return try await fixture.owner.rows.read(request, .background()).rows.count
    }
    _ = try await begin()
    #expect(try await leases() == 1)
    if finishes {
      _ = try await site.call(ImageOwnerMethods.finishLabelImport, ticket)
    } else {
      _ = try await site.call(ImageOwnerMethods.abandonLabelImport, ticket)
    }
    #expect(try await leases() == 0)
  }

  @Test func aRenewedImportGoesOnAndAFinishedOneStays() async throws {
    let her = try await begin()
    let jobs = fixture.restarted(with: fixture.owner.models).jobs
    for _ in 0..<3 {
      try await jobs.pass(job)
      _ = try await site.call(ImageOwnerMethods.renewLabelImport, ticket)
    }
    for _ in 0..<2 { _ = try await site.call(ImageOwnerMethods.finishLabelImport, ticket) }
    try await jobs.pass(job)
    try await fixture.pass(job)
    #expect(try await value(of: her) == "imported")
  }

  @Test func anUploadOfTheSameCommandStays() async throws {
    let her = try await begin()
    let committer = Committer(.store, id: site.command, at: fixture.owner, .background())
    let change = LabelChange(
      target: SubjectTarget(name: .accession("A1")), labels: [Label(key: "own", value: "x")])
    _ = try await committer.run { try await Labelling(draft: $0).plan([change]) }
    #expect(try await site.call(ImageOwnerMethods.abandonLabelImport, ticket).isUndone)
    let labels = try await fixture.view(her.fileID).labels()
    #expect(labels["k"] == "before" && labels["own"] == "x")
  }

  @Test func aRepeatedImportDoesNotRelyOnTheAbandonedOne() async throws {
    let her = try await begin()
    let rows = try LabelFile(Array("accession,k\nA1,imported".utf8), named: "", .init()).rows
    let work = LabelImport(rows, at: try fixture.site)
    let changes = ["imported", "other"].map { value in
      LabelChange(
        target: SubjectTarget(name: .accession("A1")), labels: [Label(key: "k", value: value)])
    }
    func preview(_ change: LabelChange) async throws {
      let request = LabelRequest(changes: [change])
      _ = try await LabelCall.attempt(request, isPreview: true, at: fixture.owner, .background())
    }
    await #expect(throws: PendingImports.self) { try await preview(changes[0]) }
    try await preview(changes[1])
    async let report = work.run(isPreview: false)
    try await fixture.pass(job)
    let statuses = try await report.results.map(\.status)
    #expect(statuses == [.changed])
    #expect(try await value(of: her) == "imported")
  }
}
