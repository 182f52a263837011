import Base
import Enrollment
import Keys
import Messages
import RPC
import SQLite
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The blocks of a state, and the state that they rebuild.
@Suite(.calls, .teardown) struct JournalFactTests {
  private let sample: SampleState
  private let directory: TemporaryDirectory
  private let ring = KeyRing.master()

  init() async throws {
    sample = try await SampleState()
    directory = try TemporaryDirectory("journal")
  }

  /// Nothing is sent, so the outbox has all blocks in use.
  private func blocks() async throws -> [BlockTable.Unsent] {
    try await sample.state.read { try $0.blockTable.unsent(limit: .max, bytes: .max) }
  }

  private func nextStep() async throws -> ContinueCheckpoint {
    let places = try await sample.state.read { try $0.checkpoints.nextFeatures() }
    return ContinueCheckpoint(
      features: places.map { $0.fact(with: $0.unsent.flatMap($0.verified)) })
  }

  private func checkpoint() async throws {
    repeat {
      try await sample.apply(.continueCheckpoint(nextStep())).check()
    } while try await sample.state.read({ try $0.checkpoints.areDue(at: .earliest) })
  }

  /// All that must outlast a restore, as sorted lines.
  private static func contents(of database: Database) throws -> [String] {
    let tables = """
      objects records pictures features files removals rows names rejections placements garbage \
      roster slaves codings tombstones erased_names erasures orders facts
      """.split(separator: " ").map { (String($0), "1") }
    let counts = [
      ("sites", "files > 0 OR bytes > 0 OR maximum > 0 OR maximum_files > 0"),
      ("collections", "files > 0"),
      ("key_usage", "records > 0"),
    ]
    return try (tables + counts).flatMap { table, condition in
      let columns = try database.all("SELECT name FROM pragma_table_info(?)", [.text(table)]) {
        "quote(\($0.text(0)))"
      }
      return try database.all(
        "SELECT \(columns.joined(separator: " || ' ' || ")) FROM \(table) WHERE \(condition)", []
      ) { "\(table) \($0.text(0))" }
    }.sorted()
  }

  /// Opens its files anew for each step, as a restore does that is killed again and again.
  private func rebuild(from blocks: [BlockTable.Unsent]) throws -> StateBuilder {
    let path = directory.path(SystemEntropy().bytes(4).hex)
    let staged = try StagedFacts(path: path + ".facts")
    for block in blocks.shuffled() {
      try staged.add(
        JournalBlock(decoding: block.text), from: SealedBlock(name: block.name, bytes: block.text))
    }
    while try StateBuilder(path: path).step(from: staged) {}
    let builder = try StateBuilder(path: path)
    let last = try #require(blocks.last)
    var origin = StateBuilder.Origin(last: last.name, generation: 1, highestSequence: 0, copies: 2)
    origin.format = try JournalBlock(decoding: last.text).format
    try builder.finish(staged, as: origin, keeping: [], keys: ring)
    return builder
  }

  @Test func aRaisedLevelReachesTheJournalAtOnceAndIsRestored() async throws {
    try await sample.store(SampleObject(1, files: 1))
    let next = try await sample.state.appliedIndex() + 1
    let raise = LogCommand(command: .raiseLevel(RaiseLevel(level: 2)), proposedAtMilliseconds: 9)
    _ = try await sample.state.apply([raise, raise], first: next)
    let blocks = try await blocks()
    let formats = try blocks.map { try JournalBlock(decoding: $0.text).format }
    #expect(formats == Array(repeating: 0, count: blocks.count - 1) + [2])
    #expect(try await blocking { try rebuild(from: blocks).machine.level() } == 2)
    #expect(try await blocking { try rebuild(from: blocks.dropLast()).machine.level() } == 1)
  }

  private func expectEqualRebuild(at place: SourceLocation = #_sourceLocation) async throws {
    let blocks = try await blocks()
    let expected = try await sample.state.read { try Self.contents(of: $0.database) }
    let found = try await blocking { try Self.contents(of: rebuild(from: blocks).database) }
    let differences = Set(found).symmetricDifference(expected).sorted().prefix(4).map {
      $0.prefix(200)
    }
    #expect(differences.isEmpty, sourceLocation: place)
  }

  /// Six of these objects fill a part.
  private static func large(_ seed: UInt64) -> SampleObject {
    var object = SampleObject(seed)
    object.record.sealedSummary = SeededEntropy(seed: seed).bytes(90 << 10)
    return object
  }

  @Test func theFirstBlockIsThatOfTheFormatPage() async throws {
    let command = LogCommand(
      command: .setQuota(SetQuota(site: "main", maximumFiles: 5)), proposedAtMilliseconds: 1000,
      copies: 2)
    _ = try await sample.state.apply([command], first: 1)
    let block = try #require(try await blocks().first)
    let key = SecretBytes(Array(0..<32))
    let sealed = BlockCipher.seal(block.text, as: block.name, key: key, version: 1)
    #expect(
      sealed.key.hex == "000000010000000000000000000000011ee70ecdde207885f5649e0ef75b8a6d"
        + "b0b74792eaf55ee2dba9c6c7509f6bd2")
    let ring = KeyRing(keys: [KeyID(.threshold, 1): key])
    #expect(BlockCipher.open(sealed, keys: ring)?.facts.count == 1)
    let later = BlockName(generation: 0, sequence: 2, digest: block.name.digest)
    #expect(BlockCipher.open(SealedBlock(name: later, bytes: sealed.bytes), keys: ring) == nil)
  }

  @Test func theBlocksRebuildTheStateAfterEachKindOfChange() async throws {
    let objects = (1...4).map { SampleObject($0, files: 3) }
    for object in objects { try await sample.store(object) }
    let labels = objects[0].labels(ofFile: 1)
    try await sample.commit(labels, at: 5)
    try await sample.commit(labels.next(), at: 6)
    let rows = try await sample.rows()
    for object in objects[..<2] {
      try await sample.commit(
        #require(rows.first { $0.id == object.id }).next { $0.removed = [2] }, at: 7)
    }
    try await sample.expire(objects[1])
    try await sample.apply(.erase(objects[2].id)).check()
    try await sample.apply(.addSlave(AddSlave(slave: SlaveEntry(node: "scs-9", address: "host:1"))))
      .check()
    let placed = SampleObject(5)
    let place = ShadowPlacement(index: 1, slave: "scs-1", name: SystemEntropy().bytes(16))
    for command in placed.upload([place]) { try await sample.apply(command).check() }
    let move = BeginMove(
      objectID: placed.id, epoch: 1, index: 1, oldName: place.name, slave: "scs-9",
      name: SystemEntropy().bytes(16), adopted: true)
    try await sample.apply(.beginMove(move)).check()
    try await sample.apply(
      .setSlaveCondition(SetSlaveCondition(slave: "scs-9", condition: .draining))
    ).check()
    try await sample.apply(.setQuota(SetQuota(site: "north", maximumFiles: 9))).check()
    let onlyBytes = SetQuota(site: "south", maximumBytes: 500, knownVersion: .max)
    try await sample.apply(.setQuota(onlyBytes)).check()
    try await expectEqualRebuild()
    try await checkpoint()
    #expect(try await blocks().count == 3)
    try await sample.forget(until: .max)
    try await expectEqualRebuild()
  }

  @Test func eachStepOfACheckpointLeavesAWholeJournalWhileObjectsChange() async throws {
    let objects = (1...20).map(Self.large)
    for object in objects { try await sample.store(object) }
    for step in 0..<5 {
      try await sample.apply(.continueCheckpoint(nextStep())).check()
      for object in [objects[step], objects[19 - step]] {
        try await sample.apply(.erase(object.id)).check()
      }
      try await expectEqualRebuild()
    }
  }

  @Test func aCheckpointDropsErasedFactsAndKeepsUnchangedParts() async throws {
    let objects = (1...20).map(Self.large)
    for object in objects { try await sample.store(object) }
    try await checkpoint()
    let before = Set(try await blocks().map(\.name))
    func hasSalt() async throws -> Bool {
      try await blocks().flatMap { try JournalBlock(decoding: $0.text).facts }.contains {
        if case .object(let fact) = $0.value {
          fact.record?.files[0].salt == objects[0].record.files[0].salt
        } else {
          false
        }
      }
    }
    try await sample.apply(.erase(objects[0].id)).check()
    #expect(try await hasSalt())
    try await checkpoint()
    #expect(try await !hasSalt())
    #expect(try await before.intersection(blocks().map(\.name)).count == 2)
  }

  @Test func aCheckpointTakesNoFalseAndNoOutdatedFeatures() async throws {
    let object = SampleObject(1)
    try await sample.store(object)
    try await sample.apply(.continueCheckpoint(nextStep()))
    let good = try await nextStep()
    var bad = good
    guard case .features(var features) = good.features.first?.value else {
      throw CancellationError()
    }
    features.content[features.content.count - 1] ^= 1
    bad.features[0].value = .features(features)
    try await sample.apply(.continueCheckpoint(bad))
    #expect(try await nextStep() == good)
    try await checkpoint()
    bad.features[0].value = nil
    try await sample.apply(.continueCheckpoint(bad))
    #expect(try await nextStep().features.map(\.value) == good.features.map(\.value))
  }

  @Test func anObjectThatHasLostItsFeaturesIsCodedAgain() async throws {
    var object = SampleObject(1)
    object.record.pictures[0].code?.model = 5
    func models() async throws -> [UInt64?] {
      try await sample.state.read { try $0.objectTable.codings(of: "main").map(\.coding?.model) }
    }
    try await sample.store(object)
    try await sample.apply(.continueCheckpoint(nextStep()))
    var step = try await nextStep()
    step.features[0].value = nil
    try await sample.apply(.continueCheckpoint(step))
    try await checkpoint()
    #expect(try await models() == [0])
    try await expectEqualRebuild()
    let again = RecodedObject(
      objectID: object.id, previousDigest: object.record.revision, pictures: object.record.pictures)
    try await sample.apply(.setCodes(SetCodes(site: "main", objects: [again])))
    #expect(try await models() == [5])
  }

  @Test func theIndexOfFilesFollowsErasuresAndIsRebuilt() async throws {
    let objects = (1...6).map { SampleObject($0, files: 70) }
    for object in objects { try await sample.store(object) }
    for file in objects.flatMap(\.record.files)[..<140] {
      try await sample.apply(.erase(file.fileID)).check()
    }
    let names = objects.flatMap(\.record.files).flatMap { [$0.fileID, $0.instanceToken] }
    @Sendable func found(in state: some StateTable) throws -> [Bool] {
      try names.map { try state.fileTable.has($0, at: "main") }
    }
    let expected = names.indices.map { $0 >= 280 }
    #expect(try await sample.state.read { try found(in: $0) } == expected)
    let bytes = try await sample.state.read {
      try $0.database.first("SELECT sum(length(keys)) FROM file_index", []) { $0.integer(0) }
    }
    #expect(bytes == Int64(8 * 560))
    let blocks = try await blocks()
    #expect(try await blocking { try found(in: rebuild(from: blocks)) } == expected)
  }

  @Test(arguments: [true, false]) func anObjectWithoutItsRowsHasNoPatient(hasSeries: Bool) throws {
    let state = try StateMachine(path: ":memory:")
    let object = SampleObject(1)
    try state.objectTable.insert(
      object.record, in: hasSeries ? SeriesID(object.series) : nil, epoch: 1,
      threshold: [0, 0, 0, 1])
    try state.objectTable.refresh([object.objectID])
    let names = state.nameTable(of: object.record.site)
    #expect(try names.patient(after: nil) == nil)
    #expect(try names.objects(of: nil) == [object.objectID])
  }

  @Test func groupsWhosePlacesEndAlikeShareTheirKeys() throws {
    let state = try StateMachine(path: ":memory:")
    let first = SampleObject(1)
    for (object, number) in [(first, 1), (first.copy(2), 1 + 3 << 26)] as [(SampleObject, Int64)] {
      try state.objectTable.insert(
        object.record, in: SeriesID(first.series), epoch: 1, threshold: [0, 0, 0, 1], number: number
      )
    }
    let file = try #require(FileID(first.fileID))
    #expect(try state.fileTable.copies(of: file).count == 2)
    try state.fileTable.deleteFiles(of: #require(try state.objectTable.entry(first.objectID)))
    #expect(try state.fileTable.copies(of: file).map(\.objectID) == [first.copy(2).objectID])
  }

  @Test func aLostBlockCostsOnlyItsOwnFacts() async throws {
    try await sample.store(SampleObject(1), SampleObject(2, files: 2), SampleObject(3, files: 4))
    let kept = try await blocks().filter { $0.name.sequence != 2 }
    #expect(try await blocking { try rebuild(from: kept).machine.counts().files } == 5)
  }

  @Test func aCheckpointIsDueAWeekAfterAChangeWhateverTheDateWas() async throws {
    let day: UInt64 = 86_400_000
    try await sample.apply(.setQuota(SetQuota(site: "main", maximumFiles: 9)), at: 100 * day)
    let due = try await sample.state.read { state in
      try [106, 107, 1].map { try state.checkpoints.areDue(at: Timestamp(milliseconds: $0 * day)) }
    }
    #expect(due == [false, true, true])
  }
}

/// The copies of the journal on the slaves.
@Suite(.calls, .teardown) struct JournalCopyTests {
  private let harness: MasterHarness
  private let trail = CapturedAudit()
  private let keeper: JournalKeeper
  private let object = SampleObject(1)

  init() async throws {
    harness = try await MasterHarness(slaves: 3, background: false)
    let master = harness.master
    keeper = JournalKeeper(
      master.journal.completion, leadership: master.leadership, trail: trail)
    _ = try await harness.store(object)
    try await keeper.compare()
  }

  private var slaves: [SlaveJournal] { keeper.sender.holders.sorted { $0.node < $1.node } }
  private var alarms: [String] { trail.events.map(\.action) }
  private func keys(_ slave: Int) async throws -> [[UInt8]] {
    try await slaves[slave].list(after: []).keys
  }

  /// Begins a regular checkpoint. That of an erasure would leave the object's block in place.
  private func beginCheckpoint() async throws {
    try await harness.master.log.propose(.continueCheckpoint(ContinueCheckpoint())).check()
  }

  private func restart(_ slave: Int) async throws {
    try harness.slaves[slave].restart()
    var options = CallOptions(timeout: .seconds(60))
    options.waitsForReady = true
    _ = try await harness.master.slaves.channel(to: slaves[slave].node).unary(
      SlaveCloudMethods.slaveStatus, Empty(), options)
    try await harness.master.poller.poll()
  }

  @Test func aChangeIsAcknowledgedOnlyWhenTwoSlavesHaveIt() async throws {
    for slave in harness.slaves[1...] { await slave.kill() }
    let commit = RowCommit([object.labels(ofFile: 0)])
    for _ in 0..<2 {
      let error = await #expect(throws: RPCError.self) {
        try await harness.master.log.propose(
          .commitRows(CommitRows(site: "main", commit: commit)), client: commit.commitID)
      }
      #expect(error?.reason == .journalBehind)
    }
    #expect(try await keeper.status().problem.hasPrefix("only 1 of 3 slaves"))
    try await restart(1)
    try await harness.master.log.flushJournal()
    #expect(try await keys(1).count == 2)

    try await restart(2)
    try await keeper.compare()
    #expect(try await keys(2) == keys(0))
    #expect(try await keeper.status().completeCopies == 3)
    #expect(alarms.isEmpty)
  }

  private func pictures() async throws -> [SearchablePicture] {
    try await harness.owner.ask(
      MasterCloudMethods.listRecords, ListRecordsRequest(selection: .coding(object.record.coding))
    ).records.flatMap(\.pictures)
  }

  @Test func anySlaveGivesTheFeaturesAlsoAfterACheckpoint() async throws {
    let stored = try await harness.master.state.read {
      try $0.reader(for: .person).record(object.objectID)
    }
    #expect(stored?.pictures.map { $0.encodedByteCount < 60 } == [true])
    #expect(try await pictures() == object.record.pictures)
    let old = try await keys(0)
    let position = try await keeper.position()
    try await beginCheckpoint()
    #expect(try await keeper.slaves(havingForgotten: position).count == 3)
    for slave in harness.slaves { try await slave.destroy(blocks: old) }
    await harness.slaves[0].kill()
    try await harness.slaves[1].destroy(blocks: keys(1))
    for _ in 0..<6 { #expect(try await pictures() == object.record.pictures) }
  }

  @Test func featuresAreLostOnlyIfNoSlaveCanHaveThem() async throws {
    let old = try await keys(0)
    let position = try await keeper.position()
    try await beginCheckpoint()
    for slave in harness.slaves { try await slave.destroy(blocks: old) }
    await harness.slaves[2].kill()
    await #expect(throws: RPCError.self) { try await pictures() }
    await #expect(throws: RPCError.self) { try await keeper.slaves(havingForgotten: position) }
    try await restart(2)
    #expect(try await keeper.slaves(havingForgotten: position).count == 3)
    #expect(
      try await harness.master.state.read {
        try $0.featureTable.place(of: object.objectID, withRegions: true)
      } == nil)
    #expect(try await harness.returns(object))
  }

  @Test func deletedBlocksReturnWithAnAlarm() async throws {
    let all = try await keys(0)
    for slave in slaves { try await slave.delete(all) }
    try await keeper.compare()
    #expect(try await keys(2) == all)
    #expect(alarms == ["journal deleted"])
  }

  @Test(arguments: [1, 2, 1 << 40] as [UInt64])
  func aForgedBlockIsDeletedWithAnAlarm(sequence: UInt64) async throws {
    let all = try await keys(0)
    let name = BlockName(generation: 0, sequence: sequence, digest: Array(repeating: 0, count: 16))
    try await slaves[0].put([SealedBlock(name: name, bytes: [1])])
    try await keeper.compare()
    #expect(try await keys(0) == all)
    #expect(alarms == ["false journal"])
  }

  @Test func aSlaveThatIsAwayHasNotForgotten() async throws {
    let old = Set(try await keys(0))
    let position = try await keeper.position()
    try await beginCheckpoint()
    await harness.slaves[2].kill()
    #expect(try await keeper.slaves(havingForgotten: position) == ["scs-1", "scs-2"])
    try await restart(2)
    #expect(try await keeper.slaves(havingForgotten: position).count == 3)
    #expect(try await old.isDisjoint(with: keys(2)))
    #expect(alarms.isEmpty)
  }
}
