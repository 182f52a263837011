import Base
import Glibc
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Members send requests with extreme values. Masters and slaves must answer them, keep working,
/// and be able to restart.
@Suite(.calls) struct ExtremeNumbersTests {
  /// The number of variants of each request. SFMEDIR_LONG_TESTS runs them all.
  private static let limit =
    getenv("SFMEDIR_LONG_TESTS") == nil ? 60 : Int.max

  @Test func mastersSurviveExtremeRequests() async throws {
    let harness = try await MasterHarness()
    let owner = try harness.channel(.imageOwner, "mo-1")
    let user = try harness.channel(.imageUser, "mu-1")
    let person = try harness.channel(.operator, "alice")
    let master = try harness.channel(.master, "mcs-9")
    let object = SampleObject(seed: 1, bytes: 5000, code: 3)
    _ = try await object.put(on: owner)

    let other = SampleObject(seed: 2, bytes: 3000, code: 5)
    let put = PutObjectHeader(record: other.record, commit: other.commit)
    await owner.storm(
      MasterCloudMethods.putObject, like: put, bulk: other.parts.flatMap { $0 }, limit: Self.limit)
    let has = HasFilesRequest(names: [object.fileID])
    await owner.storm(MasterCloudMethods.hasFiles, like: has, limit: Self.limit)
    await owner.storm(
      MasterCloudMethods.commit, like: RowCommit([other.removal]), limit: Self.limit)
    await owner.storm(MasterCloudMethods.listRecords, like: ListRecordsRequest(), limit: Self.limit)
    await owner.storm(MasterCloudMethods.readRows, like: ReadRowsRequest(), limit: Self.limit)
    await owner.storm(
      MasterCloudMethods.lookup, like: LookupRequest(names: [object.fileID]), limit: Self.limit)
    let codes = SetCodesRequest(objects: [other.recoding(MaskedCode(test: 1))])
    await owner.storm(MasterCloudMethods.setCodes, like: codes, limit: Self.limit)
    let search = SearchCodesRequest(codes: [MaskedCode(test: 3)], count: 5)
    await user.storm(MasterCloudMethods.searchCodes, like: search, limit: Self.limit)
    let fetched = FetchFilesRequest(fileIDs: [object.fileID])
    await user.storm(MasterCloudMethods.fetchFiles, like: fetched, limit: Self.limit)
    await user.storm(
      MasterCloudMethods.streamChanges, like: StreamChangesRequest(), limit: Self.limit)
    let regions = FetchRegionsRequest(objectIDs: [object.record.objectID])
    await user.storm(MasterCloudMethods.fetchRegions, like: regions, limit: Self.limit)
    #expect(
      await user.storm(
        MasterCloudMethods.listFiles, like: ListFilesRequest(), limit: Self.limit) > 10)
    await person.storm(MasterCloudMethods.setQuota, like: SetQuotaRequest(), limit: Self.limit)
    let change = ChangeSlaveRequest(change: .setCondition(SetSlaveConditionRequest()))
    await person.storm(MasterCloudMethods.changeSlave, like: change, limit: Self.limit)
    await person.storm(
      MasterCloudMethods.listEndangered, like: ListEndangeredRequest(), limit: Self.limit)
    await person.storm(
      ConsensusMethods.transferLeadership, like: TransferLeadershipRequest(), limit: Self.limit)
    await person.storm(
      ConsensusMethods.changeVoters, like: ChangeVotersRequest(), limit: Self.limit)
    let messages = RaftMessages(from: "mcs-9", to: "mcs-1", messages: [RaftMessage()])
    #expect(await master.storm(ConsensusMethods.exchange, like: messages, limit: Self.limit) == 0)
    let snapshot = RaftSnapshotHeader(from: "mcs-9", to: "mcs-1", logBase: RaftBase())
    #expect(
      await master.storm(ConsensusMethods.installSnapshot, like: snapshot, limit: Self.limit) == 0)

    #expect(try await fetch(object.fileID, on: user).bytes == object.sealed)
    let last = SampleObject(seed: 3, bytes: 2000, code: 9)
    let none = SetQuotaRequest(site: "main", knownVersion: .max)
    _ = try await person.unary(
      MasterCloudMethods.setQuota, none, CallOptions(timeout: .seconds(30)))
    _ = try await last.put(on: owner)
    await harness.stop()
    let again = try await MasterHarness(
      authority: harness.authority, directory: harness.directory, reusing: harness.slaves,
      keys: harness.keys)
    for kept in [object, last] {
      #expect(
        try await fetch(kept.fileID, on: again.channel(.imageUser, "mu-1")).bytes
          == kept.sealed)
    }
    await again.stopAll()
  }

  @Test func slavesSurviveExtremeRequests() async throws {
    let harness = try await MasterHarness()
    let object = SampleObject(seed: 1, bytes: 5000)
    _ = try await object.put(on: harness.channel(.imageOwner, "mo-1"))
    for slave in harness.slaves {
      let channel = TestServers.network.channel(
        to: slave.address.address, as: try harness.authority.identity(.master, "mcs-9"),
        expecting: PeerExpectation(cluster: harness.authority.cluster, role: .slave),
        group: harness.group, logger: harness.logger)
      let put = PutShadowHeader(name: [UInt8](repeating: 9, count: 16), bodyBytes: 100)
      await channel.storm(
        SlaveCloudMethods.putShadow, like: put, bulk: [UInt8](repeating: 1, count: 100),
        limit: Self.limit)
      let get = GetShadowRequest(names: [put.name])
      await channel.storm(SlaveCloudMethods.getShadow, like: get, limit: Self.limit)
      let delete = ShadowNames(names: [put.name])
      await channel.storm(SlaveCloudMethods.deleteShadows, like: delete, limit: Self.limit)
      await channel.storm(
        SlaveCloudMethods.listShadows, like: ListShadowsRequest(), limit: Self.limit)
      await channel.storm(
        SlaveCloudMethods.listShadows, like: ListShadowsRequest(bad: true), limit: Self.limit)
      let name = [0, 0, 0, 1] + [UInt8](repeating: 0, count: 28)
      await channel.storm(
        SlaveCloudMethods.putBlocks,
        like: PutBlocksHeader(blocks: [BlockHeader(name: name, sizeBytes: 3)]), bulk: [1, 2, 3],
        limit: Self.limit)
      let block = BlockRequest(key: name + sha256([1, 2, 3]).prefix(16))
      await channel.storm(SlaveCloudMethods.getBlock, like: block, limit: Self.limit)
      await channel.storm(SlaveCloudMethods.listBlocks, like: block, limit: Self.limit)
      await slave.kill()
      try slave.restart(verifying: true)
    }
    try await eventually {
      try await fetch(object.fileID, on: harness.channel(.imageUser, "mu-1")).bytes
        == object.sealed
    }
    // A replaced master tells all slaves that the other masters have an older copy. Its marks end
    // with its membership.
    for slave in harness.slaves {
      let channel = TestServers.network.channel(
        to: slave.address.address, as: try harness.authority.identity(.master, "mcs-9"),
        expecting: PeerExpectation(cluster: harness.authority.cluster, role: .slave),
        group: harness.group, logger: harness.logger)
      let request = MasterMark(changeHistory: [UInt8](repeating: 1, count: 8))
      await channel.storm(SlaveCloudMethods.keepMark, like: request, limit: Self.limit)
      slave.follow(Bulletin(voters: ["mcs-1"]))
    }
    try await harness.master.poller.poll()
    #expect(
      try await fetch(object.fileID, on: harness.channel(.imageUser, "mu-1")).bytes
        == object.sealed)
    await harness.stopAll()
  }
}
