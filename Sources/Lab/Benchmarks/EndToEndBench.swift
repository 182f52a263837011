import Base
import ClusterClient
import DevCluster
import Histogram
import Messages
import RPC
import SearchBench
import SiteClient
import Terminal

/// The results of `sfmedir-lab bench e2e`.
struct EndToEndFigures: Sendable {
  var images = 0
  /// The number of files in the folder that are not images, and were not stored.
  var notImages = 0
  var bytes: UInt64 = 0
  var uploadSeconds = 0.0
  /// The processor time of all daemons during the uploads.
  var processorSeconds = 0.0
  /// The durations of the queries, in microseconds.
  var queryTimes = Histogram<UInt64>(highestTrackableValue: 3_600_000_000)
  var firstResultTimes = Histogram<UInt64>(highestTrackableValue: 3_600_000_000)
  var results = 0
  var storedBytes: UInt64 = 0
  var diskBytes: UInt64 = 0
  var slaves = 0
  var sharing = ""

  var queries: Int { Int(queryTimes.totalCount) }

  private func milliseconds(_ times: Histogram<UInt64>, _ percentile: Double) -> Double {
    Double(times.valueAtPercentile(percentile)) / 1000
  }

  var line: JSONObject { report.line }

  var report: BenchReport {
    var report = BenchReport()
    report.add("upload_images_per_second", Double(images) / uploadSeconds, "uploads", "files/s")
    report.add(
      "cpu_ms_per_image", 1000 * processorSeconds / Double(images), "processor time per upload",
      "ms")
    report.add("query_ms_p50", milliseconds(queryTimes, 50), "query, median", "ms")
    report.add("query_ms_p99", milliseconds(queryTimes, 99), "query, 99 %", "ms")
    report.add(
      "first_result_ms_p50", milliseconds(firstResultTimes, 50), "first result, median", "ms")
    report.add(
      "stored_bytes_per_byte", Double(storedBytes) / Double(bytes), "stored", digits: 3,
      "bytes per byte")
    report.add("disk_bytes_per_byte", Double(diskBytes) / Double(bytes))
    report.add("images", images)
    report.add("not_images", notImages)
    report.add("bytes", bytes)
    report.add("queries", queries)
    report.add("results_per_query", Double(results) / Double(max(1, queries)))
    report.add("slaves", slaves)
    report.add("sharing", .string(sharing))
    return report
  }

  var summary: String {
    "\(Units.count(images, "file")), \(Units.bytes(bytes)), "
      + "\(Units.count(queries, "query", "queries")), \(Units.count(slaves, "slave")), "
      + "shadows \(sharing)"
  }
}

/// Stores a set of images in a cluster, and queries with each of them.
struct EndToEndBench: Sendable {
  let cluster: DevCluster
  let items: [UploadItem]
  let output: Output

  private static let concurrency = 4
  private static let maximumQueries = 200
  private static let resultCount = 5

  func run() async throws -> EndToEndFigures {
    let connection = try await cluster.connect()
    var figures = EndToEndFigures()
    figures.slaves = cluster.plan.nodes(.slave).count
    figures.sharing = cluster.plan.sharing.description
    let stored = try await upload(over: connection, &figures)
    output.remark("querying with \(min(stored.count, Self.maximumQueries)) of them")
    for item in stored.prefix(Self.maximumQueries) {
      try await query(item, over: try connection.site(.imageUser), &figures)
    }
    for slave in cluster.plan.nodes(.slave) {
      let status = try await connection.channel(to: slave.address, role: .slave).unary(
        SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(30)))
      figures.storedBytes += status.storedBytes
      figures.diskBytes += status.diskBytes
    }
    return figures
  }

  private func upload(
    over connection: ClusterConnection, _ figures: inout EndToEndFigures
  ) async throws -> [UploadItem] {
    output.remark("uploading \(Units.count(items.count, "file"))")
    let uploader = Uploader(
      target: ImageOwnerTarget(try connection.site(.imageOwner)),
      concurrency: Self.concurrency, retryWindow: .zero)
    let before = processorSeconds()
    let start = SystemClock().monotonicNanoseconds()
    let outcomes = await uploader.run(items)
    figures.uploadSeconds = Double(SystemClock().monotonicNanoseconds() - start) / 1e9
    figures.processorSeconds = processorSeconds() - before
    var stored: [UploadItem] = []
    for outcome in outcomes {
      switch outcome.result {
      case .stored:
        stored.append(outcome.item)
        figures.bytes += outcome.item.sizeBytes
      // A folder of images may contain other files, such as a manifest.
      case .noPicture: figures.notImages += 1
      case .failed(let failure):
        guard failure.isUndecodablePicture else { throw failure }
        figures.notImages += 1
      case .notTried: throw CancellationError()
      // The same image is stored and counted once.
      case .duplicate, .alreadyStored: break
      }
    }
    figures.images = stored.count
    guard !stored.isEmpty else {
      throw CommandFailure(.badInput, "none of the \(items.count) files is an image")
    }
    return stored
  }

  /// The processor time that all daemons and their readers have used since their start.
  private func processorSeconds() -> Double {
    cluster.plan.nodes.reduce(0) { sum, node in
      let process = cluster.processes.running(node)
      return sum + (process.map { ProcessTable.processorSeconds(of: $0.pid) } ?? 0)
    }
  }

  private func query(
    _ item: UploadItem, over user: Site, _ figures: inout EndToEndFigures
  ) async throws {
    let query = try await TimedQuery(item, over: user, count: Self.resultCount)
    figures.queryTimes.record(query.nanoseconds / 1000)
    figures.firstResultTimes.record(query.firstNanoseconds / 1000)
    figures.results += query.results
  }
}
