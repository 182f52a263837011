import ArgumentParser
import Base
import ClusterClient
import DevCluster
import Messages
import RPC
import SearchBench
import SiteMessages
import Terminal

struct BenchAuditCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "audit",
    abstract: "Measure how much the audit slows queries down.",
    discussion: """
      Starts two clusters in temporary folders, one of them without an audit, and stores the same \
      images in both. Then sends rounds of 40 queries for 10 results to them in turn, 4 at a time.

      EXAMPLE
        sfmedir-lab bench audit --images scans/ --originals

      JSON: one line with queries_per_second_with, queries_per_second_without, ratio (median of \
      the rounds), ratio_p25, ratio_p75, rounds, build, version, date, machine.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(help: ArgumentHelp("The folder with images, including subfolders.", valueName: "folder"))
  var images: String
  @Option(help: ArgumentHelp("Number of rounds.", valueName: "count")) var rounds = 101
  @Flag(help: "Fetch the original of each result.") var originals = false
  @Flag(help: "Set audit_required, which flushes each entry before its answer.") var required =
    false
  @OptionGroup var cluster: BenchClusterOptions

  private static let clients = 4
  private static let queriesOfClient = 10

  func validate() throws { try (1...10_000).check(rounds, of: "--rounds") }

  func execute(_ output: Output) async throws -> ExitStatus {
    var collector = FileCollector(recursive: true)
    collector.add(images)
    if let failure = collector.failures.first { throw CommandFailure(failure) }
    // The same sharing for all images, so that both clusters do the same work.
    var sharing = DevSharing()
    sharing.threshold = 3
    sharing.shadows = 5
    let settings = DevSettings(sharing: sharing)
    let rates = try await cluster.run(settings, output) { audited in
      try await cluster.run(settings, output) { plain in
        let sides = [
          try await prepare(audited, "audit_required = \(required)", collector.items),
          try await prepare(plain, "audit.enabled = false", collector.items),
        ]
        var rates: [[Double]] = [[], []]
        for round in 0...rounds {
          for side in round.isMultiple(of: 2) ? [0, 1] : [1, 0] {
            rates[side].append(try await rate(sides[side].0, sides[side].1))
          }
        }
        // The first round fills the caches.
        return rates.map { $0.dropFirst() }
      }
    }
    let ratios = zip(rates[0], rates[1]).map { $0 / $1 }.sorted()
    var report = BenchReport()
    report.add(
      "queries_per_second_with", rates[0].sorted().percentile(50), "with the audit", "queries/s")
    report.add(
      "queries_per_second_without", rates[1].sorted().percentile(50), "without it", "queries/s")
    report.add("ratio", ratios.percentile(50), "ratio, median", digits: 3)
    report.add("ratio_p25", ratios.percentile(25), "ratio, 25 %", digits: 3)
    report.add("ratio_p75", ratios.percentile(75), "ratio, 75 %", digits: 3)
    report.add("rounds", rounds)
    report.show(Units.count(rounds, "round"), to: output)
    return .success
  }

  /// Restarts all daemons with a setting, and stores the images.
  private func prepare(_ cluster: DevCluster, _ setting: String, _ items: [UploadItem]) async throws
    -> (ClusterConnection, [UploadItem])
  {
    try await cluster.restart(cluster.plan.nodes, with: setting)
    let connection = try await cluster.connect()
    let target = ImageOwnerTarget(try connection.site(.imageOwner))
    let stored = await Uploader(target: target, concurrency: Self.clients).run(items).compactMap {
      outcome -> UploadItem? in
      guard case .stored = outcome.result else { return nil }
      return outcome.item
    }
    guard !stored.isEmpty else {
      throw CommandFailure(.badInput, "no image of \(images) was stored")
    }
    return (connection, stored.sorted { $0.path < $1.path })
  }

  /// Runs one round of queries, and returns its rate in queries per second.
  private func rate(_ connection: ClusterConnection, _ items: [UploadItem]) async throws -> Double {
    let began = ContinuousClock.now
    try await withThrowingTaskGroup(of: Void.self) { group in
      for client in 0..<Self.clients {
        group.addTask {
          let query = SimilarityQuery(
            try connection.site(.imageUser),
            QueryImagesHeader(count: 10, withFiles: originals, everySeries: true))
          for number in 0..<Self.queriesOfClient {
            let item = items[(client * Self.queriesOfClient + number) % items.count]
            try await query.run(.file(item.path, sizeBytes: item.sizeBytes)) { result, call in
              guard result.fileStatus == 0 else {
                throw CommandFailure(.unavailable, result.problem)
              }
              try await call.copy(count: result.fileBytes) { _ in }
            }
          }
        }
      }
      try await group.waitForAll()
    }
    return Double(Self.clients * Self.queriesOfClient) / ((.now - began) / .seconds(1))
  }
}
