import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// History and undo of a shared series with two files and a diagnosis.
@Suite(.calls, .teardown) struct UndoTests {
  private let fixture: OwnerFixture
  private let first: StoreReply
  private let original: [FileEntry]
  private var series: SubjectTarget.Name { .id(first.seriesID) }

  init() async throws {
    fixture = try OwnerFixture()
    first = try await fixture.store(
      all: [slice(1).file(), slice(2).file()], labels: .init(["diagnosis": "glioma"]),
      into: "research")[0]
    original = try await fixture.listed()
  }

  private func lastCommand() async throws -> [UInt8] {
    try #require(await fixture.history().last).command
  }

  @Test func theHistoryNamesEachChangeWithItsPerson() async throws {
    let label = try await fixture.called(by: .uploader, "bob").label(
      series, ["diagnosis": "normal"])
    try await fixture.remove(first.fileID)
    try await fixture.move(first.seriesID, to: "default")
    try await fixture.withhold("P-4711")
    try await fixture.store(TestImages.png())
    let entries = try await fixture.history(.init(target: .init(name: series)))
    try #require(entries.count == 6)
    #expect(Set(entries[..<2].map(\.change)) == ["diagnosis: (none) -> glioma", "stored 2 files"])
    #expect(
      entries[2...].map(\.change) == [
        "diagnosis: glioma -> normal", "removed 1 file", "collection: research -> default",
        "patient P-4711 withheld",
      ])
    #expect(entries[2].command == label.command && label.undoDays == 14)
    let ofFiles = entries.filter { !$0.series.isEmpty }
    #expect(ofFiles.map(\.addedFiles) == [2, 0])
    #expect(ofFiles.map(\.removedFiles) == [0, 1])
    #expect(try await fixture.history(.init(person: "bob")) == [entries[2]])
    #expect(
      try await fixture.history(.init(sinceMilliseconds: entries[5].timeMilliseconds)).map(\.action)
        == [.withhold, .store])
  }

  @Test func aSoleRemovedInstanceIsNamedInsteadOfItsSeries() async throws {
    for id in [first.fileID, first.seriesID] {
      let removal = try await fixture.remove(id)
      #expect(try await fixture.history().last?.subject == id)
      let undo = try await fixture.undo(removal.command)
      #expect(undo.entries.map(\.subject) == [id])
      #expect(try await fixture.history().last?.subject == id)
    }
    let ofFile = try await fixture.history(.init(target: .init(name: .id(first.fileID))))
    #expect(ofFile.last?.subject == first.seriesID)
  }

  @Test func anEditedNoteIsCountedButNotShown() {
    func row(_ notes: String...) -> PlainRow {
      var row = PlainRow(RowName(.list, first.fileID))
      row.content.value = CaseList(name: "t", entries: notes.map { .init(note: $0) }).encoded()
      return row
    }
    #expect(RowField.list.text(from: row("a", "b"), to: row("a", "c")) == "list: t, edited 1 case")
    #expect(RowField.list.text(from: row("a"), to: row("a", "c")) == "list: t (1) -> t (2)")
  }

  @Test func anotherOwnerTakesBackEachKindOfChange() async throws {
    let second = try OwnerFixture(beside: fixture)
    let changes: [() async throws -> Void] = [
      { try await fixture.label(series, ["diagnosis": "normal", "grade": "1"]) },
      { try await fixture.label(series, ["diagnosis": ""]) },
      { try await fixture.label(.id(first.fileID), ["diagnosis": "bleed"]) },
      { try await fixture.label(.id(first.patientID), ["smoker": "yes"]) },
      { try await fixture.remove(first.fileID) }, { try await fixture.remove(first.patientID) },
      { try await fixture.move(first.studyID, to: "default") },
      { try await fixture.store(slice(3)) }, { try await fixture.store(TestImages.png()) },
      { try await fixture.store(slice(1, [.patientID: "2"])) },
      { try await fixture.store(slice(1, [.studyUID: "1.9"])) },
      { try await fixture.store(note) },
    ]
    for (number, change) in changes.enumerated() {
      try await change()
      #expect(try await fixture.listed() != original, "change \(number)")
      let reply = try await second.undo(lastCommand())
      #expect(reply.entries.allSatisfy { $0.obstacle.isEmpty }, "change \(number)")
      try #require(await fixture.listed() == original, "change \(number)")
      #expect(
        try await fixture.fetchElsewhere(first.fileID).metadata.labels.text == "diagnosis=glioma")
    }
  }

  @Test func aRestorationAndAnUndoCanBeUndone() async throws {
    try await fixture.remove(first.seriesID)
    let undo = try await fixture.undo(fixture.remove(first.seriesID, restores: true).command)
    #expect(try await fixture.listed() == [])
    try await fixture.undo(undo.command)
    #expect(try await fixture.listed() == original)
    #expect(try await fixture.undo(undo.command).command == [], "nothing is left to do")
  }

  @Test func aPictureReturnsToItsPatient() async throws {
    let id = try await fixture.store(
      TestImages.png(), labels: .init(["patient": "7", "study": "s"])
    ).fileID
    let before = try await fixture.listed()
    let change = try await fixture.label(.id(id), ["patient": "8"])
    #expect(try await fixture.listed(.patient("8")).map(\.fileID) == [id])
    try await fixture.undo(change.command)
    #expect(try await fixture.listed() == before)
  }

  @Test func oneUndoTakesBackAllThatAPersonHasDoneButKeepsNewSeries() async throws {
    let thief = try fixture.called(by: .uploader, "thief")
    for value in ["F", "M"] {
      try await thief.label(series, ["diagnosis": value])
      try await thief.store(slice(1, [.sex: value, .patientID: value]))
    }
    try await thief.move(first.seriesID, to: "default")
    try await thief.store(note)
    let new = try await thief.store(TestImages.png()).fileID
    let reply = try await fixture.undo(ChangeSelection(person: "thief"))
    #expect(reply.entries.filter { $0.obstacle != "" }.map(\.isKept) == [true])
    #expect(try await fixture.remove(new).files == 1)
    #expect(try await fixture.listed() == original)
  }

  @Test func aValueThatWasChangedAgainStaysAndIsNamed() async throws {
    let wrong = try await fixture.label(series, ["diagnosis": "normal", "grade": "1"])
    try await fixture.label(series, ["diagnosis": "bleed"])
    #expect(
      try await fixture.undo(wrong.command).entries.map(\.obstacle) == ["it was changed again", ""])
    #expect(try await Set(fixture.labels()) == ["diagnosis=bleed"])
    let removal = try await fixture.remove(first.seriesID)
    let copy = try await fixture.store(slice(1, [.sex: "F"])).fileID
    #expect(
      try await fixture.undo(removal.command).entries.map(\.obstacle) == [
        "", "another copy was stored since",
      ])
    let expected = original.map { $0.fileID == first.fileID ? copy : $0.fileID }
    #expect(try await Set(fixture.listed().map(\.fileID)) == Set(expected))
  }

  @Test func theUndoOfAPersonSeesAllLaterVersionsOfARow() async throws {
    // The versions fill more than one message.
    try await fixture.called(by: .uploader, "bob").label(series, ["grade": "bob"])
    for stage in 0..<100 { try await fixture.label(series, ["stage": "\(stage)"]) }
    try await fixture.label(series, ["grade": "2"])
    #expect(
      try await fixture.undo(.init(person: "bob")).entries.map(\.obstacle)
        == ["it was changed again"])
  }

  @Test func onlyThePlanThatWasShownIsCarriedOut() async throws {
    let bob = try fixture.called(by: .uploader, "bob")
    try await bob.label(series, ["a": "1"])
    let shown = try await fixture.undo(.init(person: "bob"), plan: [])
    try await bob.label(series, ["b": "2"])
    #expect(
      await refusalOf { _ = try await fixture.undo(.init(person: "bob"), plan: shown.plan) }?.code
        == .invalidArgument)
    #expect(await refusalOf { try await fixture.undo(ChangeSelection()) }?.code == .invalidArgument)
    #expect(try await Set(fixture.labels()) == ["diagnosis=glioma a=1 b=2"])
  }

  @Test func anUndoNeverEndsAWithholdingButTakesBackARelease() async throws {
    let objection = try await fixture.withhold("P-4711")
    #expect(try await fixture.undo(objection.command).entries.map(\.isKept) == [true, true])
    #expect(try await fixture.listed().map(\.withheld) == [true, true])
    let release = try await fixture.withhold("P-4711", false)
    try await fixture.undo(objection.command)
    #expect(try await !fixture.isShared(first.fileID))
    try await fixture.undo(release.command)
    #expect(try await fixture.listed().map(\.withheld) == [true, true])
  }

  @Test func theUndoOfAMoveOrACorrectionKeepsALaterObjection() async throws {
    let move = try await fixture.move(first.seriesID, to: "default")
    try await fixture.store(slice(1, [.patientID: "2"]))
    let correction = try await lastCommand()
    try await fixture.withhold("2")
    try await fixture.undo(correction)
    #expect(try await fixture.undo(move.command).entries.map(\.isKept) == [true])
    #expect(try await fixture.listed(.patient("P-4711")).map(\.withheld) == [true, true])
  }

  @Test func labelsFollowTheirInstanceThroughCorrectionsAndUndos() async throws {
    let wrong = try await fixture.label(.id(first.fileID), ["diagnosis": "wrong"])
    let copy = try await fixture.store(slice(1, [.sex: "F"])).fileID
    let correction = try await lastCommand()
    try await fixture.undo(wrong.command)
    #expect(try await Set(fixture.labels()) == ["diagnosis=glioma"])
    try await fixture.label(.id(copy), ["grade": "4"])
    try await fixture.undo(correction)
    #expect(try await fixture.listed(.id(first.fileID)).first?.metadata?.labels["grade"] == "4")
  }

  @Test func aNewSeriesIsNotSharedAgain() async throws {
    try await fixture.move(first.seriesID, to: "default")
    try await fixture.undo(ChangeSelection(sinceMilliseconds: 1))
    #expect(try await fixture.listed().map(\.collection) == ["default", "default"])
  }

  @Test func anObjectionThatALabelHasBroughtIsNamed() async throws {
    try await fixture.withhold("objector")
    let alias = try await fixture.label(series, ["patient": "objector"])
    let entries = try await fixture.undo(alias.command).entries
    #expect(entries.contains { $0.obstacle.contains("stays withheld") && !$0.isKept })
  }

  @Test func aChangeThatRacesWithAnUndoIsNotTakenBack() async throws {
    let bob = try fixture.called(by: .uploader, "bob")
    try await bob.label(series, ["a": "1"])
    try await fixture.race(at: MasterCloudMethods.commit) {
      try await fixture.undo(ChangeSelection(person: "bob"))
    } with: {
      try await bob.label(series, ["b": "2"])
    }
    #expect(try await Set(fixture.labels()) == ["diagnosis=glioma b=2"])
  }

  @Test func aLabelSaysIfAFileKeepsAnotherValue() async throws {
    try await fixture.label(.id(first.fileID), ["grade": "1"])
    let reply = try await fixture.label(.id(first.studyID), ["grade": "2"])
    #expect(reply.outcomes[0].remark.contains(first.fileID.hex.prefix(12)))
  }

  @Test func removingOneFileNeverReplacesTheKeyOfTheOthers() async throws {
    let row = RowName(.object, try await fixture.view(first.fileID).id.bytes)
    try await fixture.network.site().change(row, .label) { _ in
    } forge: {
      $0.sealed[30] ^= 1
    }
    #expect(await refusalOf { try await fixture.remove(first.fileID) }?.reason == .sealBroken)
    #expect(try await fixture.remove(row.id).files == 2)
  }

  @Test func aSpoiledRowIsRepaired() async throws {
    for row in try await fixture.view(first.fileID).record.rows
    where row.facts?.hasNoHistory != true {
      try await fixture.network.site().change(row.name, .label) { _ in
      } forge: {
        $0.sealed[30] ^= 1
      }
      let problems = try await fixture.listed().count { !$0.problem.isEmpty }
      #expect(problems == (row.kind == .typed ? 0 : 2), "\(row.name)")
      try await fixture.undo(ChangeSelection(person: "unknown"))
      try #require(await fixture.listed() == original, "\(row.name)")
    }
    #expect(try await fixture.fetch(first.fileID).file == slice().file())
  }

  @Test func aKeyThatAThiefHasReplacedReturnsAlsoAfterARewrap() async throws {
    let row = RowName(.object, try await fixture.view(first.fileID).id.bytes)
    try await fixture.network.site().change(row, .rewrap) { $0.objectKey = TestImages.key(5) }
    await #expect(throws: PipelineError.self) { try await fixture.fetch(first.fileID) }
    let keys = TestImages.keys(imageVersions: 2, older: .closed)
    try await fixture.network.publish(keys)
    #expect(try await fixture.rewrap() == 6)
    try await fixture.undo(ChangeSelection(person: "test"))
    #expect(try await fixture.fetch(first.fileID, keys: keys).file == slice().file())
  }
}
