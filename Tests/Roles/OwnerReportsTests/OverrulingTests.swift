import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// The latest valid statement wins across patient, study, series and file.
@Suite(.calls, .teardown) struct OverrulingTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  /// A statement is "-" for a withdrawal, its codes, the first letter of its source, and its day.
  private func labels(_ text: some StringProtocol) -> [Label] {
    let sources: [Character: String] = ["r": "report", "p": "pathology"]
    let source = text.compactMap { sources[$0] }.first
    let pairs = [
      (Label.source, source ?? ""), (Label.date, source == nil ? "" : "2026030\(text.suffix(1))"),
      (Label.withdrawn, text.first == "-" ? "yes" : ""),
    ]
    return text.filter(\.isUppercase).map { Label(key: Label.diagnosis, value: "\($0)10") }
      + pairs.filter { $1 != "" }.map { Label(key: $0, value: $1) }
  }

  private func id(of level: Substring, in stored: StoreReply) -> [UInt8] {
    ["patient": stored.patientID, "study": stored.studyID, "series": stored.seriesID][level]
      ?? stored.fileID
  }

  @discardableResult
  private func set(_ labels: [Label], on id: [UInt8]) async throws -> ChangeReply {
    let change = LabelChange(target: .init(name: .id(id)), labels: labels)
    let reply = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
    #expect(reply.outcomes[0].failure == nil)
    return reply
  }

  /// The letters of the diagnosis at the own site, and at a site with a grant.
  private func diagnoses(of file: [UInt8]) async throws -> [String] {
    try await [fixture.fetch(file), fixture.fetchElsewhere(file)].map {
      $0.metadata.labels.values(of: Label.diagnosis).joined().filter(\.isLetter)
    }
  }

  @Test(arguments: [
    ("series:Ar1 study:Bp2", "B"), ("study:Bp2 series:Ar1", "B"), ("file:Ar1 study:Bp1", "B"),
    ("series:Ap3 study:Br2", "A"), ("study:Br2 series:Ap3", "A"), ("series:Ar1 study:Br1", "B"),
    ("series:Ar1 study:-Ar2", ""), ("study:-Ar2 series:Ar1", ""), ("study:Ar1 file:-Ar2", ""),
    ("series:Ar1 study:-r2", ""), ("series:Ap1 study:-r2", "A"), ("series:Ar1 study:-Br2", "A"),
    ("series:ABr1 study:-Ar2", "B"), ("study:ABr1 series:-Ar2", "B"), ("series:A study:Bp2", "B"),
    ("series:A study:B", "B"), ("study:Bp2 series:A study:Bp2", "A"),
    ("series:Ar1 study:B series:Ar1", "B"), ("study:Ar1 series:-Ar2 study:Bp3", "B"),
  ])
  func theLatestValidStatementWinsAtEverySite(steps: String, expected: String) async throws {
    let stored = try await fixture.store(slice(), into: "research")
    var last: (command: [UInt8], before: [String])?
    for step in steps.split(separator: " ").map({ $0.split(separator: ":") }) {
      let before = try await diagnoses(of: stored.fileID)
      let reply = try await set(labels(step[1]), on: id(of: step[0], in: stored))
      if reply.hasChanged { last = (reply.command, before) }
    }
    #expect(try await diagnoses(of: stored.fileID) == [expected, expected])
    try await fixture.undo(#require(last).command)
    #expect(try await diagnoses(of: stored.fileID) == last?.before)
  }

  @Test func aPatientsStatementOverrulesAStudysButDoesNotLeaveTheSite() async throws {
    let stored = try await fixture.store(slice().file(), labels: labels("Ar1"), into: "research")
    try await set(labels("Bp2"), on: stored.patientID)
    #expect(try await diagnoses(of: stored.fileID) == ["B", ""])
  }

  @Test(arguments: [
    ("Ar1", "Bp2", "B"), ("Ar1", "-r2", ""), ("A", "Bp2", "B"), ("Ap3", "Br2", "A"),
    ("-r2", "Br1", ""),
  ])
  func theJobCorrectsWhatFormat1HasStored(series: String, study: String, expected: String)
    async throws
  {
    let stored = try await fixture.store(slice(), into: "research")
    let site = fixture.network.site()
    for (id, text) in [(stored.seriesID, series), (stored.studyID, study)] {
      let subject = try #require(Subject(id))
      let time: UInt64 = id == stored.seriesID ? 1 : 2
      try await site.change(.labels(subject), id == stored.seriesID ? .store : .label) {
        $0.content.labels = labels(text)
        $0.content.writtenAtMilliseconds = time
      }
    }
    if series != "A" { #expect(try await diagnoses(of: stored.fileID)[0] == expected) }
    #expect(try await fixture.pass("reports") == 0)
    #expect(try await diagnoses(of: stored.fileID) == [expected, expected])
  }

  @Test func theJobKeepsADiagnosisThatAPersonHasSet() async throws {
    let stored = try await fixture.store(slice(), into: "research")
    let site = fixture.network.site()
    for (time, id, text) in [(1, stored.seriesID, "B"), (2, stored.studyID, "Ap1")] {
      try await site.change(.labels(#require(Subject(id))), .label) {
        $0.content.labels = labels(text)
        $0.content.writtenAtMilliseconds = UInt64(time)
      }
    }
    let before = try await diagnoses(of: stored.fileID)
    #expect(try await fixture.pass("reports") == 0)
    #expect(try await diagnoses(of: stored.fileID) == before)
  }

  @Test func aMarkedFindingYieldsOnlyToAnotherDiagnosisWithASource() async throws {
    let stored = try await fixture.store(slice())
    let box = PictureRegion(x: 1, y: 1, width: 2, height: 2)
    try await set([Label(key: Label.diagnosis, value: "A10", box: box)], on: stored.fileID)
    for (statement, boxes) in [("B", 1), ("Ap1", 1), ("Bp2", 0)] {
      try await set(labels(statement), on: stored.studyID)
      #expect(
        try await fixture.fetch(stored.fileID).metadata.labels.count { $0.box != nil } == boxes)
    }
  }

  @Test func aTableKeepsItsOwnNarrowerRows() async throws {
    let stored = try await fixture.store(slice())
    let changes = [(stored.seriesID, "A"), (stored.studyID, "B")].map {
      LabelChange(target: .init(name: .id($0)), labels: labels($1))
    }
    for _ in 0..<2 {
      _ = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: changes))
      #expect(try await fixture.labels() == ["diagnosis=A10"])
    }
  }

  @Test func aLaterReportOfTheStudyReplacesThatOfTheUpload() async throws {
    let first = labels("Ar1") + [Label(key: Label.report, value: "Sarcoma.")]
    let stored = try await fixture.store(slice().file(), labels: first)
    try await set(labels("Bp2") + [Label(key: Label.report, value: "Abscess.")], on: stored.studyID)
    let applying = try await fixture.fetch(stored.fileID).metadata.labels
    #expect(applying.values(of: Label.report) == ["Abscess."])
  }
}
