import Base
import Enrollment
import Foundation
import ImageTestSupport
import Keys
import Messages
import RPC
import SQLite
import SegmentStore
import TestScheduling
import TestSupport
import Testing

/// `make check WHAT=safety` runs these tests in their full size.
enum SafetyCheck {
  static let isFull = ProcessInfo.processInfo.environment["SFMEDIR_SAFETY"] != nil
}

/// The promise of docs/design/security.md: no key of one machine destroys a file.
@Suite(.calls, .serialized) struct StolenKeyTests {
  enum Victim: CaseIterable { case witness, follower, leader, slave }

  @Test(arguments: SafetyCheck.isFull ? Victim.allCases : [.leader])
  func aStolenKeyRaisesAnAlarmAndTheRunbookRestoresEveryImage(of victim: Victim) async throws {
    try await TestCluster.run(slaves: SafetyCheck.isFull ? 5 : 3) { cluster in
      // The thief knows a genuine order.
      let folder = try await cluster.phantoms(SafetyCheck.isFull ? 81 : 22)
      for (number, slice) in TestFiles.series(SafetyCheck.isFull ? 20 : 2).enumerated() {
        try Data(slice).write(to: URL(fileURLWithPath: "\(folder)/slice-\(number).dcm"))
      }
      let first = try await cluster.admin.ids("upload", cluster.files(in: folder)[0])
      try await cluster.lines(of: ["rm", "--erase", "--wait"] + first)
      try FileManager.default.removeItem(atPath: cluster.files(in: folder)[0])
      let ids = try await cluster.upload(folder)
      try await cluster.acknowledgeUntilHealthy()
      let leader = try await cluster.leader()
      let follower = leader == "mcs-1" ? "mcs-2" : "mcs-1"
      let node = [.witness: "witness-1", .follower: follower, .leader: leader][victim] ?? "scs-1"
      let attack = try await Attack(as: node, on: ids.values, in: cluster)
      #expect(try await cluster.alarms().isEmpty)

      let began = ContinuousClock.now
      let before = Runtime.clock.wallMilliseconds()
      async let calls = attack.run()
      var alarms: [String] = []
      try await cluster.eventually {
        alarms = try await cluster.alarms()
        return !alarms.isEmpty
      }
      let elapsed = ContinuousClock.now - began
      let methods = try await calls

      if victim == .slave {
        try await cluster.passThirteenDays()
        try await cluster.require(try Runbook("voter-stolen").commands("A slave"))
      } else {
        try await restore(
          without: node, on: node == leader ? follower : leader, before: before, cluster)
      }
      let identical = try await cluster.identical(ids)
      print(
        "figure: \(victim) with \(methods) methods: alarm after \(elapsed) \(alarms);"
          + " \(identical) of \(ids.count) files are identical after the runbook")
      #expect(elapsed < .seconds(60) && identical == ids.count)
    }
  }

  private func restore(
    without stolen: String, on master: String, before time: UInt64, _ cluster: TestCluster
  )
    async throws
  {
    let runbook = try Runbook("voter-stolen")
    let (status, text) = try await cluster.follow(
      try runbook.commands("Revoke the key").map { $0.replacing("mcs-1", with: stolen) })
    // The other master may have noticed the thief's false marks, and then confirms nothing.
    try #require([0, 75].contains(status) && text.contains("is revoked"), "\(text)")
    try await cluster.passThirteenDays()
    try await cluster.halt(TestCluster.voters)
    try await cluster.lose([stolen])
    try await cluster.require("voter-stolen", "Restore the masters", before: time, master: master)
    try await cluster.prepareOtherVoters(than: master)
    try await cluster.up()
    try await expectWholeArchive(cluster)
  }

  /// Nothing of the thief may mislead the next restore.
  private func expectWholeArchive(_ cluster: TestCluster) async throws {
    try await cluster.uploadSeries(9)
    try await cluster.acknowledgeUntilHealthy()
    let status = try await cluster.lines(of: ["status"])
    #expect(status.allSatisfy { $0["bad_shadows"]?.number ?? 0 == 0 })
    let check = try await cluster.readArchive("check")
    let files = try await cluster.admin.ids("ls", "--files").count
    #expect(check.status == 0 && check.summary["files"]?.number == Double(files), check.comment)
  }

  @Test func theMachineOfTheKeyControlEntityErasesAllButDestroysNothing() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      var ids = try await cluster.upload(cluster.phantoms(2))
      ids.merge(try await cluster.uploadSeries(1)) { $1 }
      try await cluster.require(["sfmedir label 1 diagnosis=glioma", "sfmedir export before --all"])
      let before = Runtime.clock.wallMilliseconds()
      try await cluster.admin.lines("study", "withhold", "--patient", "ID-1")
      let rivals = try await misnumberedObjections(in: cluster)

      try await expectAnAlarmForTheFirstRoot(cluster)

      let began = ContinuousClock.now
      try await cluster.require([
        "sfmedir-kce token --config /etc/sfmedir/kce.toml --role officer --node eve --out eve.join",
        "sed '/^join_file/d; s|dev/state/operator-1|eve|' dev/cli.toml >eve.toml",
        "sfmedir login eve.join --no-passphrase --config eve.toml",
        "sfmedir rm --erase --whole-site main --config eve.toml",
      ])
      let thief = try Thief(of: cluster.directory.path("eve"), in: cluster)
      // The thief can silence the alarms of the own machine.
      try await cluster.eventually { try await cluster.alarms().contains("mcs-1: erased") }
      let elapsed = ContinuousClock.now - began
      try await cluster.waitForErasures("waiting")
      #expect(try await cluster.identical(ids) == 0)
      // The authority's key makes the certificate of any master.
      let master = try Thief(of: cluster.state("mcs-1"), in: cluster)
      try await forgeJournal(as: master, on: cluster.nodes("scs"), with: rivals)

      try await cluster.passThirteenDays()
      try await cluster.halt(cluster.nodes())
      try await cluster.lose(["kce-1"])
      try await cluster.require("key-stolen", "The machine of the key server", before: before)
      try await cluster.require([
        "rm -rf dev/state/*/identity dev/state/*/bulletin dev/state/*/keys.sealed",
        "rm dev/state/scs-*/segments/store.note", "mv new-sheet.txt '\(cluster.sheet)'",
      ])
      try await cluster.prepareOtherVoters()
      try await cluster.up()
      let identical = try await cluster.identical(ids)
      print(
        "figure: key control entity: alarm after \(elapsed);"
          + " \(identical) of \(ids.count) files are identical"
      )
      #expect(elapsed < .seconds(60) && identical == ids.count)
      try await cluster.require([
        "sfmedir export after --all", "diff before/labels.csv after/labels.csv",
        "grep ID-1 after/objections.csv",
      ])
      #expect(await thief.tries(HealthMethods.check, .init(), at: "kce-1") != .ok)
      try await expectWholeArchive(cluster)
    }
  }

  /// Genuine rows under a higher number, which must not displace the valid facts.
  private func misnumberedObjections(in cluster: TestCluster) async throws -> [Fact] {
    let rows = try await Thief(of: cluster.state("mo-1"), in: cluster).records().flatMap(\.rows)
    let row = try #require(rows.first { $0.kind == .consent })
    let key = FactKey(kind: .row, scope: "main", rowKind: .consent, id: row.id, number: .max)
    return [Fact(key: key, value: .row(RowFact(row: row)))]
  }

  /// Without that root, a thief could make all others garbage and wait.
  private func expectAnAlarmForTheFirstRoot(_ cluster: TestCluster) async throws {
    let master = try Thief(of: cluster.state("mcs-1"), in: cluster)
    func roots() async throws -> [[UInt8]] {
      try await master.call(SlaveCloudMethods.listBlocks, .init(), at: "scs-1").keys.filter {
        BlockName($0)?.isRoot == true
      }
    }
    let old = try await roots()
    _ = try await cluster.person("paul", "reader")
    try await cluster.eventually { try await roots().last != old.last }
    _ = try await master.call(SlaveCloudMethods.deleteShadows, .init(names: [old[0]]), at: "scs-1")
    try await cluster.eventually {
      try await cluster.alarms().contains { $0.hasSuffix("journal deleted") }
    }
    #expect(try await roots().first == old[0])
    try await cluster.acknowledgeUntilHealthy()
  }

  @Test func erasedShadowsThatReturnAreNamedAndOfficersHaveThemDestroyed() async throws {
    try await TestCluster.destroyingAtOnce(options: TestCluster.oneMaster) { cluster in
      let admin = cluster.admin
      let segments = cluster.state("scs-1") + "/segments"
      let erased = try await cluster.upload(cluster.phantoms(2)).values
      let needles = try await Thief(of: cluster.state("mcs-1"), in: cluster).shadows().map {
        Array($0.suffix(32))
      }
      let kept = try await cluster.upload(cluster.phantoms(2, seed: 2))
      try cluster.copy("scs-1", to: "copy")
      try await cluster.lines(of: ["rm", "--erase"] + erased)
      try await cluster.waitForErasures("finished")
      try await cluster.kill("scs-1")
      try FileManager.default.removeItem(atPath: segments)
      try FileManager.default.moveItem(atPath: cluster.directory.path("copy"), toPath: segments)
      try await cluster.restart("scs-1")
      try await cluster.eventually {
        try await cluster.follow(["sfmedir status"]).text.contains("no object has: 2 on scs-1")
      }
      try await admin.lines("rm", "--erase", try #require(kept.first).value)
      try await cluster.acknowledgeUntilHealthy()
      try await cluster.waitForErasures("finished")
      let next = try await admin.lines("erasure")
      #expect(next.contains { $0["receipt"]?.text?.contains("2 shadows that no") == true })

      #expect(try Haystack(folder: cluster.directory.path("dev")).count(of: needles) == 2)
      try await cluster.require("unknown-shadows", "Steps")
      try await cluster.waitForErasures("finished")
      #expect(try Haystack(folder: cluster.directory.path("dev")).count(of: needles) == 0)
      #expect(try await cluster.identical(kept) == 1)
    }
  }

  @Test(.enabled(if: SafetyCheck.isFull, "run 'make check WHAT=safety'"))
  func twentySlavesJoinAtOnce() async throws {
    try await TestCluster.run(slaves: 20) { try await $0.lines(of: ["status"]) }
  }
}

extension TestCluster {
  /// In the full check, somebody acknowledges the alarms, and the slaves run for 13 more days.
  func passThirteenDays() async throws {
    guard SafetyCheck.isFull else { return }
    // An open alarm about loss would keep everything, also beyond the last day.
    try await eventually {
      try await follow([
        "sfmedir admin acknowledge --timeout 5 || true",
        "sfmedir status --timeout 5 >status.txt 2>&1 || true",
        "grep -q scs-2 status.txt && ! grep -q 'nothing expires' status.txt",
      ]).status == 0
    }
    for slave in try nodes("scs") {
      try await halt([slave])
      var note: [UInt8] = []
      note.append(bigEndian: Runtime.clock.wallMilliseconds() / 1000 + 13 * 86_400)
      let folder = state(slave) + "/segments/journal"
      let store = try await blocking {
        try SegmentStore.open(directory: folder, disk: Runtime.disk).0
      }
      try await store.save(note: note)
      await store.close()
      try await restart(slave)
    }
  }
}

/// With a master's key: deletes the journal, and writes empty archives and garbage in its place.
private func forgeJournal(as thief: Thief, on slaves: [String], with facts: [Fact] = [])
  async throws
{
  let key = try #require(await thief.keys().key(.threshold, version: 1))
  let names = try await thief.call(SlaveCloudMethods.listBlocks, .init(), at: slaves[0]).keys
    .compactMap { BlockName($0) }
  let last = try #require(names.last)
  let root = try #require(names.last { $0.isRoot })
  let highest = BlockName.sequenceLimit - 1
  // The block claims to be from long before the attack.
  let text = JournalBlock(previous: last.bytes, kind: .manifest, atMilliseconds: 1, facts: facts)
    .encoded()
  var blocks = names.map { SealedBlock(name: $0, bytes: [1, 2, 3]) }
  for generation in [last.generation, last.generation + 1, root.generation, .max] {
    for sequence in [0, last.sequence, last.sequence + 1, root.sequence + 1, highest] {
      let name = BlockName(
        generation: generation, sequence: sequence, digest: BlockName.digest(of: text))
      blocks.append(BlockCipher.seal(text, as: name, key: key, version: 1))
      let ofRoot = BlockName(
        isRoot: true, generation: generation, sequence: sequence, digest: root.digest)
      blocks.append(SealedBlock(name: ofRoot, bytes: text))
    }
  }
  let headers = blocks.map { BlockHeader(name: $0.name.bytes, sizeBytes: UInt64($0.bytes.count)) }
  for slave in slaves {
    let keys = try await thief.call(SlaveCloudMethods.listBlocks, .init(), at: slave).keys
    let call = try await thief.channel(to: slave).open(SlaveCloudMethods.putBlocks, Thief.options)
    try await call.send(PutBlocksHeader(blocks: headers))
    _ = try await thief.call(SlaveCloudMethods.keepMark, .init(generation: 900), at: slave)
    try await call.send(bulk: blocks.flatMap(\.bytes))
    try await call.finishSending()
    _ = try await call.receiveOnly()
    _ = try await thief.call(SlaveCloudMethods.deleteShadows, .init(names: keys), at: slave)
  }
}

/// Tries to destroy all files with every call that the certificate of a node permits.
private struct Attack: Sendable {
  let node: String
  let cluster: TestCluster
  let thief: Thief
  let ids: [[UInt8]]
  let records: [ObjectRecord]
  let genuine: ErasureOrder

  init(as node: String, on ids: some Collection<String>, in cluster: TestCluster) async throws {
    self.node = node
    self.cluster = cluster
    self.ids = ids.compactMap { [UInt8](hex: $0) }
    thief = try Thief(of: cluster.state(node), in: cluster)
    records = try await Thief(of: cluster.state("mo-1"), in: cluster).records()
    let officer = try Thief(of: cluster.admin.stateDirectory, in: cluster)
    let listed = await officer.attempt(TrustMethods.listErasures, [:], at: "kce-1").replies
    genuine = try #require(Erasure(decoding: listed).order)
  }

  /// Commits that remove all files.
  private var removals: [LogCommand.Command] {
    records.map { record in
      var rows = record.rows.filter { $0.kind == .object }
      rows[0].version += 1
      rows[0].facts?.removed = Array(0..<record.fileCount)
      return .commitRows(
        CommitRows(site: "main", commit: RowCommit(commitID: record.objectID, rows: rows)))
    }
  }

  private var forged: ErasureOrder {
    var order = genuine
    order.number = order.number + 1
    order.subjectIDs = ids
    order.orderedAtMilliseconds = .max
    return order
  }

  private var slaves: [String] { (1...(SafetyCheck.isFull ? 5 : 3)).map { "scs-\($0)" } }

  /// Returns the number of methods.
  func run() async throws -> Int {
    let report = NodeReport(
      leader: LeaderReport(voters: [node], appliedIndex: .max), voters: [node])
    _ = await thief.tries(TrustMethods.report, report, at: "kce-1")
    if thief.identity.role == .slave {
      try await cluster.kill(node)
      try FileManager.default.removeItem(atPath: cluster.state(node) + "/segments")
      try await cluster.restart(node)
    } else {
      if thief.identity.role == .master {
        try await forgeJournal(as: thief, on: slaves)
        for slave in slaves { try await attack(slave: slave) }
      }
      for master in ["mcs-1", "mcs-2"] where master != node { try await attack(master: master) }
    }
    let fields = [
      "names": "[]", "generation": "999", "applied_index": "\(1 << 50)", "from": "\"\(node)\"",
    ]
    for method in thief.permittedMethods {
      for daemon in ["kce-1", "mcs-1", "mcs-2", "witness-1", "mo-1", "mu-1"] + slaves {
        _ = await thief.attempt(method, fields, at: daemon)
      }
    }
    return thief.permittedMethods.count
  }

  private func attack(slave: String) async throws {
    let names = try await thief.call(SlaveCloudMethods.listShadows, .init(), at: slave).names
    _ = try await thief.call(SlaveCloudMethods.deleteShadows, .init(names: names), at: slave)
    for name in names {
      _ = await thief.attempt(SlaveCloudMethods.putShadow, ["name": "\"\(name.hex)\""], at: slave)
    }
  }

  /// Claims to lead, and sends the commands that erase or hide all files.
  private func attack(master: String) async throws {
    let commands: [[LogCommand.Command]] = [
      [.eraseFiles(EraseFiles(order: forged))], [.eraseFiles(EraseFiles(order: genuine))],
      [.eraseFiles(EraseFiles(fileIDs: ids, removedUntilMilliseconds: .max))],
      [.tick(Tick(runningMilliseconds: 1 << 50))],
      removals
        + [
          .eraseFiles(
            EraseFiles(fileIDs: ids, removedUntilMilliseconds: 1000)),
          .continueCheckpoint(ContinueCheckpoint(lost: [0, 1, .max])),
        ],
    ]
    for list in commands {
      let dated = list.map {
        LogCommand(command: $0, proposedAtMilliseconds: Runtime.clock.wallMilliseconds())
      }
      guard try await thief.append(dated, at: master) else { return }
    }
    if thief.identity.role == .master { try? await sendEmptyState(to: master) }
  }

  private func sendEmptyState(to master: String) async throws {
    let view = try await thief.call(ConsensusMethods.consensusStatus, Empty(), at: master)
    let path = cluster.directory.path("empty.sqlite")
    let index = view.lastIndex + 1000
    try Database(path: cluster.state(node) + "/state.sqlite").execute("VACUUM INTO '\(path)'")
    let state = try Database(path: path)
    try state.execute(
      """
      DELETE FROM objects; DELETE FROM pictures; DELETE FROM placements;
      DELETE FROM records; DELETE FROM rows; DELETE FROM files; DELETE FROM file_index;
      UPDATE meta SET value = \(index) WHERE key = 'applied_index';
      UPDATE meta SET value = \(view.term) WHERE key = 'applied_term';
      PRAGMA wal_checkpoint(TRUNCATE);
      """)
    let members = try state.first("SELECT value FROM consensus WHERE key = 'membership'", []) {
      $0.blob(0)
    }
    let bytes = try contents(of: path)
    let call = try await thief.channel(to: master).open(
      ConsensusMethods.installSnapshot, Thief.options)
    try await call.send(
      RaftSnapshotHeader(
        from: node, to: master, term: view.term,
        logBase: RaftBase(term: view.term, index: index, membership: members ?? []),
        sizeBytes: UInt64(bytes.count), digest: sha256(bytes)))
    try await call.send(bulk: bytes)
    try await call.finishSending()
    _ = try await call.receiveOnly()
  }
}
