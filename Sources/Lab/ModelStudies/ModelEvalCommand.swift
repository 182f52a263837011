import ArgumentParser
import Base
import DeepHash
import HashTraining
import ModelCommands
import Terminal
import TrainingSteps

struct ModelEvalCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "eval",
    abstract: "Measure how well models find pictures of the same class, also under attack.",
    discussion: """
      Test pictures are the queries, training pictures the database. Each model is evaluated with \
      the split that it was trained on. To compare models, give several, for example from both \
      splits, or from before and after adversarial training. Targeted attacks move the code \
      towards another class, non-targeted ones away from the own class. Both change each pixel by \
      at most 8/255 in 100 steps.

      The random split leaks: neighbouring slices of one person are on both sides. Therefore each \
      figure is shown with a baseline that compares pixels and learns nothing.

      EXAMPLE
        sfmedir-lab model eval cluster/lab/models/tmri-random-*.safetensors --data tmri/ \
      --bits 16 --markdown results.md
        sfmedir-lab model eval run/clean-16.safetensors --data tmri/ --json

      JSON: a line {"type":"evaluation"} for each model and code length with model, dataset, \
      protocol, stage, bits, database, queries (how many), model_sha256, map_at_100, map_at_1000, \
      adversarial_map_at_100 (targeted attack, by the true label), targeted_map_at_100 (by the \
      attacker's target label), nontargeted_map_at_100, shuffled_map_at_100, the same with \
      _retrieval (divided as in information retrieval) and _tie_aware, pixel_accuracy, \
      pixel_map_at_100, pixel_map_at_100_retrieval, attack_linf, attack_l2, attack_mse, \
      nontargeted_linf, nontargeted_l2, nontargeted_mse, attacked_queries (how many), \
      attack_steps, attack_radius, attack_seed, smallest_class_distance, cuts, adversarial_cuts, \
      pixel_cuts, shuffled_cuts (for each k: k, precision, recall, map), radii, adversarial_radii \
      (for each Hamming radius with results: radius, precision, recall), remarks (reasons why the \
      figures may be misleading). Without attacks, their keys are missing.

      Exit codes: 0 done; 65 invalid pictures or models.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Argument(help: "Model files.", completion: .file(extensions: ["safetensors"]))
  var models: [String]
  @Option(help: ArgumentHelp("The folder of pictures.", valueName: "dir"), completion: .directory)
  var data: String
  @Option(
    help: ArgumentHelp(
      "Evaluate only these code lengths.", valueName: "list"))
  var bits: String?
  @Option(help: "How to split --data: group or random (default: as in training).")
  var split: SplitProtocol?
  @Option(help: ArgumentHelp("Number of attack steps; 0 disables attacks.", valueName: "count"))
  var attackSteps = 100
  @Option(help: ArgumentHelp("Attack only this many queries.", valueName: "count"))
  var attackQueries: Int?
  @Option(help: ArgumentHelp("Write the tables as Markdown.", valueName: "file")) var markdown:
    String?
  @Option(
    help: ArgumentHelp("Plot precision over recall and over k as SVG.", valueName: "file"))
  var plot: String?
  @Option(
    help: ArgumentHelp(
      "Write the lines of --json to a file, with or without --json.", valueName: "file"))
  var figures: String?
  @Option(help: "Seed for the attacks' targets and starting points.") var seed: UInt64 = 5
  @Option(help: ArgumentHelp("Number of threads (default: one per core).", valueName: "count"))
  var threads: Int?

  func validate() throws {
    guard (0...10_000).contains(attackSteps), (attackQueries ?? 1) > 0 else {
      throw ValidationError("--attack-steps must be 0 to 10000, --attack-queries 1 or more")
    }
    guard NetworkThreads.accepted.contains(threads ?? 1) else {
      throw ValidationError("--threads must be 1 to 64")
    }
    guard bits.map({ NumberList.numbers($0) != nil }) ?? true else {
      throw ValidationError("--bits must be a list of numbers, not '\(bits ?? "")'")
    }
  }

  /// The evaluation of one model at one code length.
  struct Row: Sendable {
    var path: String
    /// The model, reduced to the projection of the evaluated code length.
    var model: ModelFile
    var digest: String
    var split: SplitProtocol
    var evaluation: ModelEvaluation
    /// A key for the evaluated set of pictures. It is equal for rows with the same split, seed and
    /// picture size.
    var pictures: String
    /// Reasons why the figures may be misleading.
    var remarks: [String]
    var stage: String? { model.metadata[ModelFile.Field.stage] }
    var name: String {
      let name = path.lastPathPart
      return name.hasSuffix(".safetensors") ? String(name.dropLast(".safetensors".count)) : name
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let rows = try await runLongJob { try evaluate(output) }
    if let figures {
      let lines = rows.map { EvaluationTables.line($0, dataset: dataset).line + "\n" }
      try Runtime.disk.write([UInt8](lines.joined().utf8), to: figures, mode: AtomicFile.sharedMode)
    }
    let tables = EvaluationTables(rows, dataset: dataset)
    for table in tables.tables {
      output.print()
      output.print(output.styled(table.title, .bold))
      output.print(table.table)
    }
    for note in tables.notes { output.print(printable(note)) }
    if let markdown {
      try Runtime.disk.write(
        [UInt8](tables.markdown.utf8), to: markdown, mode: AtomicFile.sharedMode)
    }
    if let plot {
      try Runtime.disk.write([UInt8](tables.svg.utf8), to: plot, mode: AtomicFile.sharedMode)
    }
    return .success
  }

  private var dataset: String { data.absolutePath.lastPathPart }

  /// The pictures of one split, and their nearest neighbours by pixels.
  private struct Pictures {
    var folder: PictureFolder
    var set: TrainingSet
    var nearest: NearestPixels?
  }

  /// One model to evaluate. All are checked before the first evaluation begins.
  private struct Task {
    var path: String
    var digest: String
    var file: ModelFile
    var lengths: [Int]
    var split: SplitProtocol
    var key: String { "\(split.rawValue) \(file.splitSeed) \(file.side)" }
  }

  private func tasks(_ output: Output) throws -> [Task] {
    try OutputPaths.check([markdown, plot, figures], inputs: models)
    let wanted = bits.flatMap { NumberList.numbers($0) }
    let tasks = try models.map { path -> Task in
      let (file, bytes) = try ModelFile.read(path)
      do { try file.withProjection(0).checkMakesCodes() } catch {
        throw CommandFailure(.badInput, "\(path): \(error)")
      }
      let lengths = file.codeLengths.filter { wanted?.contains($0) ?? true }
      if lengths.isEmpty {
        output.remark("\(path) makes codes with \(file.lengths), none of which is in --bits")
      }
      guard let split = split ?? file.split else {
        throw CommandFailure(
          .badInput, "\(path) does not name the split that it was trained on",
          advice: "set it with --split")
      }
      return Task(
        path: path, digest: sha256(bytes).hex, file: file, lengths: lengths, split: split)
    }
    if tasks.allSatisfy(\.lengths.isEmpty) {
      throw CommandFailure(.badInput, "no model makes codes with \(bits ?? "") bits")
    }
    return tasks
  }

  private func evaluate(_ output: Output) throws -> [Row] {
    var rows: [Row] = []
    var known: [String: Pictures] = [:]
    for task in try tasks(output) where !task.lengths.isEmpty {
      var pictures = try known[task.key] ?? load(task, output)
      let remarks = remarks(task, pictures)
      for remark in remarks { output.remark("\(task.path): \(printable(remark))") }
      for length in task.lengths {
        if Interruption.happened { throw CancellationError() }
        guard let model = try task.file.withProjection(bits: length) else { continue }
        let line = ProgressLine(output, messageInterval: .seconds(30))
        var options = options
        options.measuresPixels = pictures.nearest == nil
        options.attackProgress = { line.show("\(Int(100 * $0)) %") }
        var evaluation = try ModelEvaluation(
          model, set: pictures.set, folder: pictures.folder, options: options
        ) { line.begin("\(task.path), \(length) bits: \($0)") }
        line.end()
        pictures.nearest = evaluation.pixels ?? pictures.nearest
        evaluation.pixels = pictures.nearest
        let row = Row(
          path: task.path, model: model, digest: task.digest, split: task.split,
          evaluation: evaluation, pictures: task.key,
          remarks: remarks + [pictures.folder.splitRemark].compactMap { $0 })
        output.emit(EvaluationTables.line(row, dataset: dataset))
        rows.append(row)
      }
      known[task.key] = pictures
    }
    return rows
  }

  private func load(_ task: Task, _ output: Output) throws -> Pictures {
    let folder = try PictureFolder(
      directory: data, split: task.split, seed: task.file.splitSeed)
    if let remark = folder.splitRemark { output.remark(remark) }
    return Pictures(
      folder: folder,
      set: try folder.load(side: task.file.side, isCancelled: { Interruption.happened }))
  }

  /// Reasons why the figures may be misleading.
  private func remarks(_ task: Task, _ pictures: Pictures) -> [String] {
    let folder = pictures.folder
    var remarks = task.file.remarks(split: task.split, of: folder, dataset: dataset)
    let learned = Set(folder.trainingImages.map { folder.pictures[$0].label })
    for (number, name) in folder.classes.enumerated() where !learned.contains(number) {
      remarks.append(
        "'\(name)' has only test pictures, so the database has no results for them and no "
          + "target code for an attack"
      )
    }
    if folder.trainingImages.count < EvaluationTables.k {
      remarks.append(
        "the database has \(folder.trainingImages.count) pictures: figures for a larger k use "
          + "all of them"
      )
    }
    return remarks
  }

  private var options: ModelEvaluation.Options {
    var options = ModelEvaluation.Options()
    options.seed = seed
    options.lanes = NetworkThreads.count(threads)
    options.attackedQueries = attackQueries
    options.attack?.steps = attackSteps
    if attackSteps == 0 { options.attack = nil }
    options.isCancelled = { Interruption.happened }
    return options
  }
}
