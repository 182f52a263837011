import Base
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

@Suite(.calls, .teardown) struct OwnerQuestionTests {
  @Test func checkReportsWhichFilesAreStored() async throws {
    let fixture = try OwnerFixture()
    let stored = try await fixture.store(TestImages.png())
    var digests = (0..<1000).map { sha256(Array("\($0)".utf8)) }
    digests[700] = sha256(TestImages.png())
    let before = fixture.master.allCalls
    let files = try await fixture.ask(ImageOwnerMethods.checkFiles, .init(fileDigests: digests))
      .files
    #expect(fixture.master.allCalls == before + 2)
    #expect(files.count == 1000 && files.filter(\.existed).map(\.index) == [700])
    #expect(files[700].fileID == stored.fileID && files[700].seriesID == stored.seriesID)
    for wrong in [[[1, 2]], digests + digests] {
      let error = await refusalOf {
        _ = try await fixture.ask(ImageOwnerMethods.checkFiles, .init(fileDigests: wrong))
      }
      #expect(error?.code == .invalidArgument)
    }
  }

  @Test func aRemovalHidesTheFileAndIsAuditedByOwnerAndMaster() async throws {
    let fixture = try OwnerFixture()
    let id = try await fixture.store(TestImages.png()).fileID
    #expect(try await fixture.remove(id).hasChanged)
    #expect(try await fixture.listed().isEmpty)
    #expect(try await !fixture.remove(id).hasChanged)
    #expect(fixture.network.audit.callers(of: ImageOwnerMethods.remove, file: id) == ["person"])
    #expect(fixture.network.audit.callers(of: MasterCloudMethods.commit, file: id) == ["mo-1"])
    #expect(await refusalOf { try await fixture.remove([1]) }?.code == .invalidArgument)
  }

  @Test func aCommitWhoseAnswerIsLostTakesEffectOnce() async throws {
    let fixture = try OwnerFixture()
    let id = try await fixture.store(TestImages.png()).fileID
    fixture.master.loseAnswer(of: MasterCloudMethods.commit)
    #expect(try await fixture.remove(id).files == 1)
    try await fixture.remove(id, restores: true)
    let ids = fixture.master.requests(MasterCloudMethods.commit).map(\.commitID)
    #expect(ids.count == 3 && ids[0] == ids[1] && ids[1] != ids[2])
    #expect(try await fixture.history().map(\.action) == [.store, .remove, .restore])
  }

  @Test func aListHasPagesAndABadObjectCostsOnlyItsRow() async throws {
    let fixture = try OwnerFixture()
    let ids = try await fixture.store(all: (0..<5).map(TestImages.png), name: "a.png").map(\.fileID)
    fixture.master.alter(try #require(FileID(ids[1]))) { $0.sealedSummary[30] ^= 1 }
    let pages = try await fixture.pages(.init(limit: 2))
    #expect(pages.map(\.count) == [2, 2, 1] && Set(pages.joined().map(\.fileID)) == Set(ids))
    for entry in pages.joined() {
      #expect(entry.problem.contains("authentication of the summary") == (entry.fileID == ids[1]))
      #expect(entry.metadata?.fileName == (entry.fileID == ids[1] ? nil : "a.png"))
      #expect(entry.site == "main" && entry.storedAtMilliseconds > 0)
    }
  }

  @Test func recordsThatAMasterReturnsWronglyAreNotBelieved() async throws {
    let fixture = try OwnerFixture()
    let record = try await fixture.view(fixture.store(slice()).fileID).record
    fixture.master.alter(MasterCloudMethods.lookup) { reply in
      reply.records = [record]
      reply.matches = (0..<4).map {
        NameMatch(index: $0, objectIDs: [record.objectID], counts: .init(files: 1))
      }
    }
    for name: SubjectTarget.Name in [
      .uid("1.9"), .patient("2"), .accession("B"), .fileDigest(sha256([])),
    ] {
      #expect(try await fixture.listed(name).isEmpty)
      #expect(await refusalOf { try await fixture.label(name, ["a": "1"]) }?.reason == .notStored)
    }
    fixture.master.alter(MasterCloudMethods.listFiles) { $0.records[0].site = "north" }
    await #expect(throws: RPCError.self) { try await fixture.listed() }
  }

  /// Each series may have 52 KiB of labels.
  @Test func pagesFitIntoAMessage() async throws {
    let fixture = try OwnerFixture()
    let labels = (0..<52).map { Label(key: "k\($0)", value: String(repeating: "v", count: 1000)) }
    for index in 0..<12 {
      _ = try await fixture.store(TestImages.png(index), labels: labels)
    }
    let pages = try await fixture.pages(.init())
    #expect(pages.joined().count == 12)
    #expect(pages.count > 1)
  }

  @Test func statusReportsAnUnreachableMaster() async throws {
    let fixture = try OwnerFixture(keys: TestImages.keys(imageVersions: 2))
    // A status does not wait for a slow master.
    var reply = NodeStatusReply()
    try await eventually {
      reply = try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty())
      return !reply.master.isEmpty
    }
    #expect((reply.node, reply.role) == ("mo-1", "mo"))
    #expect(reply.modelVersion == sha256(TestImages.modelFile).hex)
    #expect((reply.imageKeyVersion, reply.indexKeyVersion) == (2, 1))
    #expect(reply.certificateExpiresMilliseconds == 42)
    #expect(reply.master == "mcs-1, of \(fixture.network.masterAddress)")
    #expect(reply.problem == "")
    fixture.master.fail(
      MasterCloudMethods.clusterStatus, with: [RPCError(.unavailable, "asleep")])
    let problem = try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty())
    #expect(problem.master == "")
    #expect(problem.problem.contains("asleep"))
  }
}
