import Base
import Foundation
import ImageTestSupport
import Messages
import TestScheduling
import TestSupport
import Testing

/// Random sequences of what administrators do to keys and backups, and of what happens to their
/// machines. SFMEDIR_SEEDS=FIRST-LAST chooses the sequences.
@Suite(.calls) struct RandomOperationTests {
  @Test func everyFileOfARestoredBackupOpensAndTheStatusDoesNotLie() async throws {
    let bounds = ProcessInfo.processInfo.environment["SFMEDIR_SEEDS"]?.split(separator: "-")
      .compactMap { UInt64($0) }
    let seeds = Locked(Array((bounds?.first ?? 1)...(bounds?.last ?? 1))[...])
    await withTaskGroup(of: Void.self) { group in
      // A sequence mostly waits for daemons.
      for _ in 0..<4 {
        group.addTask {
          while let seed = seeds.withLock({ $0.popFirst() }) {
            await #expect(throws: Never.self, "seed \(seed)") {
              try await TestCluster.run(slaves: 3) { try await Operations($0, seed: seed).run() }
            }
          }
        }
      }
    }
  }
}

private final class Operations {
  private enum Step: CaseIterable {
    case store, remove, erase, rotate, rewrap, retire, backUp, loseVoters, loseKeyControl, loseBoth
  }

  private let cluster: TestCluster
  private let seed: UInt64
  private let random: SeededEntropy
  private var files: [String: String] = [:]
  /// The files that the masters should have, and those that officers have erased.
  private var (stored, erased) = (Set<String>(), Set<String>())
  private var backups: [(name: String, ids: Set<String>)] = []
  private var history: [String] = []
  /// Most sequences stay with one kind of key, so that they reach its retirement.
  private var kind: String

  init(_ cluster: TestCluster, seed: UInt64) {
    (self.cluster, self.seed, random) = (cluster, seed, SeededEntropy(seed: seed))
    kind = ["image", "index", "threshold"][Int(random.uniform(below: 3))]
  }

  private func choose<Value>(_ values: [Value]) -> Value? {
    values.isEmpty ? nil : values[Int(random.uniform(below: UInt64(values.count)))]
  }

  private var context: Comment { "seed \(seed): \(history.joined(separator: ", "))" }

  func run() async throws {
    defer { print("sequence: \(context.rawValue)") }
    try await cluster.require(["sfmedir admin backup --make-key safe.key"])
    // The usual life of a key, with some steps left out and random ones in between.
    let usual: [Step] = [.store, .rotate, .backUp, .rewrap, .backUp, .retire]
    for step in usual {
      if step == .store || random.uniform(below: 6) > 0 { try await perform(step) }
      if random.uniform(below: 2) == 0 { try await perform(choose(Step.allCases)!) }
    }
    try await perform(choose([.loseVoters, .loseVoters, .loseBoth, .loseKeyControl])!)
  }

  private func perform(_ step: Step) async throws {
    if backups.isEmpty, [.loseVoters, .loseKeyControl, .loseBoth].contains(step) {
      try await perform(.backUp)
    }
    history.append("\(step)")
    switch step {
    case .store:
      let folder = try await cluster.phantoms(2, seed: UInt64(history.count))
      // A series beside the single files.
      for (number, slice) in TestFiles.series(2, number: history.count).enumerated() {
        try Data(slice).write(to: URL(fileURLWithPath: "\(folder)/slice-\(number).dcm"))
      }
      let new = try await cluster.upload(folder)
      for (path, id) in new { files[id] = path }
      stored.formUnion(new.values)
    case .remove, .erase:
      guard let id = choose(stored.sorted { files[$0]! < files[$1]! }) else { return }
      try await attempt(["rm", id] + (step == .erase ? ["--erase", "--wait"] : []))
      if step == .erase { (_, _) = (stored.remove(id), erased.insert(id)) }
    case .rotate:
      if random.uniform(below: 4) == 0 { kind = choose(["image", "index", "threshold"])! }
      try await attempt(["keys", "rotate", kind])
    case .rewrap: try await attempt(["keys", "rewrap", "--wait"])
    case .retire:
      let old = try await cluster.lines(of: ["keys", "list"]).filter {
        $0["kind"]?.text == kind && $0["state"]?.text != "retired"
      }
      try await attempt(["keys", "retire", kind, "\(Int(old.first?["version"]?.number ?? 1))"])
    case .backUp:
      let name = "backup-\(backups.count)"
      try await cluster.require([
        "sfmedir admin backup --out \(name).backup --to safe.key.pub",
        "sfmedir admin restore \(name).backup --key safe.key --out \(name)",
      ])
      backups.append((name, stored))
    case .loseVoters, .loseKeyControl, .loseBoth: try await lose(step)
    }
  }

  /// Runs a command that may be refused.
  private func attempt(_ arguments: [String]) async throws {
    let outcome = try await cluster.run(arguments + ["--timeout", "60"])
    try #require(
      outcome.status != 75 || !outcome.errors.contains("no progress"),
      "\(context): \(outcome.errors)")
    if outcome.status != 0 { history[history.count - 1] += " (refused)" }
  }

  private func lose(_ step: Step) async throws {
    let voters = ["mcs-1", "mcs-2", "witness-1"]
    if step != .loseKeyControl {
      for voter in voters {
        try await cluster.kill(voter)
        try cluster.clear(voter)
      }
    }
    if step != .loseVoters {
      let backup = choose(backups)!.name
      history.append("key store of \(backup)")
      try await cluster.kill("kce-1")
      try cluster.clear("kce-1", except: [])
      try await cluster.require(["cp \(backup)/key-store /var/lib/sfmedir/kce/key-store"])
      try await cluster.restart("kce-1")
    }
    let state = step == .loseKeyControl ? nil : choose(backups)
    if let state { try await recover(from: state) }
    try await verify(recovered: state?.name)
  }

  private func recover(from backup: (name: String, ids: Set<String>)) async throws {
    history.append("state of \(backup.name)")
    stored = backup.ids.subtracting(erased)
    let command =
      "sfmedir-mcs --config /etc/sfmedir/mcs.toml --recover --yes"
      + " --from \(backup.name)/state.sqlite"
    var outcome = try await cluster.follow([command])
    var isForced = false
    if outcome.text.contains("keys are missing") {
      history.append("recovery refused")
      isForced = random.uniform(below: 2) == 0
      if !isForced { try await restoreKeys(of: backup.name) }
      outcome = try await cluster.follow([command + (isForced ? " --without-keys" : "")])
    }
    if outcome.text.contains("older copy") {
      try await restoreKeys(of: backup.name)
      outcome = try await cluster.follow([command])
    }
    if outcome.text.contains("older copy") {
      try await giveUpThresholdKeys(backup.name)
      outcome = try await cluster.follow([command])
    }
    try #require(outcome.status == 0, "\(context): \(outcome.text)")
    try await cluster.require(
      try Runbook("quorum-lost").commands("The other voters"), master: "mcs-2")
    for voter in ["witness-1", "mcs-2", "mcs-1"] {
      let folder = cluster.directory.path("dev")
      let start = try await cluster.run(["dev", "restart", "--dir", folder, voter])
      guard start.status != 0 else { continue }
      // An owner or user has shown only after the recovery that the key store lacks keys.
      try #require(start.errors.contains("older copy"), "\(context): \(start.errors)")
      try await giveUpThresholdKeys(backup.name)
      try await cluster.kill(voter)
      try await cluster.restart(voter)
    }
    guard isForced else { return }
    history.append("forced")
    try await cluster.eventually {
      let status = try await cluster.follow(["sfmedir status"])
      // The files under the missing key may have been erased meanwhile.
      if status.status == 0 { try await expectAllOpen() }
      guard status.text.contains("keys are missing") else { return status.status == 0 }
      let backup = try await cluster.follow(["sfmedir admin backup --folder more --to safe.key.pub"]
      )
      #expect(backup.status != 0 || !erased.isEmpty, context)
      return true
    }
    try await restoreKeys(of: backup.name)
  }

  /// Only the lost masters had the newer threshold keys. The other nodes return theirs.
  private func giveUpThresholdKeys(_ backup: String) async throws {
    try await cluster.eventually {
      try KeyInventory(decoding: contents(of: cluster.state("kce-1") + "/missing-keys")).keys
        .allSatisfy { $0.kind == .threshold }
    }
    history.append("keys given up")
    try await cluster.require(["sfmedir-kce give-up --config /etc/sfmedir/kce.toml --yes"])
    try await restoreKeys(of: backup)
  }

  private func restoreKeys(of backup: String) async throws {
    history.append("keys restored")
    try await cluster.kill("kce-1")
    try await cluster.require(
      try Runbook("keys-missing").commands("Take the keys back").dropFirst().map {
        $0.replacing("restored", with: backup)
      })
    try await cluster.restart("kce-1")
  }

  /// The first status that exits with 0 must be true. If masters and key store are both older than
  /// an erasure, its file is lost, and officers repeat the erasure.
  private func verify(recovered: String?) async throws {
    let deadline = ContinuousClock.now + .seconds(120)
    while case let status = try await cluster.follow(["sfmedir status"]), status.status != 0 {
      try #require(.now < deadline, "\(context): \(status.text)")
      if let recovered, status.text.contains("older copy and lacks threshold") {
        try await giveUpThresholdKeys(recovered)
      }
      guard status.text.contains("cannot be restored now"), !erased.isEmpty else { continue }
      history.append("erasures repeated")
      try await cluster.run(["rm", "--erase", "--wait"] + erased)
    }
    try await expectAllOpen()
  }

  private func expectAllOpen() async throws {
    let removed = try await cluster.admin.ids("ls", "--removed").filter(stored.contains)
    if !removed.isEmpty { try await cluster.lines(of: ["rm", "--undo"] + removed) }
    for id in stored { #expect(try await cluster.get(id, like: files[id]!).isIdentical, context) }
    #expect(try await Set(cluster.admin.ids("ls", "--files")) == stored, context)
  }
}
