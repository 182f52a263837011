import Base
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

/// What the owner concludes from copies, patients, notes and damaged files.
@Suite(.calls, .teardown) struct CopyTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  @Test func theAnswersSayWhetherThePatientIsWithheld() async throws {
    #expect(try await !fixture.store(slice(1)).withheld)
    try await fixture.withhold("P-4711")
    let request = CheckFilesRequest(fileDigests: [sha256(slice(1).file())])
    var replies = try await fixture.ask(ImageOwnerMethods.checkFiles, request).files
    for set in [slice(1), slice(2), slice(3, [.studyUID: "1.3.1", .seriesUID: "1.3.2"])] {
      replies.append(try await fixture.store(set))
    }
    #expect(replies.map(\.withheld) == [true, true, true, true])
  }

  @Test func anotherPictureNeverTakesThePlaceOfAnInstance() async throws {
    try await fixture.store(slice())
    let lossy = DicomTag(0x0028, 0x2110, .cs)
    for changes in [
      [:], [.seriesUID: "1.8"], [.studyUID: "1.9"], [lossy: "01", .instanceNumber: "2"],
    ] {
      let refusal = await fixture.refusal(slice(shade: 2, changes).file())
      #expect(refusal?.reason == .instanceConflict)
    }
  }

  @Test func aDamagedInstanceIsNotIntactUntilAGoodCopyReplacesIt() async throws {
    var bare = slice(2)
    bare[.pixelData] = nil
    let question = CheckInstancesRequest(instanceUids: ["1.2.3.1", "1.2.3.2"])
    let cut = Array(slice().file().dropLast(9))
    for (files, intact) in [
      ([cut, bare.file()], false), ([1, 2].map { slice($0).file() }, true),
    ] {
      for file in files {
        #expect(try await fixture.store(file).metadata?.damage.isEmpty == intact)
      }
      let states = try await fixture.ask(ImageOwnerMethods.checkInstances, question).instances
      #expect(states.map(\.intact) == [intact, intact] && states.map(\.stored) == [true, true])
    }
  }

  @Test func aShorterStumpDoesNotReplaceADamagedCopy() async throws {
    let file = slice().file()
    var removed: [Int] = []
    for missing in [20, 40, 9] {
      removed.append(try await fixture.store(Array(file.dropLast(missing))).removedIDs.count)
    }
    #expect(removed == [0, 0, 1])
  }

  @Test func copiesOfAnInstanceAreStoredOnceAndCorrectionsReplaceThem() async throws {
    let first = try await fixture.store(slice()).fileID
    for copy in [
      slice().file(transferSyntax: TransferSyntax.implicitLittleEndian),
      slice().compressedWithLoss.file(),
      Array(slice().file().dropLast(100)),
    ] {
      let reply = try await fixture.store(copy)
      #expect(reply.existed && reply.fileID == first)
    }
    #expect(
      await fixture.refusal(slice(1, [.patientID: "2"]).compressedWithLoss.file())?.reason
        == .lossyCorrection)
    let object = try await fixture.view(first).id.bytes
    let position = try await changes(since: nil).position
    let corrected = try await fixture.store(slice(1, [.patientName: "MUELLER"]))
    #expect(corrected.removedIDs == [first])
    #expect(
      try await changes(since: position).changes.filter { $0.record == nil }.map(\.objectID) == [
        object
      ])
    try await fixture.remove(first, restores: true)
    #expect(try await fixture.listed().map(\.fileID) == [first])
    try await fixture.store(slice(1, [.patientName: "MUELLER"]))
    #expect(try await fixture.listed().map(\.fileID) == [corrected.fileID])
  }

  private func changes(since position: ChangePosition?) async throws -> ObjectChanges {
    let call = try await fixture.network.masterChannel(as: .imageUser, "mu-1").open(
      MasterCloudMethods.streamChanges, .generous)
    try await call.sendLast(StreamChangesRequest(position: position))
    return try await call.receiveOnly()
  }

  @Test func concurrentCopiesLeaveOneFile() async throws {
    try await withThrowingDiscardingTaskGroup { group in
      for copy in 1...4 {
        group.addTask { try await fixture.store(slice(1, [.manufacturer: "\(copy)"])) }
        group.addTask { try await fixture.store(slice(2, [.accession: "\(copy)"])) }
      }
    }
    #expect(try await fixture.listed().count == 2)
    #expect(
      try await fixture.listed(removed: true).compactMap(\.metadata?.dicom?.instanceUid).sorted()
        == ["1.2.3.1", "1.2.3.2"].flatMap { Array(repeating: $0, count: 3) })
  }

  @Test func notesCopiesAndLabelsDoNotReachOtherPatients() async throws {
    let other: [DicomTag: String] = [.studyUID: "1.9", .patientID: "2"]
    try await fixture.store(slice(1, other))
    #expect(await fixture.refusal(slice(shade: 2).file())?.reason == .instanceConflict)
    #expect(try await fixture.store(note).removedIDs == [])
    #expect(try await fixture.store(slice(2, other)).dropped == "")
    let refusal = await refusalOf {
      try await fixture.label(.accession("A-0815"), ["diagnosis": "C71"])
    }
    #expect(refusal?.reason == .severalPatients)
  }

  @Test func rejectedInstancesAndOwnAnswersAreDropped() async throws {
    let id = try await fixture.store(slice()).fileID
    #expect(try await fixture.store(note).removedIDs == [id])
    let answer = DataSet.answer(
      to: slice(), pixels: [1, 2, 3, 4], width: 2, height: 2, seriesUID: "1.5", instanceUID: "1.6",
      milliseconds: 0)
    for set in [slice(), slice(shade: 2), slice(2), answer] {
      #expect(try await fixture.store(set).dropped != "")
    }
    let question = CheckInstancesRequest(instanceUids: ["1.2.3.1", "1.2.3.9", "1.6", ""])
    #expect(
      try await fixture.ask(ImageOwnerMethods.checkInstances, question).instances.map(\.stored) == [
        false, true, false, false,
      ])
    try await fixture.remove(id, restores: true)
    #expect(try await fixture.listed().count == 2)
  }

  @Test func aCorrectedPatientIDMovesTheStudyWithItsIDsAndLabels() async throws {
    let wrong = try await fixture.store(all: [slice(1).file(), slice(2).file()])[0]
    try await fixture.label(.id(wrong.patientID), ["smoker": "yes"])
    try await fixture.label(.id(wrong.seriesID), ["diagnosis": "C71", "contrast": "yes"])
    #expect(await fixture.refusal(slice(3, [.patientID: "2"]).file())?.reason == .severalPatients)
    let right = try await fixture.store(slice(1, [.patientID: "2"]))
    #expect(right.studyID == wrong.studyID && right.seriesID == wrong.seriesID)
    #expect(right.patientID != wrong.patientID)
    try await fixture.store(slice(3, [.patientID: "2"]))
    #expect(try await fixture.listed(.patient("2")).count == 3)
    #expect(try await fixture.listed(.patient("P-4711")).isEmpty)
    #expect(try await Set(fixture.labels()) == ["contrast=yes"])
  }

  @Test func aCopyThatCannotBeReadNowIsNotReplaced() async throws {
    let id = try await fixture.store(slice()).fileID
    fixture.master.alter(try #require(FileID(id))) { $0.files[0].sealed = nil }
    #expect(await fixture.refusal(slice(shade: 2).file())?.reason == .notEnoughShadows)
    try await fixture.remove(id)
    #expect(await fixture.refusal(slice(shade: 2).file()) == nil)
  }

  @Test func anUploadReplacesALostFileAndKeepsItsLabels() async throws {
    let id = try await fixture.store(slice(), into: "research").fileID
    try await fixture.label(.id(id), ["a": "1"])
    let lost = try await fixture.view(id).id
    fixture.master.alter(MasterCloudMethods.hasFiles) { $0.stored = [false] }
    let question = CheckFilesRequest(fileDigests: [sha256(slice().file())])
    #expect(try await !fixture.ask(ImageOwnerMethods.checkFiles, question).files[0].existed)
    try await fixture.store(slice())
    let stored = try await fixture.fetch(id)
    #expect(stored.view.id != lost && stored.view.collection == "research")
    #expect(try await fixture.labels() == ["a=1"])
    try await fixture.undo(#require(await fixture.history().last).command)
    #expect(try await fixture.fetch(id).view.id == stored.view.id, "the lost copy stays away")
  }

  @Test func aFormerAccessionNumberDoesNotNameTheCorrectedStudy() async throws {
    try await fixture.store(slice(1, [.accession: "OLD"]))
    try await fixture.store(slice(1, [.accession: "NEW", .patientID: "2"]))
    #expect(try await fixture.listed(.accession("NEW")).count == 1)
    #expect(try await fixture.listed(.accession("OLD")) == [])
  }

  @Test func patientsWithOneIDAreNotRemovedOrReleasedByMistake() async throws {
    let one = try await fixture.store(slice(1, [.birthDate: "19500101"]))
    try await fixture.store(slice(2, [.birthDate: "19800101", .studyUID: "1.9"]))
    let removal = RemoveRequest(targets: [SubjectTarget(name: .patient("P-4711"))])
    let removed = try await fixture.ask(ImageOwnerMethods.remove, removal)
    #expect(removed.outcomes[0].failure?.error.reason == .severalPatients)
    try await fixture.withhold("P-4711")
    let release = WithholdRequest(targets: [SubjectTarget(name: .id(one.patientID))])
    let released = try await fixture.ask(ImageOwnerMethods.withhold, release)
    #expect(released.outcomes[0].failure?.error.reason == .severalPatients)
    #expect(try await fixture.listed().map(\.withheld) == [true, true])
  }

  @Test func aRefusedNoteRemovesNothing() async throws {
    _ = try await fixture.store(all: (1...5).map { slice($0, [.patientID: "other"]).file() })
    #expect(await fixture.refusal(note.file())?.reason == .severalPatients)
    #expect(try await fixture.listed().count == 5)
  }

  @Test func twoPatientsCannotBeginOneStudyAtOnce() async throws {
    try await fixture.race(at: MasterCloudMethods.putObject) {
      #expect(await fixture.refusal(slice(2, [.patientID: "2"]).file())?.reason == .severalPatients)
    } with: {
      try await fixture.store(slice())
    }
  }
}
