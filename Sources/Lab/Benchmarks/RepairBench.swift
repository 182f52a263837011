import Base
import ClusterClient
import DevCluster
import Histogram
import Imaging
import Messages
import RPC
import SearchBench
import SiteClient
import SiteMessages
import Terminal

/// The results of `sfmedir-lab bench repair`.
struct RepairFigures: Sendable {
  struct Queries: Sendable {
    /// The durations of the successful queries, in microseconds.
    var times = Histogram<UInt64>(highestTrackableValue: 3_600_000_000)
    var failed = 0

    func milliseconds(_ percentile: Double) -> Double {
      Double(times.valueAtPercentile(percentile)) / 1000
    }
  }

  var files = 0
  var slaves = 0
  var sharing = ""
  var quiet = Queries()
  var repair = Queries()
  var detectionSeconds = 0.0
  var repairSeconds = 0.0
  var totals = RepairStatus()
  /// The number of files whose count of good shadows after the repair differs from that before the
  /// failures.
  var notWhole = 0
  var lost = 0

  var isWhole: Bool { notWhole == 0 && lost == 0 && quiet.failed == 0 && repair.failed == 0 }
  private var ratio: Double { repair.milliseconds(99) / quiet.milliseconds(99) }
  private var megabytesPerSecond: Double {
    Double(totals.doneBytes) / 1e6 / max(0.001, repairSeconds - detectionSeconds)
  }

  var report: BenchReport {
    var report = BenchReport()
    report.add("images", files)
    report.add("slaves", slaves)
    report.add("sharing", .string(sharing))
    report.add("repair_seconds", repairSeconds, "until everything was repaired", "s")
    report.add("detection_seconds", detectionSeconds, "of that, until slaves were given up", "s")
    report.add("repaired_shadows", totals.doneShadows, "repaired shadows")
    report.add("rebuilt_shadows", totals.rebuiltShadows, "  rebuilt from others")
    report.add("copied_shadows", totals.copiedShadows, "  copied")
    report.add("repaired_bytes", totals.doneBytes)
    report.add("repair_mbps", megabytesPerSecond, "rate", "MB/s")
    for (percent, name) in [(50.0, "median"), (99, "99 %")] {
      for (key, queries, time) in [
        ("quiet", quiet, "before the failures"), ("repair", repair, "during repair"),
      ] {
        report.add(
          "query_ms_p\(Int(percent))_\(key)", queries.milliseconds(percent),
          "query, \(name), \(time)", "ms")
      }
    }
    report.add("p99_ratio", ratio, "ratio of the last two", digits: 2)
    report.add("queries_quiet", quiet.times.totalCount)
    report.add("queries_repair", repair.times.totalCount)
    report.add("queries_failed", quiet.failed + repair.failed, "failed queries")
    report.add("images_not_whole", notWhole, "incomplete files")
    report.add("images_lost", lost, "lost files")
    return report
  }

  var summary: String {
    "\(Units.count(files, "file")), \(Units.count(slaves, "slave")), shadows \(sharing), "
      + "\(quiet.times.totalCount) and \(repair.times.totalCount) queries"
  }
}

/// Stores files, queries continuously, and breaks four slaves in different ways.
struct RepairBench: Sendable {
  let cluster: DevCluster
  let items: [UploadItem]
  let quietQueries: Int
  let output: Output

  static let repairAfterSeconds = 5
  private static let concurrency = 4
  private static let resultCount = 5
  /// The time that the repair may take before the benchmark fails.
  private static let timeoutSeconds = 3600.0
  private let clock = SystemClock()

  /// Writes `count` synthetic pictures into a folder, and returns them as items for an upload.
  static func pictures(_ count: Int, seed: UInt64, in folder: String) throws -> [UploadItem] {
    try Runtime.disk.createDirectories(folder, mode: 0o755)
    return try (0..<count).map { index in
      let (name, file) = Phantom.file(seed: seed, index: index, side: Phantom.defaultSide)
      let path = "\(folder)/\(name)"
      try Runtime.disk.write(file, to: path)
      return UploadItem(path: path, sizeBytes: UInt64(file.count))
    }
  }

  func run() async throws -> RepairFigures {
    let connection = try await cluster.connect()
    let master = try connection.remote(.master)
    var figures = RepairFigures()
    figures.slaves = cluster.plan.nodes(.slave).count
    figures.sharing = "random per object, s - r at least 3, s at most \(figures.slaves - 4)"
    let ids = try await Self.upload(items, over: connection, output)
    figures.files = ids.count
    let before = try await shadowCounts(ids, master, verify: false)
    output.remark("querying before the failures")
    let user = try connection.site(.imageUser)
    for number in 0..<quietQueries {
      await query(items[number % items.count], over: user, &figures.quiet)
    }

    output.remark("breaking four slaves")
    let start = clock.monotonicNanoseconds()
    func seconds() -> Double { Double(clock.monotonicNanoseconds() - start) / 1e9 }
    let (detection, end) = try await withThrowingTaskGroup(
      of: RepairFigures.Queries.self, returning: (Double, Double).self
    ) { group in
      group.addTask { [items] in
        var queries = RepairFigures.Queries()
        var number = 0
        while !Task.isCancelled {
          await query(items[number % items.count], over: user, &queries)
          number += 1
        }
        return queries
      }
      try await breakSlaves(connection, master)
      var detection = 0.0
      while true {
        let status = try await master.clusterStatus()
        if detection == 0,
          status.slaves.prefix(2).allSatisfy({ $0.givenUp })
        {
          detection = seconds()
        }
        if detection > 0, try await isDone(status, connection) { break }
        guard seconds() < Self.timeoutSeconds else {
          throw CommandFailure(
            .temporary,
            "not repaired after \(Int(Self.timeoutSeconds)) s: "
              + (status.repair ?? RepairStatus()).text)
        }
        output.remark("repair: " + (status.repair ?? RepairStatus()).text)
        try await Task.sleep(for: .seconds(1))
      }
      let end = seconds()
      group.cancelAll()
      for try await queries in group { figures.repair = queries }
      return (detection, end)
    }
    figures.detectionSeconds = detection
    figures.repairSeconds = end
    figures.totals = try await master.clusterStatus().repair ?? RepairStatus()
    // Use the totals: the `done` counters restart whenever the set of pending repairs changes.
    figures.totals.doneShadows = figures.totals.rebuiltShadows + figures.totals.copiedShadows
    figures.totals.doneBytes = figures.totals.madeBytes
    figures.lost = Int(figures.totals.lostFiles)

    output.remark("reading all shadows and originals")
    let after = try await shadowCounts(ids, master, verify: true)
    figures.notWhole = ids.filter { after[$0] != before[$0] }.count
    for id in ids where (try? await Self.original(of: id, over: user)) == nil { figures.lost += 1 }
    return figures
  }

  /// Uploads the items, and returns the ids of the newly stored files.
  static func upload(
    _ items: [UploadItem], over connection: ClusterConnection, _ output: Output
  ) async throws -> [FileID] {
    output.remark("uploading \(Units.count(items.count, "file"))")
    let uploader = Uploader(
      target: ImageOwnerTarget(try connection.site(.imageOwner)),
      concurrency: Self.concurrency)
    var ids: [FileID] = []
    for outcome in await uploader.run(items) {
      switch outcome.result {
      case .stored(let reply):
        guard let id = FileID(reply.fileID) else {
          throw CommandFailure(.internalError, "a stored file has no valid id")
        }
        ids.append(id)
      case .alreadyStored, .duplicate, .noPicture: break
      case .failed(let failure): throw failure
      case .notTried: throw CancellationError()
      }
    }
    return ids
  }

  /// Kills the first two slaves, damages the third, and drains the fourth.
  private func breakSlaves(_ connection: ClusterConnection, _ master: Remote) async throws {
    let slaves = cluster.plan.nodes(.slave)
    for slave in slaves[0...1] {
      _ = try cluster.processes.kill(slave)
      try Runtime.disk.removeTree(cluster.folder.state(slave.name))
    }
    try Self.damage(cluster.folder.state(slaves[2].name) + "/segments")
    let decision = SetSlaveConditionRequest(slave: slaves[3].name, condition: .draining)
    _ = try await master.call(
      MasterCloudMethods.changeSlave,
      ChangeSlaveRequest(change: .setCondition(decision)))
    _ = try await connection.channel(to: slaves[2].address, role: .slave).unary(
      SlaveCloudMethods.startScrub, StartScrubRequest(), CallOptions(timeout: .seconds(30)))
  }

  /// Flips a bit every 2 KiB in all segments while the daemon has them open.
  private static func damage(_ folder: String) throws {
    for name in try Runtime.disk.names(in: folder) where name.hasSuffix(".segment") {
      let file = try SystemDisk().open("\(folder)/\(name)", mode: .readWrite)
      for offset in stride(from: 3000, to: Int(try file.sizeBytes()) - 64, by: 2048) {
        var byte: UInt8 = 0
        _ = try withUnsafeMutableBytes(of: &byte) { try file.read(into: $0, at: UInt64(offset)) }
        byte ^= 0x10
        try withUnsafeBytes(of: byte) { try file.write($0, at: UInt64(offset)) }
      }
    }
  }

  /// Whether the given-up and drained slaves have no more shadows, and the damaged one has finished
  /// its scrub and is repaired.
  private func isDone(
    _ status: ClusterStatusReply, _ connection: ClusterConnection
  ) async throws -> Bool {
    guard let repair = status.repair, repair.pendingShadows == 0, repair.waitingShadows == 0,
      status.slaves[3].placedShadows == 0,
      status.slaves.allSatisfy({ $0.badShadows == 0 }),
      status.slaves[2].scrubbedBytes == 0, repair.rebuiltShadows > 0
    else { return false }
    // The counters can be briefly zero: confirm with the list of endangered objects.
    return try await connection.master().unary(
      MasterCloudMethods.listEndangered, ListEndangeredRequest(),
      CallOptions(timeout: .seconds(60))
    ).objects.isEmpty
  }

  /// The number of good shadows of each file.
  private func shadowCounts(
    _ ids: [FileID], _ master: Remote, verify: Bool
  ) async throws -> [FileID: UInt32] {
    var counts: [FileID: UInt32] = [:]
    for id in ids {
      let request = ExplainObjectRequest(id: id.bytes, verify: verify)
      let reply = try await master.call(
        MasterCloudMethods.explainObject, request, during: "explaining a file",
        seconds: 120)
      counts[id] = UInt32(reply.shadows.count { $0.state == .good })
    }
    return counts
  }

  /// Fetches the bytes of a stored file through the user's daemon.
  static func original(of id: FileID, over user: Site) async throws -> [UInt8] {
    let (call, header) = try await user.file(GetFileRequest(fileID: id.bytes))
    var bytes: [UInt8] = []
    while bytes.count < header.fileBytes {
      bytes += try await call.piece(of: header.fileBytes - UInt64(bytes.count))
    }
    try await call.finish()
    return bytes
  }

  private func query(
    _ item: UploadItem, over user: Site, _ queries: inout RepairFigures.Queries
  ) async {
    do {
      let query = try await TimedQuery(item, over: user, count: Self.resultCount)
      queries.times.record(query.nanoseconds / 1000)
    } catch {
      // A query that was cancelled at the end of the measurement has not failed.
      if Task.isCancelled { return }
      queries.failed += 1
      output.remark("a query failed: \(error)")
    }
  }
}
