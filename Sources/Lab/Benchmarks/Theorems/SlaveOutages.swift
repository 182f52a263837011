import Base
import ClusterClient
import DevCluster
import Messages
import RPC
import Shadows
import SiteClient
import Terminal

/// Kills sets of slaves of a real cluster, and reads all images after each set.
///
/// A set is a bit mask of the slaves that are down.
struct SlaveOutages {
  static let imageCount = 4
  static let randomOrderCount = 3
  private static let timeoutSeconds: UInt64 = 60

  private let cluster: DevCluster
  private let master: Remote

  /// Returns the sets of failed slaves to test, in their order. With up to five slaves, these are
  /// all sets. More slaves fail one by one, in a few random orders.
  static func sets(slaveCount: Int, using random: inout SplitMix64) -> [Int] {
    guard slaveCount <= 5 else {
      return (0..<randomOrderCount).flatMap { _ in
        (0..<slaveCount).shuffled(using: &random).reduce(into: [0]) { sets, slave in
          sets.append(sets[sets.count - 1] | 1 << slave)
        }
      }
    }
    // Prefer a superset of the previous set, because a restart takes longer than a kill.
    var sets = [0]
    var left = Array(1..<1 << slaveCount)
    while let last = sets.last, !left.isEmpty {
      sets.append(left.remove(at: left.firstIndex { $0 & last == last } ?? 0))
    }
    return sets
  }

  /// Returns the failed reads for each number of slaves that are down, from 0 to s.
  static func failedReads(
    _ sharing: Sharing, seed: UInt64, _ options: BenchClusterOptions, _ output: Output
  ) async throws -> [Frequency] {
    var fixed = DevSharing()
    var repair = DevRepair()
    fixed.threshold = sharing.threshold
    fixed.shadows = sharing.shadowCount
    repair.isOff = true
    repair.spareSlaves = 0
    let settings = DevSettings(slaves: fixed.shadows, masters: 1, sharing: fixed, repair: repair)
    return try await options.run(settings, output) { cluster in
      let connection = try await cluster.connect()
      let user = try connection.site(.imageUser)
      let outages = try SlaveOutages(cluster: cluster, master: connection.remote(.master))
      let items = try RepairBench.pictures(
        imageCount, seed: seed, in: cluster.folder.path + "/pictures")
      let ids = try await RepairBench.upload(items, over: connection, output)
      var random = SplitMix64(seed: seed)
      var failed = [Frequency](repeating: Frequency(), count: sharing.shadowCount + 1)
      output.remark("killing slaves and reading")
      for set in sets(slaveCount: sharing.shadowCount, using: &random) {
        try await outages.bringDown(only: set)
        // Read in parallel, because the user's daemon retries before it reports a failure.
        try await withThrowingTaskGroup(of: Bool.self) { group in
          for (id, item) in zip(ids, items) {
            group.addTask { try await isReadable(id, as: item, over: user) }
          }
          for try await wasRead in group { failed[set.nonzeroBitCount].record(!wasRead) }
        }
      }
      return failed
    }
  }

  /// Reads a file through the user's daemon, and returns false if too few shadows are left. Throws
  /// if the bytes are wrong, or if the read fails for another reason.
  private static func isReadable(
    _ id: FileID, as item: UploadItem, over user: Site
  ) async throws -> Bool {
    let original = try Runtime.disk.read(item.path, maximumBytes: 1 << 30)
    do {
      if try await RepairBench.original(of: id, over: user) == original { return true }
    } catch {
      if (error as? RPCError)?.reason == .notEnoughShadows { return false }
      throw CommandFailure(error, during: "reading image \(id)")
    }
    throw CommandFailure(.internalError, "image \(id) differs from its original")
  }

  /// Starts and kills slaves until exactly those in the bit mask are down. It kills last, so that
  /// the reads begin before the master knows of the failures.
  private func bringDown(only set: Int) async throws {
    let slaves = cluster.plan.nodes(.slave)
    let down = slaves.indices.filter { set >> $0 & 1 == 1 }.map { slaves[$0] }
    let returning = slaves.filter { !down.contains($0) && cluster.processes.running($0) == nil }
    // Otherwise the master's status could still describe the killed processes.
    try await wait(for: returning, reachable: false)
    for slave in returning { _ = try cluster.processes.start(slave) }
    try await wait(for: returning, reachable: true)
    for slave in down { _ = try cluster.processes.kill(slave) }
  }

  private func wait(for slaves: [DevNode], reachable: Bool) async throws {
    let deadline = SystemClock().monotonicNanoseconds() + Self.timeoutSeconds * 1_000_000_000
    for slave in slaves {
      while try await master.clusterStatus().slaves.contains(where: {
        $0.node == slave.name && $0.reachable != reachable
      }) {
        guard SystemClock().monotonicNanoseconds() < deadline else {
          throw DevReadiness.failure(
            "the master has not noticed the \(reachable ? "start" : "end") of \(slave.name) "
              + "after \(Self.timeoutSeconds) s", slave, cluster.processes)
        }
        try await Task.sleep(for: .milliseconds(50))
      }
    }
  }
}
