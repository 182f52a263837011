import ArgumentParser
import Base
import ClusterClient
import DevCluster
import HashTraining
import ImageEncoder
import Inference
import Messages
import ModelCommands
import Processes
import Similarity
import SiteClient
import SiteMessages
import Terminal

/// The command `sfmedir-learn bench search`, which measures the search, or compares two encoders.
package struct BenchSearchCommand: ClusterCommand {
  package static let configuration = CommandConfiguration(
    commandName: "search",
    abstract:
      "Measure the quality and speed of the search on your pictures, or compare two encoders.",
    discussion: """
      DIR has manifest.csv, or folders with one each. All pictures form one database. The \
      manifest needs the column path. A result is right if it has the query's class; without that \
      column, its modality, plane and region. A group is a patient. With the column split, the \
      test rows are the queries, and the train rows have labels. A box (x y width height) \
      marks a finding.

      P@10 is the share of right results among the ten nearest other patients. Embedding takes \
      about a minute for 500 pictures on one core, and an attack 10 seconds.

      --compare shows for each finding how well the present encoder and another one predict what \
      reports affirm. It reads your site's latest cases with a report into memory, and changes \
      nothing. With --data it needs no cluster, but the manifest needs the column report.

      EXAMPLE
        sfmedir-learn bench search --compare chest.safetensors --modality DX
        sfmedir-learn bench search --data pictures/
        sfmedir-learn bench search --data tumours/ --attacks 100 --cache embeddings/

      JSON: a line {"type":"set"} for each set with name, pictures, queries, head (verdict, \
      precision, precision_without), and the figures that apply: chance, by_code, robust, \
      no_labels, first_right, truth_absent, nine_wrong, diagnoses, next_ten, after_marks, \
      other_set, self_first, changed, cropped, mirrored, marked_findings, place_and_size, region, \
      region_without_box, nothing_alike, unknown_noticed, unknown_auroc, alarms, \
      attack_robust_clean, attack_robust, attack_clean, attack_unguarded, \
      attack_guarded, attack_no_labels, attack_alarms; then one line {"type":"search"} with \
      model, encoder, encode_ms, query_ms_1m, robust_ms_1m, open_seconds_1m, memory_mib_1m. \
      With --recall, only {"type":"recall"} with pictures, recall, scaled_recall, scaled_reads. \
      With --compare, a line {"type":"finding"} for each with name, with, without, present_auroc, \
      other_auroc, better; then {"type":"comparison"} with pictures, left_out, and present and \
      other (encoder, version, mean_auroc, offered_findings, encode_ms).

      Exit codes: 0 done; 65 invalid manifest or model, or too few reports; 66 no such folder.
      """)

  @OptionGroup package var connection: ConnectionOptions

  @Option(
    help: ArgumentHelp("A folder with a manifest; repeatable.", valueName: "dir"),
    completion: .directory)
  var data: [String] = []

  @Option(help: ArgumentHelp("The hash network (default: as for 'dev up').", valueName: "file"))
  var model: String?

  @Option(
    help: ArgumentHelp("The encoder, or 'none' (default: as for 'dev up').", valueName: "file"))
  var encoder: String?

  @Option(help: ArgumentHelp("Attack this many queries of each set.", valueName: "count"))
  var attacks = 0

  @Option(
    help: ArgumentHelp("Keep embeddings and attacked pictures here, unencrypted.", valueName: "dir")
  )
  var cache: String?

  @Flag(help: "Only compare the search in two stages with the exact scan.")
  var recall = false

  @Option(help: ArgumentHelp("Compare this encoder with the present one.", valueName: "file"))
  var compare: String?

  @Option(help: ArgumentHelp("With --compare: only these, such as DX,CR.", valueName: "list"))
  var modality: [String] = []

  @Option(help: ArgumentHelp("With --compare: the most cases (default: 1000).", valueName: "count"))
  var cases: Int?

  private static let names: KeyValuePairs<SearchEvaluation.Figure, String> = [
    .chance: "P@10 by chance", .byCode: "P@10 with --by-code", .robust: "P@10 with --robust",
    .noLabels: "P@10 without labels",
    .firstRight: "with labels: the first result is right",
    .truthAbsent: "with labels: the true class is absent",
    .wrongAgreement: "with labels: nine agree wrongly", .diagnoses: "with labels: classes shown",
    .nextTen: "P@10 of the next ten", .afterMarks: "the same after marks on the first ten",
    .otherSet: "results from another set", .selfFirst: "stored picture comes first",
    .changed: "changed copy: in the top ten", .cropped: "copy cut to 80 %: in the top ten",
    .mirrored: "mirrored copy: in the top ten",
    .marked: "P@10 of a box among marked findings",
    .markedGeometry: "the same by place and size alone",
    .region: "P@10 of a box among unmarked pictures",
    .regionWithoutBox: "the same by the whole picture", .nothingAlike: "'nothing like it', wrongly",
    .unknownNoticed: "'nothing like it', if its set is absent",
    .unknownAUROC: "AUROC of that remark",
    .alarms: "false alarms of the guard",
    .attackRobustClean: "attack: P@10 with --robust before",
    .attackRobust: "attack: P@10 with --robust after",
    .attackClean: "attack: P@10 before", .attackUnguarded: "attack: P@10 after, without the guard",
    .attackGuarded: "attack: P@10 after", .attackWithoutLabels: "the same without labels",
    .attackAlarms: "attack: alarms at its last step",
  ]

  package init() {}

  package func validate() throws {
    try (0...1000).check(attacks, of: "--attacks")
    if recall, data.isEmpty { throw ValidationError("--recall needs --data.") }
    try (20...20_000).check(cases, of: "--cases")
    if compare == nil, cases != nil || !modality.isEmpty {
      throw ValidationError("--cases and --modality need --compare.")
    }
    if compare != nil, recall || attacks > 0 || cache != nil {
      throw ValidationError("--compare takes neither --recall, --attacks nor --cache.")
    }
    if !modality.isEmpty, !data.isEmpty {
      throw ValidationError("--modality selects stored cases, so it takes no --data.")
    }
  }

  package func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    var encoderPath = try EncoderSource.chosenPath(option: encoder)
    if encoderPath == nil {
      try await EncoderSource.provideStandard(output)
      encoderPath =
        Runtime.disk.exists(EncoderSource.standardPath) ? EncoderSource.standardPath : ""
    }
    if let compare { return try await compareEncoders([encoderPath ?? "", compare], output) }
    if let cache { try Runtime.disk.createDirectories(cache, mode: 0o700) }
    return try await runLongJob { [encoderPath] in
      let path = try DefaultModel.find(
        option: model, executableDirectory: ChildProcess.programFolder)
      let encoder = try encoderPath.flatMap { $0.isEmpty ? nil : try Self.encoder(in: $0) }
      let networks = SearchNetworks(
        model: try HashModel(path: path), encoder: encoder, cache: cache)
      if recall { return try showRecall(networks, output) }
      if !data.isEmpty { show(try evaluate(networks, output).sets, to: output) }
      var report = SearchSpeed.report(encoder?.model)
      report.add("type", "search")
      report.add("model", .string(path))
      report.add("encoder", .string(encoder?.name ?? ""))
      report.show("processor time on one core", to: output)
      return .success
    }
  }

  /// - Parameter paths: the files of the present encoder and of the other one.
  private func compareEncoders(_ paths: [String], _ output: Output) async throws -> ExitStatus {
    guard !paths[0].isEmpty else {
      throw CommandFailure(.badInput, "--compare needs a present encoder; name it with --encoder")
    }
    let encoders = try await runLongJob { try paths.map(Self.encoder(in:)) }
    let limit = cases ?? 1000
    let reported: ReportedCases
    if data.isEmpty {
      let site = try await connection.site(.imageUser, output)
      let modalities = modality.flatMap { $0.uppercased().split { ", ".contains($0) } }
        .map(String.init)
      let user = try await site.health().user ?? NodeStatusReply()
      let own = user.furtherEncoders.first { $0.modalities.contains(where: modalities.contains) }
      if case let version = own?.version ?? user.encoderVersion, version != encoders[0].version {
        output.remark(
          "warning: the cluster does not use \(printable(paths[0])) for these pictures;"
            + " --encoder names the present file")
      }
      reported = try await ReportedCases(
        of: site, named: site.person.site, modalities: modalities, limit: limit)
    } else {
      reported = try await blocking { try ReportedCases(folders: data, limit: limit) }
    }
    try await EncoderComparison(encoders[0], with: encoders[1], on: reported, output)
      .show(to: output)
    return .success
  }

  private func showRecall(_ networks: SearchNetworks, _ output: Output) throws -> ExitStatus {
    let line = ProgressLine(output, messageInterval: .seconds(60))
    let found = try ShortlistRecall(SearchManifest(folders: data), networks) { done, total in
      if Interruption.happened { throw CancellationError() }
      line.show("\(done) of \(total)")
    }
    line.end()
    var report = BenchReport()
    report.add("type", "recall")
    report.add("pictures", found.pictures)
    report.add("recall", found.usual, "with the usual shortlist", digits: 3, "")
    report.add(
      "scaled_recall", found.scaled, "with a hospital's share of the pictures", digits: 3, "")
    report.add("scaled_reads", found.scaledReads, "which reads", digits: 0, "embeddings")
    report.show(
      "recall of ten patients: \(found.pictures) pictures, \(found.queries) queries", to: output)
    return .success
  }

  private static func encoder(in path: String) throws -> SearchNetworks.Encoder {
    let file = try Runtime.disk.read(path, maximumBytes: EncoderModel.maximumBytes)
    guard ServedEncoder.recognizes(file) else { return .init(try EncoderModel(path: path)) }
    let server = try ServedEncoder(file: file)
    try server.verify(seconds: 60)
    return .init(
      name: server.name, version: server.version, input: EncoderInput(side: server.side),
      spread: server.spread
    ) {
      try server.encode($0, seconds: 60)
    }
  }

  private func evaluate(_ networks: SearchNetworks, _ output: Output) throws -> SearchEvaluation {
    var effort = SearchEvaluation.Effort()
    effort.attacks = attacks
    let line = ProgressLine(output, messageInterval: .seconds(60))
    defer { line.end() }
    return try SearchEvaluation(SearchManifest(folders: data), networks, effort) {
      title, done, total in
      if Interruption.happened { throw CancellationError() }
      if done == 0 { line.begin(title) }
      line.show("\(done) of \(total)")
    }
  }

  private func show(_ sets: [SearchEvaluation.SetResult], to output: Output) {
    var table = Table([.init("figure")] + sets.map { .init(printable($0.name), .right) })
    table.add(["pictures"] + sets.map { "\($0.pictures)" })
    table.add(["queries"] + sets.map { "\($0.queries)" })
    for (figure, name) in Self.names where sets.contains(where: { $0.figures[figure] != nil }) {
      table.add([name] + sets.map { $0.figures[figure].map { Units.fixed($0, digits: 3) } ?? "-" })
    }
    table.add(
      ["the labels recommend"] + sets.map { $0.head?.validation.verdict.rawValue ?? "-" })
    output.print(table)
    output.print()
    for set in sets {
      var line: JSONObject = [
        "type": "set", "name": .string(set.name), "pictures": JSONValue(set.pictures),
        "queries": JSONValue(set.queries),
      ]
      for (figure, _) in Self.names {
        line[figure.rawValue] = set.figures[figure].map { JSONValue($0) }
      }
      line["head"] = (set.head?.validation).map {
        .object([
          "verdict": .string($0.verdict.rawValue), "precision": JSONValue($0.precision),
          "precision_without": JSONValue($0.precisionWithout),
        ])
      }
      output.emit(line)
    }
  }
}
