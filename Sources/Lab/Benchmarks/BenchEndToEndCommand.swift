import ArgumentParser
import Base
import ClusterClient
import DevCluster
import Terminal

struct BenchEndToEndCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "e2e",
    abstract: "Measure uploads and queries of a complete cluster on this machine.",
    discussion: """
      Starts a cluster in a temporary folder, with the daemons next to this program, and removes \
      it afterwards. Uploads all images, 4 at a time. Then queries with each of them (at most \
      200), one after another, for 5 results with their originals. The user's daemon has no \
      cache.

      EXAMPLE
        sfmedir-lab bench e2e --images scans/ --json

      JSON: one line with upload_images_per_second, cpu_ms_per_image (processor time of all \
      daemons during the uploads), query_ms_p50, query_ms_p99, first_result_ms_p50 (until the \
      first result and its original have arrived), stored_bytes_per_byte (shadows on all slaves \
      divided by the size of the originals), disk_bytes_per_byte (disk usage of the slaves' \
      files), images, not_images, bytes, queries, results_per_query, slaves, sharing, build, \
      version, date, machine.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(help: ArgumentHelp("The folder with images, including subfolders.", valueName: "folder"))
  var images: String

  @Option(help: ArgumentHelp("Number of slaves.", valueName: "count"))
  var slaves = 5

  @OptionGroup var cluster: BenchClusterOptions

  func validate() throws {
    try (DevPlan.fewestSlaves...64).check(slaves, of: "--slaves")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    var collector = FileCollector(recursive: true)
    collector.add(images)
    if let failure = collector.failures.first { throw CommandFailure(failure) }
    guard !collector.items.isEmpty else {
      throw CommandFailure(.notFound, "no images in \(images)")
    }
    let figures = try await cluster.run(DevSettings(slaves: slaves), output) {
      try await EndToEndBench(cluster: $0, items: collector.items, output: output).run()
    }
    figures.report.show(figures.summary, to: output)
    return .success
  }
}
