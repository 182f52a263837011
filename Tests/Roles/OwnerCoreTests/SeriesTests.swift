import Base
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

/// Objects with several files.
@Suite(.calls, .teardown) struct SeriesTests {
  private let files = TestFiles.series(40)
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  @Test func aSeriesInAnyOrderAndTwiceIsOneObjectAndBrokenFilesStayOutOfIt() async throws {
    var sent = (0..<40).map { files[$0 * 17 % 40] } + files[..<3]
    sent.insert(Array(TestFiles.series(41)[40].dropLast(999)), at: 7)
    sent.insert([1, 2, 3], at: 9)
    let replies = try await fixture.store(all: sent)
    #expect(replies.filter { $0.failure != nil }.map(\.index) == [9])
    #expect(replies.count(where: \.existed) == 3 && replies[7].metadata?.damage != "")
    let object = try await fixture.view(replies[0].fileID)
    #expect(object.record.fileCount == 40 && object.record.pictures.count == 8)
    #expect(
      try await fixture.listed(.id(object.id.bytes)).map(\.metadata?.fileDigest)
        == files.map { sha256($0) })
    #expect(try await fixture.fetch(replies[3].fileID).file == sent[3])
    #expect(try await fixture.store(all: files).allSatisfy(\.existed))
    #expect(fixture.master.uploads.count == 2)
  }

  @Test func twoOwnersAtOnceStoreEachFileOnce() async throws {
    let second = try OwnerFixture(beside: fixture)
    try await fixture.race(at: MasterCloudMethods.putObject) {
      let replies = try await fixture.store(all: Array(files[..<30]))
      #expect(replies.map(\.existed) == (0..<30).map { $0 >= 10 })
    } with: {
      try await second.store(all: Array(files[10...]))
    }
    let listed = try await second.listed()
    try #require(listed.count == 40 && Set(listed.map(\.fileID)).count == 40)
    #expect(
      try await fixture.views(listed[0].seriesID).map(\.record.fileCount).sorted() == [10, 30])
    #expect(try await second.remove(listed[0].seriesID).files == 40)
  }

  @Test func oneFileIsRemovedStoredAgainAndCorrected() async throws {
    let ids = try await fixture.store(all: files).map(\.fileID)
    #expect(try await fixture.remove(ids[3]).files == 1)
    #expect(try await fixture.listed(removed: true).map(\.fileID) == [ids[3]])
    #expect(try await fixture.listed().count == 39)
    let asked = CheckInstancesRequest(instanceUids: ["1.4.1.3", "1.4.1.4"])
    #expect(
      try await fixture.ask(ImageOwnerMethods.checkInstances, asked).instances.map(\.intact) == [
        false, true,
      ])
    #expect(try await fixture.store(files[3]).fileID == ids[3])
    let corrected = TestFiles.series(40, [.patientName: "Right^Name"])
    let replies = try await fixture.store(all: Array(corrected[4...5]))
    #expect(replies.map(\.removedIDs) == [[ids[4]], [ids[5]]])
    #expect(try await fixture.remove(ids[4], restores: true).files == 1)
    #expect(
      try await Set(fixture.listed().map(\.fileID)).symmetricDifference(ids) == [
        ids[5], replies[1].fileID,
      ])
    // A copy that has lost its pixels replaces nothing, also if the stored one is no key slice.
    #expect(try await fixture.store(files[0].dropLast(999)).existed)
  }

  @Test func anIDRemovesExactlyItsLevelAndARestorationTakesBackTheLastRemoval() async throws {
    let sets = [
      slice(1), slice(2), slice(3, [.seriesUID: "1.7"]), slice(4, [.studyUID: "1.8"]),
      slice(5, [.studyUID: "1.9", .patientID: "2"]),
    ]
    let first = try await fixture.store(all: sets.map { $0.file() })[0]
    for (count, id) in zip(1..., [first.fileID, first.seriesID, first.studyID, first.patientID]) {
      #expect(try await fixture.remove(id).files == count)
      #expect(try await fixture.listed().count == 5 - count)
      #expect(try await fixture.remove(id, restores: true).files == count)
    }
    try await fixture.remove(first.fileID)
    try await fixture.remove(first.patientID)
    try await fixture.remove(first.patientID, restores: true)
    #expect(try await fixture.listed(removed: true).map(\.fileID) == [first.fileID])
  }

  @Test func newKeysAndModelsAndWithholdingUploadNothing() async throws {
    let ids = try await fixture.store(all: files).map(\.fileID)
    let number = Int(try await fixture.view(ids[0]).record.pictures[0].file)
    try await fixture.remove(ids[number])
    #expect(try await fixture.withhold("ID-1").files == 39)
    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    #expect(try await fixture.rewrap() == 8, "the codes and seven rows")
    #expect(try await fixture.restarted(with: TestImages.model(seed: 8)).recode().done == 1)
    try await fixture.remove(ids[number], restores: true)
    let stored = try await fixture.fetch(
      ids[number], keys: TestImages.keys(imageVersions: 2, older: .retired))
    #expect(stored.view.isWithheld && stored.file == files[number])
    #expect(fixture.master.uploads.count == 1)
  }

  @Test func sixtyFourFramesAreIndexed() async throws {
    let pictures = try await fixture.view(fixture.store(slice(frames: 70)).fileID).record.pictures
    #expect(pictures.count == 64 && pictures.last?.frame == 69)
  }
}
