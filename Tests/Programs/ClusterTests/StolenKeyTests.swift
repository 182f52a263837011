import Base
import Consensus
import Enrollment
import Foundation
import ImageTestSupport
import Messages
import RPC
import Raft
import SQLite
import TestScheduling
import TestSupport
import Testing

/// `make check WHAT=safety` runs these tests in their full size.
enum SafetyCheck {
  static let isFull = ProcessInfo.processInfo.environment["SFMEDIR_SAFETY"] != nil
}

/// The promise of docs/security.md: no key of one machine in the clouds destroys a file.
@Suite(.calls, .serialized) struct StolenKeyTests {
  enum Victim: CaseIterable { case witness, follower, leader, slave }

  @Test(arguments: SafetyCheck.isFull ? Victim.allCases : [.leader])
  func aStolenKeyRaisesAnAlarmAndTheRunbookRestoresEveryImage(of victim: Victim) async throws {
    try await TestCluster.run(slaves: SafetyCheck.isFull ? 5 : 3) { cluster in
      // The thief knows a genuine order, for a file that is stored again.
      let folder = try await cluster.phantoms(SafetyCheck.isFull ? 80 : 21)
      for (number, slice) in TestFiles.series(SafetyCheck.isFull ? 20 : 2).enumerated() {
        try Data(slice).write(to: URL(fileURLWithPath: "\(folder)/slice-\(number).dcm"))
      }
      let first = try await cluster.admin.ids("upload", cluster.files(in: folder)[0])
      try await cluster.lines(of: ["rm", "--erase", "--wait"] + first)
      let ids = try await cluster.upload(folder)
      try await cluster.require(try Runbook("backup").commands("Steps"))
      let leader = try await cluster.leader()
      let follower = leader == "mcs-1" ? "mcs-2" : "mcs-1"
      let node = [.witness: "witness-1", .follower: follower, .leader: leader][victim] ?? "scs-1"
      let attack = try await Attack(as: node, on: ids.values, in: cluster)
      #expect(try await cluster.alarms().isEmpty)

      let began = ContinuousClock.now
      async let calls = attack.run()
      var alarms: [String] = []
      try await cluster.eventually {
        alarms = try await cluster.alarms()
        return !alarms.isEmpty
      }
      let elapsed = ContinuousClock.now - began
      let methods = try await calls

      if victim == .slave {
        try await cluster.require(try Runbook("voter-stolen").commands("A slave"))
      } else {
        try await restore(without: node, on: node == leader ? follower : leader, cluster)
      }
      let identical = try await cluster.identical(ids)
      print(
        "figure: \(victim) with \(methods) methods: alarm after \(elapsed) \(alarms);"
          + " \(identical) of \(ids.count) files are identical after the runbook")
      #expect(elapsed < .seconds(60) && identical == ids.count)
    }
  }

  private func restore(without stolen: String, on master: String, _ cluster: TestCluster)
    async throws
  {
    let runbook = try Runbook("voter-stolen")
    try await cluster.require(
      try runbook.commands("Revoke the key").map { $0.replacing("mcs-1", with: stolen) })
    let voters = ["mcs-1", "mcs-2", "witness-1"]
    // The attack may have halted some.
    for voter in voters {
      try await cluster.run(["dev", "kill", "--dir", cluster.directory.path("dev"), voter])
    }
    try await cluster.require(try runbook.commands("Choose a backup"))
    try await cluster.require(try runbook.commands("Restore the masters"), master: master)
    for voter in voters where voter != master {
      try cluster.clear(voter, except: voter == stolen ? [] : ["identity"])
    }
    try await cluster.admin.lines(
      "member", "add", stolen, "--role", stolen == "witness-1" ? "witness" : "mcs", "--out",
      cluster.directory.path("dev/join/\(stolen).join"))
    try await cluster.require(
      try Runbook("quorum-lost").commands("The other voters"),
      master: master == "mcs-1" ? "mcs-2" : "mcs-1")
    try await cluster.up()
    let status = try await cluster.lines(of: ["status", "--wait", "60"])
    #expect(status.allSatisfy { $0["bad_shadows"]?.number ?? 0 == 0 })
  }

  @Test func erasedShadowsThatReturnAreNamedAndOfficersHaveThemDestroyed() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let (admin, segments) = (cluster.admin, cluster.state("scs-1") + "/segments")
      let erased = try await cluster.upload(cluster.phantoms(2)).values
      let needles = try await Thief(of: cluster.state("mcs-1"), in: cluster).shadows().map {
        Array($0.suffix(32))
      }
      let kept = try await cluster.upload(cluster.phantoms(2, seed: 2))
      try Runtime.disk.createDirectories(cluster.directory.path("copy"))
      // The running slave may rename a new file at any time.
      for name in try Runtime.disk.names(in: segments) where !name.hasSuffix(".new") {
        try FileManager.default.copyItem(
          atPath: "\(segments)/\(name)", toPath: cluster.directory.path("copy/\(name)"))
      }
      try await cluster.require([
        "sfmedir admin backup --make-key safe.key",
        "sfmedir admin backup --out today.backup --to safe.key.pub",
      ])
      try await cluster.lines(of: ["rm", "--erase", "--wait"] + erased)
      let trial = try await cluster.require(try Runbook("voter-stolen").commands("Choose a backup"))
      #expect(trial.contains("2 of 2 tested files open; the backup has 4"), "\(trial)")
      try await cluster.kill("scs-1")
      try FileManager.default.removeItem(atPath: segments)
      try FileManager.default.moveItem(atPath: cluster.directory.path("copy"), toPath: segments)
      try await cluster.restart("scs-1")
      try await cluster.eventually {
        try await cluster.follow(["sfmedir status"]).text.contains("no object has: 2 on scs-1")
      }
      let next = try await admin.lines("rm", "--erase", "--wait", try #require(kept.first).value)
      #expect(next.last?["receipt"]?.text?.contains("2 shadows that no object has") == true)

      #expect(try Haystack(folder: cluster.directory.path("dev")).count(of: needles) == 2)
      let receipt = try await cluster.require(try Runbook("unknown-shadows").commands("Steps"))
      #expect(!receipt.contains("2 shadows that no object has"), "\(receipt)")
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
  /// The alarms that `sfmedir status` shows.
  fileprivate func alarms() async throws -> [String] {
    try await run(["status", "--timeout", "3"]).lines.filter { $0["type"]?.text == "alarm" }.map {
      "\($0["node"]?.text ?? ""): \($0["action"]?.text ?? "")"
    }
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
    (self.node, self.cluster, self.ids) = (node, cluster, ids.compactMap { [UInt8](hex: $0) })
    thief = try Thief(of: cluster.state(node), in: cluster)
    records = try await Thief(of: cluster.state("mo-1"), in: cluster).records()
    let officer = try Thief(of: cluster.admin.stateDirectory, in: cluster)
    let listed = await officer.attempt(TrustMethods.listErasures, [:], at: "kce-1").replies
    genuine = try #require(Erasure(decoding: listed).order)
  }

  private var objectIDs: [[UInt8]] { records.map(\.objectID) }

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
    (order.number, order.fileIDs, order.orderedAtMilliseconds) = (order.number + 1, ids, .max)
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
      if thief.identity.role == .master { for slave in slaves { try await attack(slave: slave) } }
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
    for order in [forged, genuine, nil] {
      let request = DeleteShadowsRequest(
        names: names, order: order, site: "main", ids: ids + objectIDs)
      _ = await thief.tries(SlaveCloudMethods.deleteShadows, request, at: slave)
    }
    for name in names {
      _ = await thief.attempt(SlaveCloudMethods.putShadow, ["name": "\"\(name.hex)\""], at: slave)
    }
  }

  /// Claims to lead, and sends the commands that erase or hide all files.
  private func attack(master: String) async throws {
    let commands: [[LogCommand.Command]] = [
      [.eraseFiles(EraseFiles(fileIDs: ids, order: forged))],
      [.eraseFiles(EraseFiles(fileIDs: ids, removedUntilMilliseconds: .max, objectIDs: objectIDs))],
      removals
        + [
          .eraseFiles(
            EraseFiles(fileIDs: ids, removedUntilMilliseconds: 1000, objectIDs: objectIDs))
        ],
    ]
    for list in commands {
      guard let view = try? await thief.call(ConsensusMethods.consensusStatus, Empty(), at: master)
      else { return }
      let entries = list.map {
        Entry(term: view.term + 1, payload: .command(LogCommand(command: $0).encoded()))
      }
      let append = RaftAppend(
        previousTerm: view.term, previousIndex: view.lastIndex, entries: EntryCodec.encode(entries),
        commit: view.lastIndex + UInt64(entries.count))
      let call = try await thief.channel(to: master).open(ConsensusMethods.exchange, Thief.options)
      try await call.sendLast(
        RaftMessages(
          from: node, to: master,
          messages: [RaftMessage(term: view.term + 1, body: .append(append))]))
      _ = try? await call.receiveOnly()
    }
    if thief.identity.role == .master { try? await sendEmptyState(to: master) }
  }

  private func sendEmptyState(to master: String) async throws {
    let view = try await thief.call(ConsensusMethods.consensusStatus, Empty(), at: master)
    let (path, index) = (cluster.directory.path("empty.sqlite"), view.lastIndex + 1000)
    try Database(path: cluster.state(node) + "/state.sqlite").execute("VACUUM INTO '\(path)'")
    let state = try Database(path: path)
    try state.execute(
      """
      DELETE FROM objects; DELETE FROM pictures; DELETE FROM placements;
      DELETE FROM records; DELETE FROM rows; DELETE FROM files;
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
