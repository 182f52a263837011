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

@Suite(.calls, .teardown) struct RewritingTests {
  private let files = TestFiles.series(12)
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture { $0.quietTime = .zero } }

  /// Each pass is that of a restarted daemon.
  private func rewrite() async throws { try await fixture.rewrite() }

  private func sizes(_ reply: StoreReply) async throws -> [UInt32] {
    try await fixture.views(reply.seriesID).map(\.record.fileCount).sorted()
  }

  private func storeSingly(_ count: Int) async throws -> [StoreReply] {
    var replies: [StoreReply] = []
    for file in files.prefix(count) {
      replies.append(try await fixture.store(file, into: "research"))
    }
    return replies
  }

  /// All that a person sees of the files.
  private func entries() async throws -> [[UInt8]: FileEntry] {
    let all = try await fixture.listed() + fixture.listed(removed: true)
    return all.reduce(into: [:]) {
      $0[$1.fileID] = $1
      $0[$1.fileID]?.position = []
      $0[$1.fileID]?.sealedBytes = 0
    }
  }

  @Test func aQuietSeriesBecomesOneObjectAndNothingElseChanges() async throws {
    let stored = try await storeSingly(12)
    try await fixture.label(.id(stored[3].fileID), ["finding": "cyst"])
    let before = try await entries()
    let shared = try await fixture.fetchElsewhere(stored[3].fileID).file
    let patient = try OwnerFixture(beside: fixture) { $0.quietTime = .seconds(600) }
    try await patient.rewrite()
    #expect(try await sizes(stored[0]).count == 12)

    fixture.master.loseAnswer(of: MasterCloudMethods.putObject)
    try await rewrite()
    #expect(try await sizes(stored[0]) == [12])
    #expect(try await entries() == before)
    #expect(try await fixture.view(stored[0].fileID).record.pictures.count < 12)
    for (reply, file) in zip(stored, files) {
      #expect(try await fixture.fetch(reply.fileID).file == file)
    }
    #expect(try await fixture.fetchElsewhere(stored[3].fileID).file == shared)
    #expect(try await fixture.history().first?.change == "stored 12 files")
    #expect(fixture.master.requests(MasterCloudMethods.putObject).last?.commit?.effects == nil)
  }

  /// The slaves of a single master would raise an alarm at 20 deleted shadows.
  @Test(arguments: [(1, 3, 1), (1, 10, 10), (3, 10, 1)])
  func aSingleMasterOffersNoMergeThatCouldRaiseAnAlarm(voters: Int, count: Int, objects: Int)
    async throws
  {
    let stored = try await storeSingly(count)
    let master = try await fixture.network.masterService()
    master.follow(Bulletin(voters: (1...voters).map { "mcs-\($0)" }))
    try await rewrite()
    #expect(try await sizes(stored[0]).count == objects)
  }

  @Test func anErasedFileIsLeftOutAndRemovalsCanStillBeUndone() async throws {
    let stored = try await fixture.store(all: files)
    let removal = try await fixture.remove(stored[5].fileID)
    try await fixture.remove(stored[7].fileID)
    try await fixture.withhold("ID-1")
    try await fixture.network.erase([stored[2].fileID])
    let before = try await entries()
    try await rewrite()
    #expect(try await sizes(stored[0]) == [11])
    #expect(try await entries() == before)
    try await fixture.undo(removal.command)
    #expect(try await fixture.listed(removed: true).map(\.fileID) == [stored[7].fileID])
    #expect(try await fixture.fetch(stored[5].fileID).file == files[5])
  }

  @Test(arguments: ["owner", "removal", "erasure"])
  func aChangeDuringARewriteWins(_ rival: String) async throws {
    let stored = try await storeSingly(3)
    try await fixture.race(at: MasterCloudMethods.putObject) {
      try await rewrite()
    } with: {
      switch rival {
      case "owner": try await OwnerFixture(beside: fixture).rewrite()
      case "removal": try await fixture.remove(stored[1].fileID)
      default: try await fixture.network.erase([stored[1].fileID])
      }
    }
    try await rewrite()
    let expected: [String: [UInt32]] = ["owner": [3], "removal": [1, 2], "erasure": [2]]
    #expect(try await sizes(stored[0]) == expected[rival])
    #expect(try await fixture.listed().count == (rival == "owner" ? 3 : 2))
  }

  @Test func correctionsAndTheFilesOfOthersKeepTheirObjects() async throws {
    let stored = try await storeSingly(3)
    try await fixture.called(by: .gateway, "pacs-1").store(files[3])
    for file in TestFiles.series(12, [.patientName: "Right^Name"]).prefix(2) {
      try await fixture.store(file)
    }
    try await rewrite()
    #expect(try await sizes(stored[0]).count == 6)
  }

  @Test func aFileThatDoesNotOpenKeepsItsObject() async throws {
    let stored = try await storeSingly(2)
    fixture.master.spoilContent(of: try #require(FileID(stored[1].fileID)))
    try await rewrite()
    #expect(try await sizes(stored[0]) == [1, 1])
  }

  @Test func erasingAFormerPatientIDTakesOnlyTheCopiesThatHaveIt() async throws {
    let wrong = try await fixture.store(slice(1))
    let right = try await fixture.store(slice(1, [.patientID: "P-2"]))
    let request = SubjectTarget(name: .patient("P-4711"))
    #expect(
      try await fixture.ask(ImageOwnerMethods.findErasureSubjects, request).subjectIDs == [
        wrong.patientID
      ])
    try await fixture.network.erase([wrong.patientID])
    #expect(try await Array(entries().keys) == [right.fileID])
  }
}
