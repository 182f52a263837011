import Base
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Audit

@Suite(.calls, .teardown) struct AuditedCallTests {
  private let alice = identity(.operator, "north/alice")
  private let bob = identity(.operator, "south/bob")
  private let read = MasterCloudMethods.hasFiles
  private let change = MasterCloudMethods.commit

  @Test func fourThousandCallsLeaveFourThousandEntriesBesideAnotherCaller() async throws {
    let server = try await AuditedServer()
    async let flood = server.channel(alice).flood(change, count: 4000)
    #expect(await server.channel(bob).flood(read, count: 500) == 500)
    #expect(await flood == 4000)
    let entries = try server.entries()
    #expect(entries.count { $0.person == alice.uri && $0.files == [someFile] } == 4000)
    #expect(entries.count { $0.person == bob.uri } == 500)
    #expect(try server.log.journal.folder.verified().findings == [])
    let call = try await server.channel(bob).open(
      AuditJournalMethods.searchAudit, AuditedServer.options)
    try await call.sendLast(AuditFilter(fileIDs: [someFile], person: "alice"))
    var found = 0
    while let reply = try await call.receiveMessage() { found += reply.entries.count }
    #expect(found == 4000)
  }

  @Test func anAuditorOfAnotherSiteSeesOnlyTheFilesThatTheSearchNames() async throws {
    let server = try await AuditedServer()
    let ids = (1...4).map { [UInt8](repeating: $0, count: 16) }
    try await server.log.record(AuditEvent(action: "a", person: alice.uri, files: Array(ids[..<3])))
    func found(_ ids: [[UInt8]]) async throws -> [[UInt8]] {
      let call = try await server.channel(bob).open(
        AuditJournalMethods.searchAudit, AuditedServer.options)
      try await call.sendLast(AuditFilter(fileIDs: ids))
      var files: [[UInt8]] = []
      while let reply = try await call.receiveMessage() { files += reply.entries.flatMap(\.files) }
      return files
    }
    #expect(try await found([ids[3], ids[0], ids[2]]) == [ids[0], ids[2]])
    #expect(try await found([Array(ids[1].prefix(6))]) == [ids[1]])
    for guess: [[UInt8]] in [[], [[]], [[1]]] { #expect(try await found(guess) == []) }
    #expect(await rpcError { try await found([ids[3], []]) }?.code == .invalidArgument)
  }

  @Test func aFloodingCallerIsRefusedAndOthersAreNot() async throws {
    let server = try await AuditedServer { $0.callsPerSecond = 1 }
    #expect(await server.channel(alice).flood(read, count: 3100) == CallerBudgets.burstSeconds)
    #expect(await server.channel(bob).ask(read) == nil)
    #expect(try server.entries().count == 3101)
  }

  @Test func anonymousFloodsAreCounted() async throws {
    let server = try await AuditedServer()
    _ = await server.channel(nil).flood(read, count: CallerBudgets.refusalsOfNetwork)
    await server.channel(nil).ask(read)
    await server.channel(identity(.witness, "w")).ask(read)
    #expect(try server.entries().count { $0.refused } == CallerBudgets.refusalsOfNetwork + 1)
    await server.log.stop()
    let alarms = try server.entries().filter(\.alarm).map(\.detail)
    #expect(alarms.count == 2 && alarms[0].contains("role witness may not call"))
    #expect(alarms.last == "1 more calls were refused")
  }

  @Test func refusalsAreRecordedButPollingAndRedirectsAreNot() async throws {
    let server = try await AuditedServer()
    let refused = [identity(.witness, "w"), identity(.slave, "s")]
    for caller in [alice] + refused {
      await server.channel(caller).ask(ImageOwnerMethods.ownerStatus)
    }
    await server.channel(alice).ask(MasterCloudMethods.upgradeCluster)
    let entries = try server.entries()
    #expect(entries.map(\.caller) == refused.map(\.uri))
    #expect(entries.allSatisfy { $0.refused && $0.outcome == "PERMISSION_DENIED" })
  }

  @Test func aClientThatCancelsIsRecorded() async throws {
    let server = try await AuditedServer()
    let channel = server.channel(alice)
    let call = try await channel.open(MasterCloudMethods.fetchFiles, AuditedServer.options)
    _ = try await call.receiveMessage()
    #expect(try server.entries().map(\.files) == [[someFile]])
    call.cancel()
    try await eventually { try server.entries().count == 2 }
    await server.gate.open()
    _ = try await channel.open(MasterCloudMethods.fetchFiles, AuditedServer.options).receiveOnly()
    #expect(try server.entries().map(\.outcome) == ["OK", "CANCELLED", "OK"])
  }

  private func options(serving method: String) -> CallOptions {
    let purpose = MetadataEntry(key: Attribution.purposeKey, value: Array("a\n\u{1b}b".utf8))
    return CallOptions(
      within: CallContext(
        method: method, caller: alice, deadlineNanoseconds: 1 << 62, metadata: [purpose]))
  }

  @Test func onlyDaemonsOfAPersonsSiteCanActForThem() async throws {
    let server = try await AuditedServer()
    for caller in [
      identity(.imageUser, "north/mu"), identity(.imageUser, "south/mu"),
      identity(.master, "north/mcs"), identity(.operator, "north/eve"),
    ] {
      await server.channel(caller).ask(read, options(serving: ImageUserMethods.getFile.name))
    }
    let entries = try server.entries()
    #expect(entries.map { Identity(uri: $0.person)?.name } == ["alice", nil, nil, "eve"])
    #expect(entries.map(\.alarm) == [false, true, true, true])
    #expect(entries.first?.purpose == "a??b")
  }

  @Test func slavesLearnNeitherPersonNorPurpose() {
    #expect(options(serving: MasterCloudMethods.explainObject.name).metadata.isEmpty)
  }

  @Test(arguments: [true, false])
  func aRequiredAuditRefusesWorkOnAFullDisk(readsFirst: Bool) async throws {
    let server = try await AuditedServer { $0.isRequired = true }
    let channel = server.channel(alice)
    server.disk.isFull = true
    if readsFirst { #expect(await channel.ask(read)?.reason == .auditUnavailable) }
    #expect(await channel.ask(change)?.reason == .auditUnavailable)
    #expect(server.removals.withLock { $0 } == 0)
    #expect(await channel.ask(KeyControlMethods.renew) == nil)
    server.disk.isFull = false
    await server.work { server.log.journal.status.problem == nil }
    #expect(await channel.ask(read) == nil)
    #expect(try server.entries().contains { $0.action == KeyControlMethods.renew.name })
    #expect(await channel.ask(change) == nil)
    #expect(try server.log.journal.folder.verified().findings == [])
  }

  @Test func otherwiseEntriesWaitUntilTheDiskHasSpace() async throws {
    let server = try await AuditedServer()
    server.disk.isFull = true
    #expect(await server.channel(alice).flood(change, count: 50) == 50)
    await #expect(throws: RPCError.self) { try await server.log.record(AuditEvent(action: "a")) }
    server.disk.isFull = false
    try await server.work { try server.entries().count == 51 }
  }

  @Test func aDisabledAuditSaysSo() async throws {
    let server = try await AuditedServer { $0.isEnabled = false }
    #expect(await server.channel(alice).ask(change) == nil)
    #expect(try server.log.journal.folder.entries().map(\.action) == ["audit disabled"])
  }

  @Test func longListsOfFilesAreSplit() async throws {
    let server = try await AuditedServer()
    try await server.log.record(
      AuditEvent(action: "erased", files: Array(repeating: someFile, count: 10_001)))
    #expect(try server.entries().map(\.files.count) == [10_000, 1])
  }
}
