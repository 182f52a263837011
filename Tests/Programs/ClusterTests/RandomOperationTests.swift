import Base
import Foundation
import ImageTestSupport
import TestScheduling
import TestSupport
import Testing

/// Random sequences of what administrators do to keys and files, and of what happens to their
/// machines. SFMEDIR_SEEDS=FIRST-LAST chooses the sequences.
@Suite(.calls) struct RandomOperationTests {
  @Test func everyFileOpensAfterARestoreAndTheStatusDoesNotLie() async throws {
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
    case store, remove, erase, rotate, rewrap, retire, loseVoters, loseKeyControl, loseBoth
  }

  private let cluster: TestCluster
  private let seed: UInt64
  private let random: SeededEntropy
  private var files: [String: String] = [:]
  /// The files that the masters should have, removed ones included.
  private var stored: Set<String> = []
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

    // The usual life of a key, with some steps left out and random ones in between.
    let usual: [Step] = [.store, .rotate, .store, .rewrap, .retire]
    for step in usual {
      if step == .store || random.uniform(below: 6) > 0 { try await perform(step) }
      if random.uniform(below: 2) == 0 { try await perform(choose(Step.allCases)!) }
    }
    try await perform(choose([.loseVoters, .loseVoters, .loseBoth, .loseKeyControl])!)
  }

  private func perform(_ step: Step) async throws {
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
      try await attempt(["rm", id] + (step == .erase ? ["--erase"] : []))
      guard step == .erase else { return }
      stored.remove(id)
      try await cluster.eventually {
        try await !(cluster.admin.ids("ls", "--files") + cluster.admin.ids("ls", "--removed"))
          .contains(id)
      }
    case .rotate:
      if random.uniform(below: 4) == 0 { kind = choose(["image", "index", "threshold"])! }
      try await attempt(["keys", "rotate", kind])
    case .rewrap: try await attempt(["keys", "rewrap", "--wait"])
    case .retire:
      let old = try await cluster.lines(of: ["keys", "list"]).filter {
        $0["kind"]?.text == kind && $0["state"]?.text != "retired"
      }
      try await attempt(["keys", "retire", kind, "\(Int(old.first?["version"]?.number ?? 1))"])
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
    let losesKeys = step != .loseVoters
    let losesVoters = step != .loseKeyControl
    try await cluster.lose((losesVoters ? TestCluster.voters : []) + (losesKeys ? ["kce-1"] : []))
    try await cluster.restore(keyStore: losesKeys, masters: losesVoters)
    // The first status that exits with 0 must be true.
    try await cluster.acknowledgeUntilHealthy()
    try await expectAllOpen()
  }

  private func expectAllOpen() async throws {
    let removed = try await cluster.admin.ids("ls", "--removed").filter(stored.contains)
    if !removed.isEmpty { try await cluster.lines(of: ["rm", "--undo"] + removed) }
    for id in stored { #expect(try await cluster.get(id, like: files[id]!).isIdentical, context) }
    #expect(try await Set(cluster.admin.ids("ls", "--files")) == stored, context)
  }
}
