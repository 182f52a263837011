import ArgumentParser
import Base
import DeepHash
import Foundation
import HashTraining
import Imaging
import Similarity
import Terminal
import TrainingSteps

extension SplitProtocol: ExpressibleByArgument {}

struct ModelTrainCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "train",
    abstract:
      "Train a network on a folder of pictures: first on clean ones, then with adversarial "
      + "training.",
    discussion: """
      DIR contains manifest.csv (columns path, class, split, random_split), or train/CLASS/ and \
      test/CLASS/, or CLASS/ with files. Pictures of any size are fitted into a square, as in \
      uploads.

      OUT gets log.jsonl, checkpoint.safetensors (every two minutes, and at Ctrl-C), and a model \
      for each stage and code length. It must not contain a log or models, unless --resume \
      continues that training. The same options, seed and threads give the same models, also after \
      --resume. With --clients, clients.jsonl has the seed and the pictures of each client.

      RECIPE, with the defaults. Adversarial training has the rate and the class codes of the \
      first stage unless you give its own. With --classes, the class codes are codewords.
      \(RecipeSettings.help)

      EXAMPLE
        sfmedir-learn model train --data tmri/ --split group --bits 16 --epochs 30 \
      --adversarial-epochs 20 --out run/
        sfmedir-learn model train --data tmri/ --split random --clients 3 --label-skew 0.5 --out \
      federated/

      JSON: a line {"type":"epoch"} for each epoch with stage, epoch, epochs, client, loss, l_ori, \
      l_adl, l_quant, l_bit, rate, gradient_norm, pictures_per_s, seconds; a line {"type":"model"} \
      for each model with path, stage, bits, map_at_100 and map_at_1000 of the test pictures, and \
      the baselines pixel_map_at_100 (comparison of pixels) and shuffled_map_at_100 (chance).

      Exit codes: 0 done; 1 the loss is not finite; 65 invalid pictures or checkpoint; 66 no such \
      folder; 74 reading or writing failed; 75 another training uses OUT; 130 interrupted by \
      SIGINT, SIGTERM or SIGHUP, with a checkpoint written.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(help: ArgumentHelp("The folder of pictures.", valueName: "dir"), completion: .directory)
  var data: String

  @Option(help: "How to split --data: group or random.")
  var split = SplitProtocol.group

  @Option(
    help: ArgumentHelp(
      "List of classes with fixed codewords, for example Models/classes.json.", valueName: "file"))
  var classes: String?

  @Option(
    help: ArgumentHelp("Exclude a class of that list; repeatable.", valueName: "class"))
  var without: [String] = []

  @Option(
    help: ArgumentHelp("Code lengths, trained together with shared layers.", valueName: "list"))
  var bits = "16"

  @Option(help: ArgumentHelp("Folder for log, checkpoint and models.", valueName: "dir"))
  var out: String

  @Flag(help: "Continue from the checkpoint in --out, if there is one.") var resume = false

  @Option(help: ArgumentHelp("Write a checkpoint and stop after this time.", valueName: "minutes"))
  var minutes: Double?

  @Option(help: ArgumentHelp("Plot the losses as SVG.", valueName: "file"))
  var plot: String?

  @Option(
    help: ArgumentHelp(
      "Start with a model's parameters; if repeated, with the mean of the models.",
      valueName: "file"))
  var `init`: [String] = []

  @Option(help: ArgumentHelp("Width and height of the network's input.", valueName: "pixels"))
  var size = ModelInput.defaultSide

  @Option(help: ArgumentHelp("Number of blocks in the four stages.", valueName: "list"))
  var depths = "1,1,3,1"

  @Option(help: ArgumentHelp("Number of channels in the four stages.", valueName: "list"))
  var dims = "32,64,128,256"

  @Option(help: "Epochs with clean pictures.") var epochs = 30

  @Option(help: "Epochs of adversarial training after that.") var adversarialEpochs = 20

  @Argument(parsing: .allUnrecognized, help: "Options of the recipe; see above.")
  var recipe: [String] = []
  @OptionGroup(title: "Federation") var federation: FederationOptions

  @Option(help: "Seed for all random choices.") var seed: UInt64 = 1

  @Option(help: ArgumentHelp("Number of threads (default: one per core).", valueName: "count"))
  var threads: Int?

  func validate() throws {
    guard let lengths = NumberList.numbers(bits), Set(lengths).count == lengths.count,
      lengths.allSatisfy({ [8, 16, 32, 64].contains($0) })
    else { throw ValidationError("--bits must be one or more of 8, 16, 32 and 64, not '\(bits)'") }
    guard
      [depths, dims].allSatisfy({ text in
        NumberList.numbers(text).map { $0.count == 4 && $0.allSatisfy { $0 > 0 } } ?? false
      })
    else { throw ValidationError("--depths and --dims must be four numbers above 0") }
    let chosen = try settings()
    guard federation.clients > 1 || chosen.recipe.proximity == 0 else {
      throw ValidationError("--proximity requires --clients above 1")
    }
    let rules = [chosen.recipe.classCodes, chosen.adversarialClassCodes]
    guard classes != nil || (without.isEmpty && !rules.contains(.codewords)) else {
      throw ValidationError(
        "--without, --class-codes codewords and --adversarial-class-codes codewords require "
          + "--classes"
      )
    }
    guard ModelInput.sides.contains(size) else {
      throw ValidationError("--size must be 32 to 512 pixels, not \(size)")
    }
    guard (0...100_000).contains(epochs), (0...100_000).contains(adversarialEpochs),
      epochs + adversarialEpochs > 0
    else {
      throw ValidationError("--epochs and --adversarial-epochs must be 0 or more, and not both 0")
    }
    guard NetworkThreads.accepted.contains(threads ?? 1) else {
      throw ValidationError("--threads must be 1 to 64")
    }
    guard (0.01...1e6).contains(minutes ?? 1) else {
      throw ValidationError("--minutes must be 0.01 to 1000000")
    }
  }

  // MARK: - The plan

  /// Returns the settings of the recipe. With a code space, classes have fixed codewords in all
  /// stages.
  func settings() throws -> RecipeSettings {
    var settings = try RecipeSettings(options: recipe)
    if classes != nil {
      settings.recipe.classCodes = .codewords
      settings.adversarialClassCodes = .codewords
    }
    return settings
  }

  private func plan(_ folder: PictureFolder) throws -> TrainingPlan {
    guard let lengths = NumberList.numbers(bits), let depths = NumberList.numbers(depths),
      let dims = NumberList.numbers(dims)
    else { throw ValidationError("--bits, --depths and --dims must be lists of numbers") }
    let configuration = try NetworkConfiguration(
      channels: 1, depths: depths, dims: dims, bits: lengths.reduce(0, +))
    var settings = try settings()
    settings.recipe.heads = lengths
    settings.recipe.seed = seed
    settings.recipe.codewords = folder.codewords
    var attacked = settings.adversarialRecipe
    attacked.stage = 1
    let stages: [TrainingPlan.Stage] = [
      .init(name: "clean", epochs: epochs, recipe: settings.recipe),
      .init(name: "adversarial", epochs: adversarialEpochs, recipe: attacked),
    ].filter { $0.epochs > 0 }
    var plan = TrainingPlan(configuration: configuration, side: size, stages: stages)
    plan.seed = seed
    plan.layerScale = Float(settings.layerScale)
    plan.lanes = NetworkThreads.count(threads)
    federation.apply(to: &plan)
    return plan
  }

  /// The options that determine the result.
  private func description(_ plan: TrainingPlan) throws -> String {
    [
      "--data \(dataset) --split \(split.rawValue) --bits \(bits)",
      "--size \(size) --depths \(depths) --dims \(dims) --epochs \(epochs)",
      "--adversarial-epochs \(adversarialEpochs)",
      `init`.map { "--init \($0.lastPathPart)" }.joined(separator: " "),
      classes.map { "--classes \($0.lastPathPart)" } ?? "",
      without.map { "--without '\($0)'" }.joined(separator: " "), try settings().options,
      federation.description,
      "--seed \(seed) --threads \(plan.lanes)",
    ].filter { !$0.isEmpty }.joined(separator: " ")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    return try await runLongJob { try train(output) }
  }

  private func train(_ output: Output) throws -> ExitStatus {
    let codeSpace = try classes.map { try CodeSpace(path: $0) }
    if let unknown = without.first(where: { name in
      !(codeSpace?.classes.contains { $0.name == name } ?? false)
    }) {
      throw CommandFailure(
        .usage, "\(classes ?? "") does not contain the class '\(unknown)' of --without")
    }
    let folder = try PictureFolder(
      directory: data, split: split, seed: seed, codeSpace: codeSpace, leavingOut: Set(without))
    let plan = try plan(folder)
    output.remark(
      "\(data): \(folder.trainingImages.count) training pictures, "
        + "\(folder.testImages.count) test pictures, "
        + printable(folder.classes.joined(separator: ", ")))
    if let remark = folder.splitRemark { output.remark(remark) }
    try OutputPaths.check([plot], inputs: `init`)
    let runFolder = try RunFolder(path: out)
    let initial = `init`.isEmpty ? nil : try InitialModel(`init`)
    for remark in initial?.remarks(folder, dataset: dataset) ?? [] {
      output.remark(printable(remark))
    }
    let set = try folder.load(side: size, isCancelled: { Interruption.happened })
    let parameters =
      try initial.map {
        try $0.file.adapted(
          to: plan.configuration, codeLengths: plan.stages[0].recipe.heads,
          layerScale: plan.layerScale,
          seed: seed)
      }
      ?? HashNetwork.initialParameters(
        plan.configuration, layerScale: plan.layerScale, seed: seed)
    let run = try TrainingRun(
      plan: plan, description: description(plan), set: set,
      images: try folder.trainingImages(holdingOut: federation.holdOut),
      parameters: parameters, folder: runFolder, resumes: resume)
    if plan.clients > 1 { try runFolder.write(clients(of: run, folder), to: "clients.jsonl") }
    if run.isFinished {
      try finishAgain(run, plan, initial, folder, set, runFolder, output)
    } else if run.hasBegun {
      output.remark("continuing from \(runFolder.checkpointPath)")
    }
    let progress = TrainingLine(output)
    let deadline = minutes.map { Instant.now + Duration.seconds($0 * 60) }
    try run.run(
      observer: { report, done in
        progress.show(report, done: done)
        let isLate = deadline.map { Instant.now > $0 } ?? false
        return !isLate && !Interruption.happened
      },
      epochDone: { progress.done($0) },
      stageDone: { stage, parameters in
        progress.end()
        try finish(stage, parameters, plan, initial, folder, set, runFolder, output)
      })
    if let plot {
      let curves = LossCurves.svg(try runFolder.log())
      try Runtime.disk.write([UInt8](curves.utf8), to: plot, mode: AtomicFile.sharedMode)
    }
    if !run.isFinished {
      progress.end()
      output.remark(
        "stopped; continue from \(runFolder.checkpointPath) with --resume and the same options")
      return .interrupted
    }
    return .success
  }

  /// The seed and the pictures of each client, with which real owners can repeat the training.
  private func clients(of run: TrainingRun, _ folder: PictureFolder) -> [UInt8] {
    run.parts.enumerated().flatMap { client, part in
      let line: JSONObject = [
        "seed": .string("\(run.plan.seed(ofClient: client, run.plan.stages[0]))"),
        "pictures": .array(part.map { .string(folder.pictures[$0].path) }),
      ]
      return (line.line + "\n").utf8
    }
  }

  private var dataset: String { data.absolutePath.lastPathPart }

  private func fileName(_ stage: TrainingPlan.Stage, _ bits: Int) -> String {
    "\(stage.name)-\(bits).safetensors"
  }

  /// The training has finished: only writes models of the last stage if they are missing.
  private func finishAgain(
    _ run: TrainingRun, _ plan: TrainingPlan, _ initial: InitialModel?, _ folder: PictureFolder,
    _ set: TrainingSet, _ runFolder: RunFolder, _ output: Output
  ) throws {
    for (number, stage) in plan.stages.enumerated() {
      let missing = stage.recipe.heads.map { fileName(stage, $0) }
        .filter { !Runtime.disk.exists("\(out)/\($0)") }
      guard let first = missing.first else { continue }
      guard number == plan.stages.count - 1 else {
        throw CommandFailure(
          .notFound,
          "\(out)/\(first) is missing, and the checkpoint has no parameters of that stage",
          advice: "train again in another folder")
      }
      output.remark("\(out)/\(first) is missing; writing the models of the last stage again")
      try finish(stage, run.parameters, plan, initial, folder, set, runFolder, output)
      return
    }
    output.remark("\(runFolder.checkpointPath) belongs to a finished training; nothing to do")
  }

  private func finish(
    _ stage: TrainingPlan.Stage, _ parameters: [Float], _ plan: TrainingPlan,
    _ initial: InitialModel?, _ folder: PictureFolder, _ set: TrainingSet, _ runFolder: RunFolder,
    _ output: Output
  ) throws {
    let classes = JSONValue(folder.classes).text
    var metadata = [
      ModelFile.Field.side: "\(size)", ModelFile.Field.classes: classes,
      ModelFile.Field.dataset: dataset,
      ModelFile.Field.split: split.rawValue, ModelFile.Field.splitSeed: "\(seed)",
      ModelFile.Field.splitDigest: folder.splitDigest,
      ModelFile.Field.stage: stage.name,
      ModelFile.Field.training: try description(plan),
      ModelFile.Field.preprocessing: ModelFile.preprocessing,
    ]
    metadata[ModelFile.Field.ancestors] = try initial?.descent
    metadata[ModelFile.Field.codeSpace] = folder.codeSpace?.name
    if folder.codeSpace != nil {
      metadata[ModelFile.Field.codewords] = folder.codewords.map { "\($0)" }.joined(separator: ",")
    }
    let whole = ModelFile(
      configuration: plan.configuration, parameters: parameters, metadata: metadata,
      codeLengths: stage.recipe.heads)
    // Figures are meaningful only in comparison with this baseline.
    var pixels: NearestPixels?
    for (index, bits) in stage.recipe.heads.enumerated() {
      let model = try whole.withProjection(index)
      let name = fileName(stage, bits)
      var options = ModelEvaluation.Options()
      options.attack = nil
      options.measuresPixels = pixels == nil
      options.lanes = plan.lanes
      let evaluation = try ModelEvaluation(model, set: set, folder: folder, options: options)
      pixels = evaluation.pixels ?? pixels
      try runFolder.write(try model.encoded(precision: .single), to: name)
      report(evaluation, of: "\(out)/\(name)", stage, bits, pixels, output)
    }
  }

  private func report(
    _ evaluation: ModelEvaluation, of path: String, _ stage: TrainingPlan.Stage, _ bits: Int,
    _ pixels: NearestPixels?, _ output: Output
  ) {
    let clean = evaluation.clean
    let chance = evaluation.shuffled
    func text(_ value: Double?) -> String { Units.fixed(value ?? 0, digits: 3) }
    output.print(
      "\(path)  mAP@100 \(text(clean.cut(100)?.hashing)) "
        + "(information retrieval: \(text(clean.cut(100)?.retrieval))); "
        + "pixels \(text(pixels?.cut(100)?.hashing)), chance \(text(chance.cut(100)?.hashing))"
    )
    output.emit([
      "type": "model", "path": .string(path), "stage": .string(stage.name),
      "bits": JSONValue(bits), "map_at_100": JSONValue(clean.cut(100)?.hashing ?? 0),
      "map_at_1000": JSONValue(clean.cut(1000)?.hashing ?? 0),
      "pixel_map_at_100": JSONValue(pixels?.cut(100)?.hashing ?? 0),
      "shuffled_map_at_100": JSONValue(chance.cut(100)?.hashing ?? 0),
    ])
  }
}

/// The initial model of a training, or the mean of several.
private struct InitialModel {
  let file: ModelFile
  private let ancestors: [ModelFile.Ancestor]

  /// Reads at least one model, and averages their parameters.
  init(_ paths: [String]) throws {
    var files: [ModelFile] = []
    var ancestors: [ModelFile.Ancestor] = []
    for path in paths {
      let (file, bytes) = try ModelFile.read(path)
      for ancestor in file.descent(digest: sha256(bytes).hex) where !ancestors.contains(ancestor) {
        ancestors.append(ancestor)
      }
      files.append(file)
    }
    file = try ModelFile.mean(of: files)
    self.ancestors = ancestors
  }

  func remarks(_ folder: PictureFolder, dataset: String) -> [String] {
    ancestors.compactMap { $0.remark(of: folder, dataset: dataset) }
  }

  /// The ancestors as JSON, in the format of model files.
  var descent: String {
    get throws { try ModelFile.text(of: ancestors) }
  }
}
