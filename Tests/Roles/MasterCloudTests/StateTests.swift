import Base
import Messages
import RPC
import Raft
import SQLite
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls) struct StateTests {
  /// Random commands as uploads, deletions and sweeps propose them, including invalid ones.
  private static func commands(_ entropy: SeededEntropy, count: Int) -> [LogCommand] {
    (0..<count).map { index in
      let id = [UInt8](repeating: 0xB0 + UInt8(entropy.uniform(below: 6)), count: 16)
      let epoch = UInt32(1 + entropy.uniform(below: 5))
      let placement = ShadowPlacement(
        index: 1, slave: "scs-\(entropy.uniform(below: 3))",
        name: id.prefix(12) + [UInt8(epoch), 0, 0, 0])
      let command: LogCommand.Command
      switch entropy.uniform(below: 9) {
      case 0:
        command = .beginUpload(BeginUpload(objectID: id, epoch: epoch, placements: [placement]))
      case 1:
        var object = SampleObject(seed: UInt64(index), bytes: 10, code: UInt64(id[0] & 15), id: id)
        object.record.site = entropy.uniform(below: 2) == 0 ? "main" : "north"
        command = object.upload(epoch: epoch, [placement])[1]
      case 2:
        command = .abortUpload(AbortUpload(objectID: id, epoch: epoch))
      case 3:
        command = .erase(id, order: entropy.uniform(below: 1 << 20))
      case 4:
        command = .beginMove(
          BeginMove(
            objectID: id, epoch: epoch, index: 1, oldName: placement.name,
            slave: "scs-\(entropy.uniform(below: 3))",
            name: id.prefix(12) + [UInt8(epoch), 1, UInt8(entropy.uniform(below: 2)), 0]))
      case 5:
        command = .commitMove(
          CommitMove(
            objectID: id, epoch: epoch, index: 1,
            name: id.prefix(12) + [UInt8(epoch), 1, UInt8(entropy.uniform(below: 2)), 0]))
      case 6:
        command = .abortMove(
          AbortMove(
            objectID: id, epoch: epoch, index: 1,
            name: id.prefix(12) + [UInt8(epoch), 1, UInt8(entropy.uniform(below: 2)), 0]))
      case 7:
        command = .setSlaveCondition(
          SetSlaveCondition(
            slave: placement.slave,
            condition: SlaveCondition(rawValue: UInt32(entropy.uniform(below: 5)))))
      default:
        command = .shadowsCollected(
          ShadowsCollected(slave: placement.slave, names: [placement.name]))
      }
      return LogCommand(command: command, proposedAtMilliseconds: UInt64(index))
    }
  }

  private static func contents(_ state: ClusterState) async throws -> [String] {
    var lines: [String] = []
    for id in try await state.objectIDs(after: nil, limit: 100) {
      let object = try #require(try await state.object(id))
      lines.append("\(object.record.objectID.hex) \(object.epoch) \(object.placements.count)")
      #expect(!object.placements.isEmpty)
    }
    for slave in 0..<3 {
      for name in try await state.garbage(on: "scs-\(slave)", limit: 1000) {
        lines.append("garbage \(slave) \(name.hex)")
      }
    }
    lines.append("\(try await state.pendingUploads().map(\.objectID).sorted())")
    lines.append("\(try await state.pendingMoves().map { "\($0)" }.sorted())")
    lines.append("\(try await state.decisions().sorted { $0.key < $1.key })")
    lines.append("\(try await state.sites())")
    lines.append("\(try await state.counts())")
    return lines
  }

  private static func changes(_ path: String) throws -> [String] {
    var lines: [String] = []
    try Database(path: path).query("SELECT log_index, object_id, history FROM changes") {
      (row) throws(DatabaseError) in
      lines.append("\(row.integer(0)) \(row.blob(1).hex) \(row.blob(2).hex)")
    }
    return lines
  }

  /// The result must not depend on batches or restarts.
  @Test func mastersThatApplyTheSameCommandsHaveTheSameState() async throws {
    let entropy = SeededEntropy.announced()
    for _ in 0..<10 {
      let commands = Self.commands(entropy, count: 120)
      let directory = try TemporaryDirectory("state")
      // Keep few changes, so that old ones are deleted.
      let one = try ClusterState(path: directory.path("one.sqlite"), keptChanges: 3)
      try await one.fillIndex()
      _ = try await one.apply(commands, first: 1)
      var two = try ClusterState(path: directory.path("two.sqlite"), keptChanges: 3)
      var index = 0
      while index < commands.count {
        let count = min(commands.count - index, 1 + Int(entropy.uniform(below: 20)))
        _ = try await two.apply(Array(commands[index..<index + count]), first: UInt64(index + 1))
        index += count
        // Fill the index in steps while the state changes before and after the reached id.
        if entropy.uniform(below: 3) == 0 { _ = try await two.fillMore() }
        if entropy.uniform(below: 8) == 0 {
          two = try ClusterState(
            path: directory.path("two.sqlite"), keptChanges: 3, indexedAtOnce: 3)
        }
      }
      try await two.fillIndex()
      #expect(try await Self.contents(one) == Self.contents(two))
      let changes = try Self.changes(directory.path("one.sqlite"))
      #expect(try changes == Self.changes(directory.path("two.sqlite")))
      #expect(changes.count <= 3)
      // An index that was updated and one that was rebuilt give the same results.
      let rebuilt = try ClusterState(path: directory.path("one.sqlite"))
      try await rebuilt.fillIndex()
      for code in 0..<6 {
        let masked = MaskedCode(test: UInt64(code))
        let kept = try await one.search([masked], count: 20).map(\.id.bytes)
        let fresh = try await rebuilt.search([masked], count: 20).map(\.id.bytes)
        let filled = try await two.search([masked], count: 20).map(\.id.bytes)
        #expect(kept == fresh)
        #expect(filled == fresh)
        #expect(Set(kept).count == kept.count)
      }
    }
  }

  /// A shadow is never both needed and garbage.
  ///
  /// One of the seeds begins a move twice.
  @Test(arguments: [nil, 53_860_734_868_702_288]) func nothingNeededBecomesGarbage(
    seed: UInt64?
  ) async throws {
    let entropy = seed.map { SeededEntropy(seed: $0) } ?? SeededEntropy.announced()
    let directory = try TemporaryDirectory("state")
    let state = try ClusterState(path: directory.path("state.sqlite"))
    for (offset, command) in Self.commands(entropy, count: 400).enumerated() {
      _ = try await state.apply([command], first: UInt64(offset + 1))
      // Group by slave, because the same name on two slaves means two shadows.
      var garbage: [String: Set<[UInt8]>] = [:]
      for slave in (0..<3).map({ "scs-\($0)" }) {
        garbage[slave] = Set(try await state.garbage(on: slave, limit: 1000))
      }
      for id in try await state.objectIDs(after: nil, limit: 100) {
        let object = try #require(try await state.object(id))
        for placement in object.placements {
          #expect(garbage[placement.slave]?.contains(placement.name) == false)
        }
      }
      // The totals must match a count.
      let records = try await state.sharings(of: state.objectIDs(after: nil, limit: 100))
      for usage in try await state.sites() {
        let own = records.filter { $0.site == usage.site }
        #expect(usage.files == UInt64(own.count))
        #expect(usage.bytes == own.reduce(0) { $0 + $1.sealedBytes })
      }
      for move in try await state.pendingMoves() {
        #expect(garbage[move.slave]?.contains(move.name) == false)
      }
    }
  }

  /// Such commands stay in the log. An error would stop every master at every start.
  @Test func invalidCommandsChangeNothing() async throws {
    let directory = try TemporaryDirectory("state")
    let state = try ClusterState(path: directory.path("state.sqlite"))
    try await state.fillIndex()
    let object = SampleObject(seed: 1, bytes: 10)
    func commit(_ change: (inout ObjectRecord) -> Void) -> LogCommand {
      var record = object.record
      change(&record)
      return LogCommand(
        command: .commitUpload(
          CommitUpload(
            record: record, epoch: 1, placements: [ShadowPlacement(), ShadowPlacement()],
            commit: object.commit)))
    }
    let begin = LogCommand(
      command: .beginUpload(
        BeginUpload(
          objectID: object.record.objectID, epoch: 1,
          placements: [ShadowPlacement(), ShadowPlacement()])))
    var late = begin
    late.proposedAtMilliseconds = .max
    let hostile = [
      late, commit { $0.sealedBytes = .max }, commit { $0.objectID = [1] },
      commit { $0.pictures[0].code?.bits = 200 }, commit { $0.pictures[0].code?.code = .max },
    ]
    let outcomes = try await state.apply([begin] + hostile, first: 1)
    #expect(outcomes.map { $0.status == 0 } == [true, false, false, false, false, false])
    let unreadable = Entry(term: 1, payload: .command([255, 255, 255]))
    _ = try await state.apply([unreadable], first: 7)
    #expect(try await state.counts().files == 0)
    #expect(try await state.apply([commit { _ in }], first: 8).first?.status == 0)
    #expect(try await state.counts().files == 1)
  }

  @Test func aMalformedIDInTheLogNamesNothing() async throws {
    let sample = try await SampleState()
    let object = SampleObject(1)
    try await sample.store(object)
    let id = object.id + [0]
    let begun = try await sample.apply(.beginMove(BeginMove(objectID: id, epoch: 1)))
    #expect(begun.reason == .notStored)
    let committed = try await sample.apply(.commitMove(CommitMove(objectID: id, epoch: 1)))
    #expect(committed.reason == .moveSwept)
    try await sample.apply(.abortMove(AbortMove(objectID: id, epoch: 1))).check()
    let upload = try await sample.apply(.beginUpload(BeginUpload(objectID: id, epoch: 1)))
    #expect(upload.status == StatusCode.invalidArgument.rawValue)
    #expect(try await sample.state.pendingUploads() == [])
    try await sample.apply(.abortUpload(AbortUpload(objectID: id, epoch: 1))).check()
    try await sample.apply(.resealThreshold(ResealThreshold(objectID: id, epoch: 1))).check()
    try await sample.apply(.eraseFiles(EraseFiles(fileIDs: [object.fileID + [0]]))).check()
    #expect(try await sample.state.counts().files == 1)
  }

  @Test func theLogRestoresALostState() async throws {
    let directory = try TemporaryDirectory("log")
    let commands = Self.commands(SeededEntropy(seed: 4), count: 60)
    let reference = try ClusterState(path: directory.path("reference.sqlite"))
    _ = try await reference.apply(commands, first: 1)
    do {
      let state = try ClusterState(path: directory.path("first.sqlite"))
      let log = try await LoneVoter.open(directory: directory.path, state: state)
      for command in commands { _ = try await log.propose(command) }
      await log.close()
    }
    // The whole state is lost and restored from the log.
    let state = try ClusterState(path: directory.path("second.sqlite"))
    let log = try await LoneVoter.open(directory: directory.path, state: state)
    // The log also has the first entries of two leaders.
    try await log.readBarrier()
    #expect(try await state.appliedIndex() == 62)
    #expect(try await Self.contents(state) == Self.contents(reference))
    await log.close()
  }

  @Test func concurrentProposalsAreAppliedOnce() async throws {
    let directory = try TemporaryDirectory("log")
    let state = try ClusterState(path: directory.path("state.sqlite"))
    let log = try await LoneVoter.open(directory: directory.path, state: state)
    try await withThrowingTaskGroup(of: Void.self) { group in
      for index in 0..<300 {
        group.addTask {
          var begin = BeginUpload(epoch: 1)
          begin.objectID.append(bigEndian: UInt64(index))
          begin.objectID.append(bigEndian: UInt64(0))
          let outcome = try await log.propose(LogCommand(command: .beginUpload(begin)))
          #expect(outcome.status == 0)
        }
      }
      try await group.waitForAll()
    }
    #expect(try await state.pendingUploads().count == 300)
    #expect(try await state.appliedIndex() == 301)
    await log.close()
  }

  /// A search waits for the index only while something fills it.
  @Test func aSearchWaitsForTheIndex() async throws {
    let directory = try TemporaryDirectory("state")
    let commands = Self.commands(SeededEntropy(seed: 6), count: 200)
    _ = try await ClusterState(path: directory.path("state.sqlite")).apply(commands, first: 1)
    let code = MaskedCode(test: 0)
    let state = try ClusterState(path: directory.path("state.sqlite"), indexedAtOnce: 1)
    #expect(await !state.canSearch)
    let searching = Task { try await state.search([code], count: 9).count }
    // A cancelled fill must not leave searches waiting.
    let filling = Task {
      withUnsafeCurrentTask { $0?.cancel() }
      return try await state.fillIndex()
    }
    await #expect(throws: CancellationError.self) { try await filling.value }
    await #expect(throws: CancellationError.self) { try await searching.value }
    #expect(try await state.fillIndex())
    #expect(try await state.search([code], count: 9).count > 0)
  }

  /// A lost transaction undoes changes that callers have seen, so the connection must refuse
  /// everything afterwards.
  @Test func aConnectionRefusesEverythingAfterALostTransaction() throws {
    let directory = try TemporaryDirectory("state")
    let path = directory.path("state.sqlite")
    func step(_ number: Int, bytes: Int) -> Entry {
      let object = SampleObject(seed: UInt64(number), bytes: 10)
      let placement = ShadowPlacement(slave: "scs-1", name: [UInt8](repeating: 1, count: bytes))
      let begin = BeginUpload(
        objectID: object.record.objectID, epoch: 1, placements: [placement], site: "main")
      let command = LogCommand(command: .beginUpload(begin))
      return Entry(term: 1, payload: .command(command.encoded()))
    }
    do {
      let machine = try StateMachine(path: path)
      _ = try machine.apply([step(1, bytes: 10)], first: 1)
      try machine.commit()
      // These changes have been reported but not committed.
      _ = try machine.apply([step(2, bytes: 10)], first: 2)
      var pages: Int64 = 0
      try machine.database.query("PRAGMA page_count") {
        (row) throws(DatabaseError) in pages = row.integer(0)
      }
      try machine.database.execute("PRAGMA max_page_count = \(pages)")
      #expect(throws: DatabaseError.self) {
        try machine.apply([step(3, bytes: 10), step(4, bytes: 100_000)], first: 3)
      }
      #expect(throws: DatabaseError.self) { try machine.appliedIndex() }
      #expect(throws: DatabaseError.self) { try machine.counts() }
      #expect(throws: DatabaseError.self) { try machine.commit() }
      #expect(throws: DatabaseError.self) { try machine.checkpoint() }
      #expect(throws: DatabaseError.self) { try machine.apply([step(3, bytes: 10)], first: 3) }
    }
    // First a command that cannot be applied, then a statement outside of any command that makes
    // SQLite roll back.
    do {
      let machine = try StateMachine(path: path)
      let client = [UInt8](repeating: 7, count: 16)
      _ = try machine.apply([step(2, bytes: 10)], first: 2)
      try machine.database.query(
        "INSERT INTO requests VALUES (?, 1, 1, x'ff')", [.blob(client)])
      let asked = LogCommand(client: client, sequence: 1)
      let entry = Entry(term: 1, payload: .command(asked.encoded()))
      #expect(throws: DatabaseError.self) { try machine.apply([entry], first: 3) }
      #expect(throws: DatabaseError.self) { try machine.appliedIndex() }
      #expect(throws: DatabaseError.self) { try machine.commit() }
    }
    do {
      let machine = try StateMachine(path: path)
      _ = try machine.apply([step(2, bytes: 10)], first: 2)
      try machine.database.execute("PRAGMA max_page_count = 1")
      #expect(throws: DatabaseError.self) {
        try machine.database.query("INSERT INTO consensus VALUES ('large', zeroblob(100000))")
      }
      #expect(throws: DatabaseError.self) { try machine.appliedIndex() }
      #expect(throws: DatabaseError.self) { try machine.commit() }
    }
    // The log continues after the state in the file.
    let again = try StateMachine(path: path)
    #expect(try again.appliedIndex() == 1)
    _ = try again.apply([step(2, bytes: 10)], first: 2)
    #expect(try again.counts().pendingUploads == 2)
  }

  /// A snapshot contains the membership even if no log entry has changed it.
  @Test func aSnapshotContainsTheMembership() async throws {
    let directory = try TemporaryDirectory("state")
    let commands = Self.commands(SeededEntropy(seed: 6), count: 200)
    let sender = try ClusterState(path: directory.path("sender.sqlite"))
    _ = try await sender.apply(commands, first: 1)
    var base = try await sender.writeSnapshot(to: directory.path("sent"))
    #expect(base.position == Position(term: 1, index: 200))
    base.membership = Membership([
      Voter(id: "mcs-1", role: .data, address: "h:1"), Voter(id: "mcs-2", role: .data),
      Voter(id: "witness-1", role: .witness),
    ])
    // The receiver has another past.
    let receiver = try ClusterState(path: directory.path("receiver.sqlite"))
    _ = try await receiver.apply(Array(commands.prefix(7)), first: 1)
    let sent = try directory.read("sent")
    try directory.write("other", sent)
    var wrong = base
    wrong.position.index += 1
    await #expect(throws: DatabaseError.self) {
      try await receiver.install(directory.path("other"), base: wrong)
    }
    #expect(try await receiver.appliedIndex() == 7)
    try await receiver.install(directory.path("sent"), base: base)
    // Searches find the same objects on both.
    try await sender.fillIndex()
    let code = MaskedCode(test: 0)
    let found = try await receiver.search([code], count: 1000).map(\.id.bytes)
    #expect(try await found == sender.search([code], count: 1000).map(\.id.bytes))
    #expect(!found.isEmpty)
    #expect(try await Self.contents(receiver) == Self.contents(sender))
    #expect(try await receiver.base() == base)
    // The states also agree after a restart and with the same later commands.
    let again = try ClusterState(path: directory.path("receiver.sqlite"))
    #expect(try await again.base() == base)
    #expect(try await Self.contents(again) == Self.contents(sender))
    let more = Self.commands(SeededEntropy(seed: 7), count: 120)
    _ = try await sender.apply(more, first: 201)
    _ = try await again.apply(more, first: 201)
    #expect(await again.marks().last == sender.marks().last)
    // The membership at the start of the log is used only if the state has none.
    try await sender.adopt(base.membership)
    #expect(try await sender.base().membership == base.membership)
    try await sender.adopt(Membership([]))
    #expect(try await sender.base().membership == base.membership)
  }

  @Test func aSearchThatMeetsTheEndOfTheFillReturns() async throws {
    for _ in 0..<300 {
      let state = try ClusterState(path: ":memory:")
      let search = Task { try await state.search([MaskedCode(test: 0)], count: 1) }
      let fill = Task { try await state.fillMore() }
      #expect(try await search.value.isEmpty)
      #expect(try await !fill.value)
    }
  }

  @Test func aStateOfAnotherVersionIsRefused() throws {
    let directory = try TemporaryDirectory("state")
    let path = directory.path("state.sqlite")
    _ = try StateMachine(path: path)
    for (version, advice) in [(Int64(14), "export --all"), (19, "install that version again")] {
      try Database(path: path).setMeta("format_version", version)
      let error = #expect(throws: DatabaseError.self) { try StateMachine(path: path) }
      #expect(error?.description.contains(advice) == true)
      #expect(try Database(path: path).meta("format_version") == version)
    }
  }
}
