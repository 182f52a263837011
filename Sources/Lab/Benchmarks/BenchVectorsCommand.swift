import ArgumentParser
import Base
import Catalogue
import Messages
import SearchBench
import Similarity
import SiteMessages
import Terminal

struct BenchVectorsCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "vectors",
    abstract: "Compare searches in PostgreSQL with the exact scan, on clustered embeddings.",
    discussion: """
      Each patient has two series of ten key slices. Recall is the share of the ten nearest \
      patients of the exact scan. Times are medians, from the filter to the ranking.

      EXAMPLE
        sfmedir-lab bench vectors --database postgresql://sfmedir@db/sfmedir --json

      JSON: a line {"type":"fill"} for each database with fill_seconds, index_seconds, and \
      memory_mib after a tenth and after all pictures; a line {"type":"search"} for each engine \
      and filter with recall and ms.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Option(help: "The URL of a database; repeatable.") var database: [String]
  @Option(help: "Number of key slices.") var pictures = 1_000_000
  @Option(help: "Number of queries for each filter.") var queries = 30

  func validate() throws {
    try (1000...20_000_000).check(pictures, of: "--pictures")
    try (1...10_000).check(queries, of: "--queries")
  }

  private static let filters: KeyValuePairs<String, [Label]> = [
    "all": [], "10 %": [Label(key: "tenth", value: "")], "0.5 %": [Label(key: "rare", value: "")],
  ]

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    let site = SystemEntropy().bytes(8).hex
    var indexes: [CatalogueIndex] = []
    // The exact scan comes last, so that its memory does not count.
    for url in database + [nil] as [String?] {
      let index = CatalogueIndex(
        coding: Coding(codeSpace: SyntheticArchive.codeSpace, encoder: SyntheticArchive.encoder),
        in: url.map { IndexDatabase(url: $0, site: site) })
      try await fill(index, output)
      indexes.append(index)
    }
    var table = Table([
      .init("engine"), .init("filter"), .init("recall", .right), .init("ms", .right),
    ])
    for (filter, labels) in Self.filters {
      var truth: [Set<ObjectID>] = []
      for (index, engine) in zip(indexes, database + ["exact"]).reversed() {
        let (found, milliseconds) = try await search(index, Condition(SeriesFilter(labels: labels)))
        if truth.isEmpty { truth = found }
        let hits = zip(found, truth).reduce(0) { $0 + $1.0.intersection($1.1).count }
        let recall = Double(hits) / Double(truth.reduce(0) { $0 + $1.count })
        table.add([
          engine, filter, Units.fixed(recall, digits: 3), Units.fixed(milliseconds, digits: 0),
        ])
        output.emit([
          "type": "search", "engine": .string(engine), "filter": .string(filter),
          "recall": JSONValue(recall), "ms": JSONValue(milliseconds),
        ])
      }
    }
    output.print(table)
    return .success
  }

  private func fill(_ index: CatalogueIndex, _ output: Output) async throws {
    var archive = try SyntheticArchive()
    var cloud = ClusteredPictures(seed: 1)
    var memory: [Double] = []
    let series = pictures / 10
    let start = ContinuousClock.now
    _ = try await index.refresh()
    for first in stride(from: 0, to: series, by: 100) {
      try Task.checkCancellation()
      let changes = try (first..<min(first + 100, series)).map { number in
        if number % 2 == 0 { cloud.nextPatient() }
        return try archive.change(
          series: number, pictures: (0..<10).map { _ in cloud.nextPicture() })
      }
      _ = try await index.apply(ObjectChanges(changes: changes), keys: archive.keys)
      if memory.isEmpty, first >= series / 10 { memory = [BenchCatalogueCommand.residentMiB()] }
    }
    memory.append(BenchCatalogueCommand.residentMiB())
    guard let tables = index.tables else { return }
    let filled = ContinuousClock.now
    try await tables.maintain()
    let seconds = [filled - start, .now - filled].map { $0 / .seconds(1) }
    output.emit([
      "type": "fill", "fill_seconds": JSONValue(seconds[0]), "index_seconds": JSONValue(seconds[1]),
      "memory_mib": .array(memory.map { JSONValue($0) }),
    ])
    output.print("filled in \(Int(seconds[0])) s, indexed in \(Int(seconds[1])) s")
  }

  /// Returns the best object of the ten nearest patients for each query, and the median time.
  private func search(_ index: CatalogueIndex, _ condition: Condition) async throws -> (
    [Set<ObjectID>], Double
  ) {
    var cloud = ClusteredPictures(seed: 2)
    var found: [Set<ObjectID>] = []
    var times: [Duration] = []
    for _ in 0..<queries {
      cloud.nextPatient()
      let picture = cloud.nextPicture()
      let start = ContinuousClock.now
      guard let descriptor = Descriptor(bytes: picture.descriptor),
        let embedding = Embedding(bytes: picture.embedding)
      else { preconditionFailure("the values are within their limits") }
      let search = try await index.pictures(meeting: condition).search(
        for: DescriptorQuery(descriptor), .init(embedding, spread: 1), count: 42, of: .patient)
      let result = search.nearest(
        10, oneFor: .patient, encoded: .init(embedding, spread: 1), isGuarded: false)
      times.append(.now - start)
      found.append(Set(result.matches.map(\.object)))
    }
    return (found, times.sorted()[times.count / 2] / .milliseconds(1))
  }
}
