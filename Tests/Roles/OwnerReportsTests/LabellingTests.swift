import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

@Suite(.calls, .teardown) struct LabellingTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  @Test func labelsFindTheirSubjectsByAnyName() async throws {
    let sets = [slice(1), slice(2), slice(3, [.seriesUID: "1.2.7"])]
    let first = try await fixture.store(all: sets.map { $0.file() })[0].fileID
    let replies = try await [
      fixture.label(.id(first), ["a": "1"]),
      fixture.label(.fileDigest(sha256(slice().file())), ["a": "1"]),
      fixture.label(.uid("1.2.3.2"), ["b": "2"]), fixture.label(.uid("1.2.2"), ["c": "3"]),
      fixture.label(.id(first), ["c": "3"], level: .series),
      fixture.label(.uid("1.2.1"), ["d": "4", "x": "0"]),
      fixture.label(.accession("A-0815"), ["x": "", "d": "5"]),
      fixture.label(.patient("P-4711"), ["e": "6"]),
    ]
    #expect(replies.map(\.files) == [1, 1, 1, 2, 2, 3, 3, 3])
    #expect(replies.indices.filter { !replies[$0].hasChanged } == [1, 4])
    let unknown = await refusalOf {
      try await fixture.label(.accession("A-0815"), ["f": "7"], patients: ["other"])
    }
    #expect(unknown?.reason == .notStored)
    for name: SubjectTarget.Name in [.uid("1.9"), .accession("B"), .id(Array(0..<16))] {
      #expect(await refusalOf { try await fixture.label(name, ["f": "7"]) }?.reason == .notStored)
    }
    #expect(try await fixture.labels() == ["a=1 c=3 d=5 e=6", "b=2 c=3 d=5 e=6", "d=5 e=6"])
  }

  @Test func aReplyNamesAllStudiesThatHaveGotALabel() async throws {
    try await fixture.store(
      all: (1...20).map { slice($0, [.studyUID: "1.2.6.\($0)", .seriesUID: "1.2.7.\($0)"]).file() })
    let reply = try await fixture.label(.accession("A-0815"), ["a": "1"])
    #expect(Set(reply.outcomes[0].holderIDs).count == 20)
  }

  @Test func labelsOfAStudyReachLaterFilesAndCorrectionsKeepTheirOwn() async throws {
    let first = try await fixture.store(slice()).fileID
    let document = try await fixture.store(report("Mr Miller is ill")).fileID
    try await fixture.label(.uid("1.2.1"), ["report": "wrong"])
    try await fixture.label(.accession("A-0815"), ["diagnosis": "C71", "report": "imported"])
    #expect(try await fixture.fetch(first).metadata.labels["report"] == "imported")
    try await fixture.label(.id(first), ["key": "yes"])
    let later = try await fixture.fetch(fixture.store(slice(2)).fileID).metadata.labels
    #expect(later.text == "diagnosis=C71" && later["report"] == "imported")
    #expect(try await fixture.fetch(document).metadata.labels["report"] == "Mr Miller is ill")
    let corrected = try await fixture.store(slice(1, [.patientName: "MUELLER"])).fileID
    #expect(try await fixture.fetch(corrected).metadata.labels.text == "diagnosis=C71 key=yes")
    try await fixture.remove(corrected)
    try await fixture.store(slice(1, [.patientName: "MUELLER"]))
    #expect(try await fixture.fetch(corrected).metadata.labels.text == "diagnosis=C71 key=yes")
    let moved = try await fixture.store(slice(1, [.patientID: "2", .studyUID: "1.9"])).fileID
    #expect(
      try await fixture.fetch(moved).metadata.labels.map(\.key) == ["key"],
      "only its own label follows")
  }

  @Test func labelsOfAnUploadGoToTheSeriesUnlessItHasAnotherValue() async throws {
    try await fixture.store(slice(1).file(), labels: .init(["diagnosis": "normal"]))
    try await fixture.store(slice(2).file(), labels: .init(["diagnosis": "bleed", "a": "1"]))
    try await fixture.store(slice(3))
    try await fixture.store(slice(1).file(), labels: .init(["a": "2"]))
    #expect(
      try await fixture.labels() == [
        "diagnosis=normal a=2", "diagnosis=bleed a=1", "diagnosis=normal a=1",
      ])
  }

  @Test func aSeriesThatIsSentAgainInPartsGetsItsNewLabelOnce() async throws {
    for value in ["normal", "bleed"] {
      for number in 1...3 {
        try await fixture.store(slice(number).file(), labels: .init(["diagnosis": value]))
      }
    }
    let stored = try await fixture.ask(
      ImageOwnerMethods.listEntries, ListEntriesRequest(withStoredLabels: true))
    let label = Label(key: "diagnosis", value: "bleed", level: .series)
    #expect(stored.files.map(\.metadata?.labels) == [[label], [label], [label]])
  }

  @Test func anOutdatedDiagnosisOfAnUploadLosesAtItsFilesToo() async throws {
    for (value, date) in [("normal", "20240101"), ("bleed", "20200101")] {
      let labels = [Label]([Label.diagnosis: value, Label.source: "pathology", Label.date: date])
      for number in 1...2 { try await fixture.store(slice(number).file(), labels: labels) }
    }
    let listed = try await fixture.ask(ImageOwnerMethods.listEntries, ListEntriesRequest())
    #expect(listed.files.map { $0.metadata?.labels[Label.diagnosis] } == ["normal", "normal"])
  }

  @Test func onlyAFileTakesABoxAndABadRowStopsNoOther() async throws {
    let stored = try await fixture.store(slice(frames: 2))
    let box = PictureRegion(x: 1, y: 2, width: 3, height: 4)
    let changes = zip([stored.seriesID, stored.fileID, stored.fileID], [1, 3, 2] as [UInt32]).map {
      LabelChange(
        target: .init(name: .id($0)),
        labels: [Label(key: "a", value: "1", frameNumber: $1, box: box)])
    }
    let reply = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: changes))
    #expect(reply.outcomes.map(\.failure?.error.reason) == [.unusableLabels, .noSuchFrame, nil])
    #expect(
      try await fixture.fetch(stored.fileID).metadata.labels == [changes[2].labels[0].at(.file)])
  }

  @Test func aLabelThatRacesWithAnUploadIsNotLost() async throws {
    let series = try await fixture.store(slice()).seriesID
    try await fixture.race(at: MasterCloudMethods.putObject) {
      try await fixture.store(slice(2).file(), labels: .init(["a": "1"]))
    } with: {
      try await fixture.label(.id(series), ["b": "2"])
    }
    try await fixture.race(at: MasterCloudMethods.commit) {
      try await fixture.label(.id(series), ["c": "3"])
    } with: {
      try await fixture.store(slice(3).file(), labels: .init(["d": "4"]))
    }
    #expect(try await fixture.labels() == Array(repeating: "a=1 b=2 c=3 d=4", count: 3))
  }

  @Test func aLabelThatRacesWithTheCorrectionOfItsFileIsNotLost() async throws {
    try await fixture.store(slice())
    try await fixture.race(at: MasterCloudMethods.putObject) {
      try await fixture.store(slice(1, [.sex: "F"]))
    } with: {
      try await fixture.label(.uid("1.2.3.1"), ["a": "1"])
    }
    try await fixture.race(at: MasterCloudMethods.commit) {
      try await fixture.label(.uid("1.2.3.1"), ["b": "2"])
    } with: {
      try await fixture.store(slice(1, [.sex: "M"]))
    }
    #expect(try await fixture.labels() == ["a=1 b=2"])
  }

  @Test func aFileThatReturnsByACorrectionGetsTheLatestLabels() async throws {
    try await fixture.label(.id(fixture.store(slice()).fileID), ["diagnosis": "normal"])
    try await fixture.label(
      .id(fixture.store(slice(1, [.sex: "F"])).fileID), ["diagnosis": "bleed"])
    try await fixture.store(slice())
    #expect(try await fixture.labels() == ["diagnosis=bleed"])
  }

  @Test func aLabelOfASeriesIsOneRowInOneLogEntry() async throws {
    for number in 1...3 { try await fixture.store(slice(number)) }
    let before = try await fixture.network.status().appliedIndex
    #expect(try await fixture.label(.uid("1.2.2"), ["diagnosis": "C71"]).files == 3)
    #expect(try await fixture.network.status().appliedIndex == before + 1)
    #expect(fixture.master.requests(MasterCloudMethods.commit).map(\.rows.count) == [1])
  }

  @Test func aThousandNewLabelsTakeFewCallsRaiseNoAlarmAndHaveOneUndo() async throws {
    let ids = try await fixture.store(all: (1...1000).map { slice($0).file() }).map(\.fileID)
    let changes = ids.map {
      LabelChange(target: .init(name: .id($0)), labels: .init(["diagnosis": "C71"]))
    }
    let before = fixture.master.allCalls
    let reply = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: changes))
    #expect(reply.outcomes.count(where: \.changed) == 1000)
    #expect(fixture.master.allCalls - before <= 4)
    #expect(fixture.network.audit.alarms.isEmpty)
    #expect(try await fixture.undo(reply.command).entries.count == 1000)
    #expect(try await fixture.pages(.init()).joined().count { $0.metadata?.labels == [] } == 1000)
  }
}
