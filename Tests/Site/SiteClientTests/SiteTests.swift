import Base
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing

/// The client of all doors, with a daemon that knows no purposes and answers too little.
@Suite(.calls) struct SiteTests {
  private static let file = FileEntry(
    fileID: FileID(marking: sha256([1])).bytes, seriesID: SeriesID(marking: sha256([2])).bytes)

  private let network: TestNetwork
  private let server: Server
  private let site: Site
  private let listings = Locked<[ListSeriesRequest]>([])
  private let fetches = Locked<[GetFileRequest]>([])
  private let searches = Locked<[QueryImagesHeader]>([])
  private let labelCalls = Locked<[LabelRequest]>([])

  init() throws {
    network = try TestNetwork()
    server = try network.serve(.imageUser, "mu-1") {
      [listings, fetches, searches, labelCalls] router in
      router.streaming(ImageUserMethods.listSeries) { call in
        let request = try await call.receiveMessage()
        listings.withLock { $0.append(request) }
        let series = ListedItem(item: .series(SeriesEntry(central: Self.file, files: 3)))
        try await call.send(ListSeriesReply(items: request.purpose == .research ? [] : [series]))
      }
      router.streaming(ImageUserMethods.getFile) { call in
        let request = try await call.receiveMessage()
        fetches.withLock { $0.append(request) }
        try await call.send(GetFileHeader(fileID: Self.file.fileID))
      }
      router.streaming(ImageUserMethods.queryImages) { call in
        let request = try await call.receiveMessage()
        searches.withLock { $0.append(request) }
      }
      router.unary(ImageOwnerMethods.setLabels) { request, _ in
        labelCalls.withLock { $0.append(request) }
        return ChangeReply(outcomes: request.changes.map { _ in TargetOutcome() })
      }
      router.unary(ImageOwnerMethods.remove) { _, _ in ChangeReply() }
      router.unary(ImageOwnerMethods.checkFiles) { _, _ in CheckFilesReply() }
      router.unary(ImageUserMethods.completeID) { _, _ in CompletionReply(ids: [Self.file.seriesID])
      }
    }.server
    let channel = try network.channel(to: server.address, of: .imageUser, as: .web, "web-1")
    let person = try #require(Identity(uri: "sfmedir://test/main/reader+uploader/anna"))
    site = Site((channel, channel), for: person, reason: nil)
  }

  @Test func eachRequestStatesThePurpose() async throws {
    for asking in [site, site.with(purpose: .research)] {
      _ = try await asking.list(ListSeriesRequest())
      _ = try await asking.file(GetFileRequest(fileID: Self.file.fileID))
    }
    try await site.search(QueryImagesHeader(count: 1), query: nil) { _, _ in }
    #expect(listings.withLock { $0.map(\.purpose) } == [.browsing, .research])
    #expect(fetches.withLock { $0.map(\.recent) } == [true, true])
    #expect(fetches.withLock { $0.map(\.purpose) } == [.browsing, .research])
    #expect(searches.withLock { $0.map(\.purpose) } == [.browsing])
    await network.stop([server])
  }

  @Test func aPersonsCallWaitsForADaemonThatRestarts() async throws {
    let channel = network.channel(
      to: Address(host: "mo-2", port: 1), of: .imageOwner, as: site.person)
    let isCalling = Locked(false)
    let waiting = Site(of: site.person, timeouts: CallTimeouts()) { _ in
      isCalling.withLock { $0 = true }
      return channel
    }
    async let reply = waiting.call(ImageOwnerMethods.checkFiles, CheckFilesRequest())
    await eventually { isCalling.withLock { $0 } }
    await #expect(throws: RPCError.self) {
      try await channel.unary(ImageOwnerMethods.checkFiles, CheckFilesRequest(), .generous)
    }
    _ = try network.serve(.imageOwner, "mo-2") { router in
      router.unary(ImageOwnerMethods.checkFiles) { _, _ in CheckFilesReply(timeMilliseconds: 7) }
    }
    #expect(try await reply.timeMilliseconds == 7)
    await network.stop([server])
  }

  @Test func anExportCountsTheFilesThatADaemonOmitsWithoutAReason() async throws {
    let export = try await Export(.filter(SeriesFilter()), pseudonymised: true, at: site)
    #expect(export.fileCount == 0 && export.notPseudonymised.files == 3)
    await network.stop([server])
  }

  @Test func anAnswerThatIsMissingOrAboutSomethingElseIsNoSuccess() async throws {
    let target = SubjectTarget(name: .id(Self.file.fileID))
    await #expect(throws: RPCError.self) { try await site.remove([target]) }
    await #expect(throws: RPCError.self) { try await site.storedFiles(withDigests: [sha256([])]) }
    let other = FileID(marking: sha256([3]))
    await #expect(throws: RPCError.self) {
      try await FileStream([(other, false)], from: site).next()
    }
    let request = CompletionRequest(digits: other.description)
    #expect(try await site.complete(request, at: .imageUser).isEmpty)
    await network.stop([server])
  }

  @Test func manyChangesTakeSeveralCallsOfOneCommand() async throws {
    let changes = [LabelChange](repeating: LabelChange(), count: 2001)
    #expect(try await site.label(changes).count == 2001)
    let calls = labelCalls.withLock { $0 }
    #expect(calls.map(\.changes.count) == [1000, 1000, 1])
    #expect(calls.allSatisfy { $0.command == site.command.bytes })
    await network.stop([server])
  }

  @Test func aNameThatIsRepeatedIsLookedUpOnce() async throws {
    let calls = Locked(0)
    let owner = try network.serve(.imageOwner, "mo-3") { router in
      router.streaming(ImageOwnerMethods.getPatients) { call in
        _ = try await call.receiveMessage()
        calls.withLock { $0 += 1 }
        try await call.send(PatientReport(patientID: PatientID(marking: sha256([4])).bytes))
      }
    }.server
    let channel = try network.channel(to: owner.address, of: .imageOwner, as: .web, "web-1")
    let asking = Site((channel, channel), for: site.person, reason: nil)
    _ = try await asking.patients.plan(merging: Array(repeating: "P-1", count: 999))
    #expect(calls.withLock { $0 } == 2)
    await network.stop([server, owner])
  }
}
