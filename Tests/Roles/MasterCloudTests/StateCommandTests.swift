import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Single commands: moves of shadows, conditions of slaves, quotas and repeated requests.
@Suite(.calls) struct StateCommandTests {
  /// A state with one object, whose shadows 1 and 2 are on scs-1 and scs-2.
  private struct Stored {
    let directory: TemporaryDirectory
    let state: ClusterState
    let id = [UInt8](repeating: 0xB5, count: 16)
    private var next: UInt64 = 1

    init() async throws {
      directory = try TemporaryDirectory("state")
      state = try ClusterState(path: directory.path("state.sqlite"))
      let placements = (1...2).map { index in
        ShadowPlacement(
          index: UInt32(index), slave: "scs-\(index)", name: Self.name(index))
      }
      for command in object.upload(placements) { try await apply(command).check() }
    }

    /// Has 100 bytes with its description.
    var object: SampleObject { SampleObject(seed: 1, bytes: 91, id: id) }

    static func name(_ number: Int) -> [UInt8] { [UInt8](repeating: UInt8(number), count: 16) }

    mutating func apply(
      _ command: LogCommand.Command, client: [UInt8] = [], sequence: UInt64 = 0
    ) async throws -> LogOutcome {
      let command = LogCommand(command: command, client: client, sequence: sequence)
      let outcome = try await state.apply([command], first: next)[0]
      next += 1
      return outcome
    }

    mutating func begin(
      _ index: Int, from old: Int, to slave: String, as name: Int
    ) async throws -> LogOutcome {
      let begin = BeginMove(
        objectID: id, epoch: 1, index: UInt32(index), oldName: Self.name(old), slave: slave,
        name: Self.name(name))
      return try await apply(.beginMove(begin))
    }

    mutating func commit(_ index: Int, as name: Int) async throws -> LogOutcome {
      let commit = CommitMove(objectID: id, epoch: 1, index: UInt32(index), name: Self.name(name))
      return try await apply(.commitMove(commit))
    }

    func places() async throws -> [String] {
      let placements = try #require(try await state.object(object.objectID)).placements
      return placements.sorted { $0.index < $1.index }.map { "\($0.slave)/\($0.name[0])" }
    }
  }

  /// A repeated command must not create a shadow whose name the sweep is about to delete.
  @Test func anAbortedMoveDoesNotBeginAgain() async throws {
    var stored = try await Stored()
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 11).status == 0)
    let abort = AbortMove(objectID: stored.id, epoch: 1, index: 1, name: Stored.name(11))
    let outcome = try await stored.apply(.abortMove(abort))
    #expect(outcome.status == 0)
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 11).reason == .moveSwept)
    #expect(try await stored.state.pendingMoves().isEmpty)
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 12).status == 0)
  }

  /// The leader fails before its answer arrives, so the client asks the next leader.
  @Test func aRepeatedRequestGetsTheFirstAnswer() async throws {
    var stored = try await Stored()
    let delete = CommitRows(site: "main", commit: RowCommit([stored.object.removal]))
    let client = [UInt8](repeating: 9, count: 16)
    func ask(_ sequence: UInt64, _ client: [UInt8]) async throws -> Bool {
      try await stored.apply(.commitRows(delete), client: client, sequence: sequence).status == 0
    }
    #expect(try await ask(1, client))
    #expect(try await ask(1, client))
    // Another request, another client, and a command without a client.
    #expect(try await !ask(2, client))
    #expect(try await !ask(1, [UInt8](repeating: 8, count: 16)))
    #expect(try await !ask(1, []))
    #expect(try await ask(1, client))
  }

  @Test func aCommittedMoveTurnsTheOldShadowIntoGarbage() async throws {
    var stored = try await Stored()
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 11).status == 0)
    #expect(try await stored.places() == ["scs-1/1", "scs-2/2"])
    #expect(try await stored.commit(1, as: 11).status == 0)
    #expect(try await stored.places() == ["scs-3/11", "scs-2/2"])
    #expect(try await stored.state.garbage(on: "scs-1", limit: 9) == [Stored.name(1)])
    #expect(try await stored.state.pendingMoves().isEmpty)
    // A second commit has no effect.
    #expect(try await stored.commit(1, as: 11).reason == .moveSwept)
    // The shadow no longer has its old name.
    #expect(try await stored.begin(1, from: 1, to: "scs-4", as: 12).reason == .shadowMoved)
  }

  /// With two commands, the sweep could delete the shadow after a crash between them.
  @Test func anAdoptedShadowNeedsOneCommand() async throws {
    var stored = try await Stored()
    var adoption = BeginMove(
      objectID: stored.id, epoch: 1, index: 1, oldName: Stored.name(1), slave: "scs-3",
      name: Stored.name(11), adopted: true)
    for _ in 0..<2 {
      #expect(try await stored.apply(.beginMove(adoption)).status == 0)
      #expect(try await stored.places() == ["scs-3/11", "scs-2/2"])
    }
    #expect(try await stored.state.pendingMoves().isEmpty)
    #expect(try await stored.state.garbage(on: "scs-1", limit: 9) == [Stored.name(1)])
    #expect(try await stored.state.garbage(on: "scs-3", limit: 9).isEmpty)
    adoption.oldName = Stored.name(11)
    adoption.slave = "scs-2"
    adoption.name = Stored.name(12)
    #expect(try await stored.apply(.beginMove(adoption)).reason == .slaveTaken)
  }

  @Test func aSlaveNeverGetsTwoShadowsOfAnObject() async throws {
    var stored = try await Stored()
    #expect(try await stored.begin(1, from: 1, to: "scs-2", as: 11).reason == .slaveTaken)
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 11).status == 0)
    // The slave is about to get shadow 1.
    #expect(try await stored.begin(2, from: 2, to: "scs-3", as: 12).reason == .slaveTaken)
    // A bad shadow may be replaced on its own slave.
    #expect(try await stored.begin(1, from: 1, to: "scs-1", as: 13).status == 0)
    // The second move aborted the first one.
    #expect(try await stored.commit(1, as: 11).reason == .moveSwept)
    #expect(try await stored.state.garbage(on: "scs-3", limit: 9) == [Stored.name(11)])
    // The aborted move may have written to scs-3. Until the sweep, no other shadow may go there.
    #expect(try await stored.begin(2, from: 2, to: "scs-3", as: 14).reason == .slaveTaken)
    let unused = try await stored.state.garbage(of: stored.object.objectID, epoch: 1)
    #expect(unused.map { "\($0.slave)/\($0.index)" } == ["scs-3/1"])
    #expect(try await stored.commit(1, as: 13).status == 0)
    #expect(try await stored.places() == ["scs-1/13", "scs-2/2"])
    let collected = ShadowsCollected(slave: "scs-3", names: [Stored.name(11)])
    _ = try await stored.apply(.shadowsCollected(collected))
    #expect(try await stored.begin(2, from: 2, to: "scs-3", as: 14).status == 0)
  }

  @Test func erasingAnObjectAbortsItsMoves() async throws {
    var stored = try await Stored()
    _ = try await stored.begin(1, from: 1, to: "scs-3", as: 11)
    _ = try await stored.apply(.erase(stored.id))
    #expect(try await stored.state.pendingMoves().isEmpty)
    #expect(try await stored.state.garbage(on: "scs-3", limit: 9) == [Stored.name(11)])
    #expect(try await stored.commit(1, as: 11).reason == .moveSwept)
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 12).reason == .notStored)
    #expect(try await stored.state.counts().shadows == 0)
  }

  @Test func onlyActiveSlavesGetShadows() async throws {
    var stored = try await Stored()
    for condition in [SlaveCondition.draining, .lost] {
      let set = SetSlaveCondition(slave: "scs-3", condition: condition)
      _ = try await stored.apply(.setSlaveCondition(set))
      #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 11).reason == .slaveNotActive)
    }
    let set = SetSlaveCondition(slave: "scs-3", condition: .active)
    _ = try await stored.apply(.setSlaveCondition(set))
    #expect(try await stored.state.decisions().isEmpty)
    #expect(try await stored.begin(1, from: 1, to: "scs-3", as: 11).status == 0)
  }

  @Test func aDelayedQuotaUndoesNoLaterOne() async throws {
    var stored = try await Stored()
    let first = SetQuota(site: "main", maximumBytes: 500)
    #expect(try await stored.apply(.setQuota(first)).status == 0)
    let delayed = SetQuota(site: "main", maximumBytes: 200, knownVersion: 1)
    // The operator has given up on that call, and confirms the former limit.
    let later = SetQuota(site: "main", maximumBytes: 500, knownVersion: 1)
    #expect(try await stored.apply(.setQuota(later)).status == 0)
    #expect(try await stored.apply(.setQuota(delayed)).reason == .quotaChanged)
    #expect(try await stored.apply(.setQuota(later)).status == 0)
    #expect(try await stored.state.sites().map(\.maximumBytes) == [500])
  }

  @Test func aSiteWithoutFilesIsListedOnlyWhileItHasAQuota() async throws {
    var stored = try await Stored()
    _ = try await stored.apply(.setQuota(SetQuota(site: "mian", maximumBytes: 500)))
    let before = try await stored.state.read { try $0.siteTable.sitesInUse() }
    #expect(before.map(\.site) == ["main", "mian"])
    _ = try await stored.apply(.setQuota(SetQuota(site: "mian", knownVersion: 1)))
    let after = try await stored.state.read { try $0.siteTable.sitesInUse() }
    #expect(after.map(\.site) == ["main"])
  }

  @Test func uploadsBeyondTheQuotaAreRefused() async throws {
    var stored = try await Stored()
    var quota = SetQuota(site: "main", maximumBytes: 250, knownVersion: .max)
    _ = try await stored.apply(.setQuota(quota))
    func begin(_ number: UInt8, _ bytes: UInt64, site: String = "main") async throws -> LogOutcome {
      let begin = BeginUpload(
        objectID: [UInt8](repeating: number, count: 16), epoch: 1, site: site, sealedBytes: bytes)
      return try await stored.apply(.beginUpload(begin))
    }
    // 100 bytes are stored. Pending uploads count too.
    #expect(try await begin(20, 151).reason == .quotaExceeded)
    #expect(try await begin(21, 150).status == 0)
    #expect(try await begin(22, 1).reason == .quotaExceeded)
    #expect(try await begin(23, 1 << 41).reason == .quotaExceeded)
    #expect(try await begin(24, 1 << 40, site: "north").status == 0)
    let abort = AbortUpload(objectID: [UInt8](repeating: 21, count: 16), epoch: 1)
    _ = try await stored.apply(.abortUpload(abort))
    #expect(try await begin(22, 150).status == 0)
    let usage = try #require(try await stored.state.sites().first { $0.site == "main" })
    #expect(usage.bytes == 100 && usage.pendingBytes == 150 && usage.files == 1)
    #expect(usage.maximumBytes == 250)
    // An upload of a stored object succeeds regardless of the quota.
    #expect(try await begin(0xB5, 1 << 40).existed)
    quota.maximumBytes = 0
    _ = try await stored.apply(.setQuota(quota))
    #expect(try await begin(25, 1 << 40).status == 0)
    // One object is stored and two uploads are pending. Even a tiny object costs the masters memory
    // and disk space, so their number is limited too.
    quota.maximumFiles = 4
    _ = try await stored.apply(.setQuota(quota))
    #expect(try await begin(26, 0).status == 0)
    #expect(try await begin(27, 0).reason == .quotaExceeded)
  }

  @Test func shadowsOfASlaveAreListedInPages() async throws {
    var stored = try await Stored()
    _ = try await stored.begin(1, from: 1, to: "scs-3", as: 11)
    #expect(try await stored.state.holders() == ["scs-1", "scs-2"])
    #expect(try await stored.state.shadows(on: "scs-1", after: [], limit: 5).map(\.index) == [1])
    #expect(
      try await stored.state.shadows(on: "scs-1", after: Stored.name(1), limit: 5).isEmpty)
    #expect(try await stored.state.shadow(named: Stored.name(2), on: "scs-2")?.index == 2)
    #expect(try await stored.state.shadow(named: Stored.name(2), on: "scs-1") == nil)
    // Placements and pending moves are known, other names are not.
    let unknown = try await stored.state.unknown([Stored.name(11), Stored.name(77)], on: "scs-3")
    #expect(unknown == [Stored.name(77)])
  }
}
