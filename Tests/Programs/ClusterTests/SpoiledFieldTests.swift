import Base
import Foundation
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import RPC
import SQLite
import TestScheduling
import TestSupport
import Testing

/// Each field is spoiled in another one of 1,000 series. `OpeningTests` has the short form.
@Suite(.calls, .serialized, .enabled(if: SafetyCheck.isFull, "run 'make check WHAT=safety'"))
struct SpoiledFieldTests {
  @Test(arguments: ["owner", "master"]) func eachIsRefusedOrRaisesAnAlarm(thief: String)
    async throws
  {
    try await TestCluster.run(slaves: 3) { cluster in
      let folder = try await cluster.phantoms(1)
      for number in 1..<1000 {
        // Bytes after its end make a picture another file. New phantoms would take minutes.
        try Data(TestImages.png() + "\(number)".utf8).write(
          to: URL(filePath: "\(folder)/\(number).png"))
      }
      try await cluster.lines(of: ["upload", folder, "--label", "diagnosis=C71"])
      var forgery = try await Forgery(in: cluster)
      #expect(try await cluster.alarms() == [])
      let began = ContinuousClock.now
      let taken = try await thief == "owner" ? forgery.sendAsOwner() : forgery.sendAsMaster()
      var unnoticed = taken
      var named: Set<String> = []
      try await cluster.eventually {
        named = try await objectsInAlarms(cluster)
        // A master may find the shadows again before the site misses them.
        if try await cluster.alarms().contains(where: { $0.hasSuffix("shadows missing") }) {
          named.formUnion(taken.filter { $0.value == "placements" }.keys.map(\.hex))
        }
        unnoticed = taken.filter { !named.contains($0.key.hex) }
        return unnoticed.isEmpty || began.duration(to: .now) > .seconds(60)
      }
      print(
        "figure: \(thief): \(forgery.count - taken.count) of \(forgery.count) spoiled fields are"
          + " refused; \(named.count) are in an alarm after \(began.duration(to: .now))")
      #expect(unnoticed.values.sorted() == [])
      #expect(named.count == taken.count && taken.count >= 20)
      let hasWrongDate = try await cluster.alarms().contains { $0.hasSuffix("wrong date") }
      #expect(hasWrongDate == (thief == "master"))
    }
  }

  private func objectsInAlarms(_ cluster: TestCluster) async throws -> Set<String> {
    let lines = try await cluster.run(["audit", "--alarms", "--timeout", "3"]).lines
    return Set(lines.flatMap { $0["file_ids"]?.texts ?? [] }.filter { $0.hasPrefix("b") })
  }
}

private struct Forgery {
  /// The name of the spoiled field, by the id of its object.
  typealias Fields = [[UInt8]: String]

  private let cluster: TestCluster
  private let owner: Thief
  private let keys: KeyRing
  private var sound: [ObjectRecord]
  private var changes: [(field: String, record: ObjectRecord, command: LogCommand.Command)] = []
  private(set) var count = 0

  init(in cluster: TestCluster) async throws {
    self.cluster = cluster
    owner = try Thief(of: cluster.state("mo-1"), in: cluster)
    keys = try await owner.keys()
    sound = try await owner.records()
    let cipher = RowCipher(site: "main", keys: keys)
    for kind in [RowKind.object, .series, .study, .labels] {
      for (field, spoil) in Spoilers.rows {
        let record = sound.removeLast()
        let row = try cipher.open(#require(record.rows.first { $0.kind == kind }))
        var commit = try cipher.commit(of: [row.next(by: .init(.rewrap, by: "thief"))])
        spoil(&commit.rows[0])
        changes.append(
          ("\(field) of \(row.name)", record, .commitRows(.init(site: "main", commit: commit))))
      }
    }
    for (field, spoil) in Spoilers.pictures {
      let record = sound.removeLast()
      var object = RecodedObject(
        objectID: record.objectID, previousDigest: record.revision, pictures: record.pictures)
      spoil(&object.pictures[0])
      changes.append((field, record, .setCodes(SetCodes(site: "main", objects: [object]))))
    }
    count = changes.count
  }

  mutating func sendAsOwner() async throws -> Fields {
    let leader = try await cluster.leader()
    for change in changes {
      if case .commitRows(let rows) = change.command, let commit = rows.commit {
        _ = await owner.tries(MasterCloudMethods.commit, commit, at: leader)
      } else if case .setCodes(let set) = change.command {
        _ = await owner.tries(MasterCloudMethods.setCodes, .init(objects: set.objects), at: leader)
      }
    }
    var taken = try await takenChanges()
    for (field, spoil) in Spoilers.uploads {
      count += 1
      var object = try await TestObject(TestFiles.series(2, number: count), keys: keys)
      spoil(&object)
      let commit = try RowCipher(site: "main", keys: keys).commit(of: object.rows)
      do {
        _ = try await owner.channel(to: leader)
          .put(PutObjectHeader(record: object.record, commit: commit), object.bytes, Thief.options)
        taken[object.record.objectID] = field
      } catch let error as RPCError where error.code == .invalidArgument {}
    }
    return taken
  }

  /// The thief replaces the follower, and so avoids all checks of calls.
  mutating func sendAsMaster() async throws -> Fields {
    let leader = try await cluster.leader()
    let stolen = leader == "mcs-1" ? "mcs-2" : "mcs-1"
    try await cluster.kill(stolen)
    let ids = sound.prefix(2).map(\.objectID)
    let commands = try changes.map(\.command) + spoilSharings(of: ids, at: leader)
    let now = Runtime.clock.wallMilliseconds()
    let dated = commands.map { LogCommand(command: $0, proposedAtMilliseconds: now, copies: 2) }
    let misdated = LogCommand(command: .tick(Tick()), proposedAtMilliseconds: now - 86_400_000)
    let thief = try Thief(of: cluster.state(stolen), in: cluster)
    try #require(await thief.append(dated + [misdated], at: leader))
    count += ids.count
    return try await takenChanges().merging(zip(ids, ["threshold", "placements"])) { $1 }
  }

  private func spoilSharings(of ids: [[UInt8]], at master: String) throws -> [LogCommand.Command] {
    let state = try Database(path: cluster.state(master) + "/state.sqlite")
    let reseals = try state.all(
      "SELECT epoch, encrypted_threshold FROM objects WHERE object_id = ?", [.blob(ids[0])]
    ) { row -> LogCommand.Command in
      var threshold = row.blob(1)
      threshold.spoil()
      return .resealThreshold(
        .init(objectID: ids[0], epoch: UInt32(row.integer(0)), encryptedThreshold: threshold))
    }
    let moves = try state.all(
      "SELECT epoch, shadow, slave, name FROM placements WHERE object_id = ?", [.blob(ids[1])]
    ) { row -> LogCommand.Command in
      var move = BeginMove(
        objectID: ids[1], epoch: UInt32(row.integer(0)), index: UInt32(row.integer(1)),
        oldName: row.blob(3), slave: row.text(2), name: row.blob(3), adopted: true)
      move.name.spoil()
      return .beginMove(move)
    }
    return reseals + moves
  }

  private func takenChanges() async throws -> Fields {
    var taken: Fields = [:]
    for (field, old, _) in changes {
      let new = try await owner.lookUp(old.objectID)
      if new?.rows != old.rows || new?.pictures != old.pictures { taken[old.objectID] = field }
    }
    return taken
  }
}
