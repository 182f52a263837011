import ArgumentParser
import Base
import Catalogue
import Keys
import Messages
import SearchBench
import Similarity
import SiteMessages
import Terminal

struct BenchIndexCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "index",
    abstract:
      "Measure the saved index of a user's daemon with synthetic records, without a cluster.",
    discussion: """
      The first run fills the folder with series of 275 files and 19 embeddings, 22 KB for each. \
      A later run loads them as a daemon does at its start, and compares the search in two stages \
      with the exact scan. That scan needs 18 KB of memory for each series.

      EXAMPLE
        sfmedir-lab bench index --dir index --series 400000
        sfmedir-lab bench index --dir index --json

      JSON: one line {"type":"index"} with fill_seconds, or with series, start_seconds, \
      memory_mib, checkpoint_seconds, purge_seconds, page_ms, counts_ms, name_ms, initials_ms, \
      patient_id_ms, and for file and stored the figures \
      _ms, _exact_ms, _ratio and _recall.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Option(
    help: ArgumentHelp("A new folder, or one that this command has filled.", valueName: "folder"))
  var dir: String
  @Option(help: "Number of series in a new folder.") var series = 400_000

  private static let files: UInt32 = 275
  private static let keySlices = 19
  private static let queries = 15

  func validate() throws { try (1000...5_000_000).check(series, of: "--series") }

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    let keys = try SyntheticArchive().keys
    let folder = IndexFolder(path: dir, site: SyntheticArchive.site)
    let index = CatalogueIndex(
      coding: Coding(codeSpace: SyntheticArchive.codeSpace, encoder: SyntheticArchive.encoder),
      savedIn: folder)
    var report = BenchReport()
    report.add("type", "index")
    let start = ContinuousClock.now
    guard let saved = try await index.load(keys: keys) else {
      guard !Runtime.disk.exists(dir) else {
        throw ValidationError("\(dir) exists, but has no index.")
      }
      try await fill(index)
      report.add("fill_seconds", (.now - start) / .seconds(1), "fill", "s")
      report.show("\(dir) is filled; run the command again", to: output)
      return .success
    }
    let count = saved.progress.counts.searchable / Int(Self.files)
    report.add("series", count)
    report.add("start_seconds", (.now - start) / .seconds(1), "start", "s")
    for (name, purges) in [("checkpoint", false), ("purge", true)] {
      let time = try await ContinuousClock().measure {
        try await index.save(at: saved.mark, keys: keys, purges: purges)
      }
      report.add("\(name)_seconds", time / .seconds(1), name, "s")
      try folder.sweep()
    }
    report.add("memory_mib", BenchCatalogueCommand.residentMiB(), "memory", digits: 0, "MiB")
    try await list(index, &report)
    var all = DescriptorSet()
    for number in 1...UInt32(count) {
      for object in try await index.objects(ofSeries: number) {
        for picture in try await index.pictures(of: object) { all.append(picture) }
      }
    }
    try await compare(index, with: all, "file", views: 32, &report)
    try await compare(index, with: all, "stored", views: 1, &report)
    report.show("\(count) series, \(all.count) embeddings", to: output)
    return .success
  }

  private func fill(_ index: CatalogueIndex) async throws {
    var archive = try SyntheticArchive()
    var cloud = ClusteredPictures(seed: 1)
    for first in stride(from: 0, to: series, by: 100) {
      try Task.checkCancellation()
      let changes = try (first..<min(first + 100, series)).map { number in
        if number % 2 == 0 { cloud.nextPatient() }
        return try archive.change(
          series: number, files: Self.files,
          pictures: (0..<Self.keySlices).map { _ in cloud.nextPicture() })
      }
      _ = try await index.apply(ObjectChanges(changes: changes), keys: archive.keys)
    }
    try await index.save(at: ObjectChanges(), keys: archive.keys)
  }

  /// Measures the listings and counts that the library of the web page requests, and adds their
  /// median times to the report.
  private func list(_ index: CatalogueIndex, _ report: inout BenchReport) async throws {
    let name = SyntheticArchive.name(ofPatient: 300)
    let texts: [(String, Substring)] = [
      ("page", ""), ("counts", ""), ("name", name.prefix(5)), ("initials", name.prefix(2)),
      ("patient_id", "P00003"),
    ]
    for (figure, text) in texts {
      let condition = try Condition(
        SeriesFilter(consented: true, searchable: true, find: String(text)))
      var times: [Double] = []
      for _ in 0..<5 {
        let start = ContinuousClock.now
        if figure == "counts" {
          _ = try await index.counts(meeting: condition)
        } else if try await index.series(meeting: condition, limit: 61).isEmpty {
          throw ValidationError("'\(text)' finds no series.")
        }
        times.append((.now - start) / .milliseconds(1))
      }
      report.add("\(figure)_ms", times.sorted()[2], "library: \(figure)", "ms")
    }
  }

  /// Measures the search in two stages and the exact scan of `all` in turn, and adds their times
  /// and the recall to the report. Both run without a filter, and with the guard of
  /// `Search.nearest`.
  private func compare(
    _ index: CatalogueIndex, with all: DescriptorSet, _ name: String, views: Int,
    _ report: inout BenchReport
  ) async throws {
    var cloud = ClusteredPictures(seed: 2)
    var times: [(staged: Double, exact: Double)] = []
    var hits = 0
    for _ in 0..<Self.queries {
      cloud.nextPatient()
      let pictures = (0..<views).map { _ in cloud.nextPicture() }
      let descriptors = pictures.compactMap { Descriptor(bytes: $0.descriptor) }
      let query = DescriptorQuery(descriptors[0], otherViews: Array(descriptors.dropFirst()))
      let encoded = Embedding(bytes: pictures[0].embedding).map { Search.Encoded($0, spread: 1) }
      func patients(_ search: Search) -> Set<UInt64> {
        Set(
          search.nearest(42, oneFor: .patient, encoded: encoded).matches.prefix(10).map(\.patient))
      }
      let start = ContinuousClock.now
      let found = patients(
        try await index.pictures(meeting: Condition(SeriesFilter())).search(
          for: query, encoded, count: 42, of: .patient))
      let middle = ContinuousClock.now
      hits += patients(Search(all, for: query)).intersection(found).count
      times.append(((middle - start) / .milliseconds(1), (.now - middle) / .milliseconds(1)))
    }
    func median(_ values: [Double]) -> Double { values.sorted()[values.count / 2] }
    report.add("\(name)_ms", median(times.map(\.staged)), "\(name) query: two stages", "ms")
    report.add("\(name)_exact_ms", median(times.map(\.exact)), "\(name) query: exact scan", "ms")
    report.add(
      "\(name)_ratio", median(times.map { $0.staged / $0.exact }), "\(name) query: ratio",
      digits: 3, "")
    report.add(
      "\(name)_recall", Double(hits) / Double(10 * Self.queries), "\(name) query: recall",
      digits: 3, "")
  }
}
