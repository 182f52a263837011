import ArgumentParser
import Base
import Cases
import Catalogue
import Messages
import SearchBench
import SiteMessages
import Terminal

struct BenchCatalogueCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "catalogue",
    abstract: "Measure the catalogue of a user's daemon with synthetic records, without a cluster.",
    discussion: """
      The start decodes and decrypts all records and fills catalogue and descriptors, as a daemon \
      does at its first start. Each figure of a filter is the median of nine runs, for a page \
      of 100 series and for the selection before a ranking.

      EXAMPLE
        sfmedir-lab bench catalogue --series 500000 --json

      JSON: one line {"type":"catalogue"} with series, files, start_seconds, memory_mib, \
      slowest_page_ms, slowest_words_ms, and filters with name, rows, page_ms, selection_ms.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Option(help: "Number of series.") var series = 500_000
  @Option(help: "Number of files in each series.") var files = 1

  func validate() throws {
    try (1...10_000_000).check(series, of: "--series")
    try (1...2000).check(files, of: "--files")
  }

  private static let filters: KeyValuePairs<String, SeriesFilter> = [
    "no filter": SeriesFilter(),
    "axial CT, as a query": SeriesFilter().with(.modality, ["CT", ""]).with(.plane, ["axial", ""]),
    "chest CT, F, 43 to 67": SeriesFilter(
      ages: AgeRange(least: 43, most: 67),
      attributes: [AttributeCondition(name: "body_part", values: ["CHEST"])]
    ).with(.modality, ["CT"]).with(.sex, ["F"]),
    "MR of one year": SeriesFilter(since: 20_190_101, until: 20_191_231).with(.modality, ["MR"]),
    "one diagnosis": SeriesFilter(labels: [Label(key: "diagnosis", value: "C17")]),
    "one patient": SeriesFilter(patients: ["P0000123"]),
    "two large sets without a common series": SeriesFilter().with(.modality, ["DX"]).with(
      .plane, ["axial"]),
    "a frequent word": SeriesFilter(text: "left"),
    "a finding without another": SeriesFilter(text: "left mass, no effusion"),
    "a finding that excludes itself": SeriesFilter(text: "nodule, no nodule"),
    "frequent words, rarely in one clause": SeriesFilter(text: "left right normal lung mass"),
    "a quotation": SeriesFilter(text: "\"no pleural effusion\""),
    "the same, as on the page": SeriesFilter(text: "\"no pleural effusion\"", consented: true),
    "CT with a nodule": SeriesFilter(text: "nodule").with(.modality, ["CT"]),
    "three words": SeriesFilter(text: "left pleural effusion"),
    "two rare words": SeriesFilter(text: "term7000 term9000"),
    "two frequent words without a common series": SeriesFilter(text: "axial coronal"),
    "an unknown word": SeriesFilter(text: "zebra"),
  ]

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    var archive = try SyntheticArchive()
    let index = CatalogueIndex(coding: Coding(codeSpace: SyntheticArchive.codeSpace))
    let clock = ContinuousClock()
    let memoryBefore = Self.residentMiB()
    var start = Duration.zero
    // Each batch has about as many records as one message from the masters.
    for first in stride(from: 0, to: series * files, by: 200) {
      try Task.checkCancellation()
      // Masters list by id, so the files of a series do not arrive together.
      let changes = try (first..<min(first + 200, series * files)).map {
        try archive.change(series: $0 % series, file: $0 / series)
      }
      let message = ObjectChanges(changes: changes).encoded()
      start += try await clock.measure { [keys = archive.keys] in
        _ = try await index.apply(ObjectChanges(decoding: message), keys: keys)
      }
    }
    start += try await clock.measure { try await index.commit() }
    var report = BenchReport()
    report.add("type", "catalogue")
    report.add("series", series)
    report.add("files", series * files)
    report.add("start_seconds", start / .seconds(1), "start", "s")
    report.add("memory_mib", Self.residentMiB() - memoryBefore, "memory", digits: 0, "MiB")
    try await measureFilters(index, &report, output)
    report.show("\(series) series, \(Units.count(series * files, "file"))", to: output)
    return .success
  }

  private func measureFilters(
    _ index: CatalogueIndex, _ report: inout BenchReport, _ output: Output
  )
    async throws
  {
    var table = Table([
      .init("filter"), .init("rows", .right), .init("page, ms", .right),
      .init("selection, ms", .right),
    ])
    var lines = [JSONValue]()
    var slowest = [Bool: Double]()
    for (name, filter) in Self.filters {
      let condition = try Condition(filter)
      let rows = try await index.series(meeting: condition, limit: 100).count
      let page = try await Self.median {
        _ = try await index.series(meeting: condition, limit: 100)
      }
      let selection = try await Self.median { _ = try await index.pictures(meeting: condition) }
      table.add([name, "\(rows)"] + [page, selection].map { Units.fixed($0, digits: 1) })
      lines.append(
        .object([
          "name": .string(name), "rows": JSONValue(rows), "page_ms": JSONValue(page),
          "selection_ms": JSONValue(selection),
        ]))
      slowest[filter.text.isEmpty] = max(page, slowest[filter.text.isEmpty] ?? 0)
    }
    report.add("slowest_page_ms", slowest[true] ?? 0, "slowest filtered page", "ms")
    report.add("slowest_words_ms", slowest[false] ?? 0, "slowest search by words", "ms")
    report.add("filters", .array(lines))
    output.print(table)
    output.print()
  }

  /// Runs `work` nine times, and returns the median time in milliseconds.
  private static func median(_ work: () async throws -> Void) async throws -> Double {
    var times: [Duration] = []
    for _ in 0..<9 { times.append(try await ContinuousClock().measure(work)) }
    return times.sorted()[times.count / 2] / .milliseconds(1)
  }

  /// Returns the resident memory of this process in MiB, or 0 if it cannot be read.
  static func residentMiB() -> Double {
    let text = (try? FileReader("/proc/self/status").next(1 << 16)) ?? []
    let words = String(decoding: text, as: UTF8.self).split(whereSeparator: \.isWhitespace)
    return (words.drop { $0 != "VmRSS:" }.dropFirst().first.flatMap { Double($0) } ?? 0) / 1024
  }
}
