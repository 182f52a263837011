import Base
import ImageOwner
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import Testing

@Suite(.calls) struct OwnerQuestionTests {
  @Test func checkReportsWhichFilesAreStored() async throws {
    let fixture = try OwnerFixture()
    let stored = try await fixture.store(TestImages.png())
    // More than one request to the master can contain.
    var request = CheckFilesRequest(
      fileDigests: (0..<1500).map { sha256(Array("\($0)".utf8)) })
    request.fileDigests[1200] = sha256(TestImages.png())
    let before = fixture.master.calls(MasterCloudMethods.hasFiles)
    let reply = try await fixture.ask(ImageOwnerMethods.checkFiles, request)
    #expect(fixture.master.calls(MasterCloudMethods.hasFiles) == before + 2)
    #expect(reply.stored.count == 1500)
    #expect(reply.stored.firstIndex(of: true) == 1200)
    #expect(reply.stored.count { $0 } == 1)
    #expect(reply.fileIDs[1200] == stored.fileID)
    request.fileDigests = [[1, 2]]
    let error = await refusalOf { [request] in
      _ = try await fixture.ask(ImageOwnerMethods.checkFiles, request)
    }
    #expect(error?.code == .invalidArgument)
    await fixture.stop()
  }

  @Test func aRemovalHidesTheImageAndIsAuditedByOwnerAndMaster() async throws {
    let fixture = try OwnerFixture(network: await .withRealMaster())
    var request = RemoveImageRequest(fileID: try await fixture.store(TestImages.png()).fileID)
    #expect(try await fixture.ask(ImageOwnerMethods.removeImage, request).existed)
    let list = try await fixture.ask(ImageOwnerMethods.listEntries, ListEntriesRequest())
    #expect(list.images.isEmpty)
    #expect(try await !fixture.ask(ImageOwnerMethods.removeImage, request).existed)
    let (audit, id) = (fixture.network.audit, request.fileID)
    #expect(audit.callers(of: ImageOwnerMethods.removeImage, image: id) == ["person", "person"])
    #expect(audit.callers(of: MasterCloudMethods.deleteImage, image: id) == ["mo-1", "mo-1"])
    request.fileID = [1]
    let error = await refusalOf { [request] in
      _ = try await fixture.ask(ImageOwnerMethods.removeImage, request)
    }
    #expect(error?.code == .invalidArgument)
    await fixture.stop()
  }

  private func pages(of fixture: OwnerFixture, limit: UInt32 = 0) async throws -> [[FileEntry]] {
    var request = ListEntriesRequest(limit: limit)
    var pages: [[FileEntry]] = []
    while true {
      let reply = try await fixture.ask(ImageOwnerMethods.listEntries, request)
      pages.append(reply.images)
      guard reply.more, let last = reply.images.last else { return pages }
      request.after = last.fileID
    }
  }

  @Test func listingHasPagesAndReportsUnreadableImages() async throws {
    let fixture = try OwnerFixture()
    var ids: [FileID] = []
    for index in 0..<5 {
      let reply = try await fixture.store(TestImages.png(index), name: "\(index).png")
      ids.append(try #require(FileID(reply.fileID)))
    }
    ids.sort()
    fixture.master.alter(ids[1]) { $0.record.sealedTags[30] ^= 1 }
    // An image of another owner in the middle of the first page.
    fixture.master.alter(ids[2]) { $0.record.owner = "mo-2" }
    let pages = try await pages(of: fixture, limit: 2)
    #expect(pages.count == 2 && pages.allSatisfy { $0.count <= 2 })
    let listed = Array(pages.joined())
    #expect(listed.map(\.fileID) == [0, 1, 3, 4].map { ids[$0].bytes })
    #expect(listed[1].tags == nil)
    #expect(listed[1].problem.contains("authentication of the tags failed"))
    for image in [listed[0], listed[2], listed[3]] {
      #expect(image.problem == "")
      #expect(image.tags?.fileName.hasSuffix(".png") == true)
      #expect(image.owner == "mo-1")
      #expect(image.storedAtMilliseconds == 1_700_000_000_000)
    }
    await fixture.stop()
  }

  /// Each image may have 52 KiB of labels, but a page must fit into one message.
  @Test func pagesFitIntoAMessage() async throws {
    let fixture = try OwnerFixture(network: await .withRealMaster())
    let labels = (0..<52).map { Label(key: "k\($0)", value: String(repeating: "v", count: 1000)) }
    for index in 0..<12 {
      _ = try await fixture.store(TestImages.png(index), labels: labels)
    }
    let pages = try await pages(of: fixture)
    #expect(pages.joined().count == 12)
    #expect(pages.dropLast().allSatisfy { $0.count < 12 })
    await fixture.stop()
  }

  @Test func statusReportsAnUnreachableMaster() async throws {
    let fixture = try OwnerFixture(keys: TestImages.keys(imageVersions: 2))
    let reply = try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty())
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
    await fixture.stop()
  }

  /// If the leader fails after a deletion, its reply can be lost. The next leader must recognise
  /// the retry.
  @Test func retriedDeletionsKeepTheirRequestNumber() async throws {
    let fixture = try OwnerFixture(keys: TestImages.keys(imageVersions: 2))
    fixture.master.fail(
      MasterCloudMethods.deleteImage,
      with: [RPCError(.outcomeUnknown, "the outcome is unknown")])
    let request = RemoveImageRequest(fileID: [UInt8](repeating: 1, count: 16))
    for _ in 0..<2 {
      _ = try await fixture.ask(ImageOwnerMethods.removeImage, request)
    }
    let deletions = fixture.master.deletions
    #expect(deletions.count == 3)
    #expect(deletions.allSatisfy { $0.client.count == 16 && $0.client == deletions[0].client })
    #expect(deletions[0].sequence == deletions[1].sequence)
    #expect(deletions[1].sequence != deletions[2].sequence)
    await fixture.stop()
  }
}
