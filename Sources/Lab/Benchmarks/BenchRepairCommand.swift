import ArgumentParser
import Base
import ClusterClient
import DevCluster
import Terminal

struct BenchRepairCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "repair",
    abstract:
      "Measure the repair of a cluster on this machine after four slaves fail during queries.",
    discussion: """
      Starts a cluster in a temporary folder and stores synthetic images in it. Runs queries one \
      after another, first without failures. Then, at the same time, kills two slaves permanently, \
      damages every shadow of a third on its disk, and drains a fourth, while the queries \
      continue. At the end, every image must have all its original shadows, which are read and \
      compared, and every original must be readable.

      EXAMPLE
        sfmedir-lab bench repair --json

      JSON: one line with images, slaves, sharing, repair_seconds (from the first kill until the \
      end of the repair), detection_seconds (of those, until the slaves were given up), \
      repaired_shadows, rebuilt_shadows, copied_shadows, repaired_bytes, repair_mbps (10^6 bytes \
      per second after the detection), query_ms_p50_quiet, query_ms_p99_quiet, \
      query_ms_p50_repair, query_ms_p99_repair, p99_ratio, queries_quiet, queries_repair, \
      queries_failed, images_not_whole, images_lost, build, version, date, machine.

      Exit codes: 0 every image is complete; 1 some are not.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(help: ArgumentHelp("Number of images to store.", valueName: "count"))
  var images = 2000

  @Option(help: ArgumentHelp("Number of slaves, at least 9.", valueName: "count"))
  var slaves = 10

  @Option(help: "Seed for the images.") var seed: UInt64 = 1

  @Option(help: ArgumentHelp("Number of queries before the failures.", valueName: "count"))
  var queries = 600

  @OptionGroup var cluster: BenchClusterOptions

  func validate() throws {
    try (9...64).check(slaves, of: "--slaves")
    try (10...100_000).check(images, of: "--images")
    try (10...1_000_000).check(queries, of: "--queries")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    var repair = DevRepair()
    // Two slaves are lost and one is damaged at the same time. None of the four affected slaves
    // accepts new shadows: the damaged one is distrusted.
    repair.tolerance = 3
    repair.spareSlaves = 4
    repair.repairAfterSeconds = RepairBench.repairAfterSeconds
    let figures = try await cluster.run(
      // Use only one master: three voters on two cores would dominate the figures.
      DevSettings(slaves: slaves, masters: 1, repair: repair), output
    ) { cluster in
      let items = try RepairBench.pictures(
        images, seed: seed, in: cluster.folder.path + "/pictures")
      return try await RepairBench(
        cluster: cluster, items: items, quietQueries: queries, output: output
      ).run()
    }
    figures.report.show(figures.summary, to: output)
    return figures.isWhole ? .success : .someFailed
  }
}
