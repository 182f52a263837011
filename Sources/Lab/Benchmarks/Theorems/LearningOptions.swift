import ArgumentParser
import HashTraining
import ModelCommands
import Terminal

/// The option that names the models for the tests of theorems 1 and 5, and these two tests.
struct LearningOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "The models of --data: PREFIX-{group,random}-{clean,adversarial}.safetensors.",
      valueName: "prefix"))
  var models = "cluster/lab/models/tmri"

  static let bits = 16

  /// Tests theorem 1 by gradient inversion on the pictures in the folder `data`. Blocks its thread.
  func inversion(data: String, seed: UInt64, _ output: Output) throws -> Finding {
    let (model, folder) = try read(data, .group, "clean")
    let set = try folder.load(side: model.side) { Interruption.happened }
    let experiment = LeakExperiment(
      model: model, set: set, secret: folder.trainingImages, known: folder.testImages, seed: seed)
    var finding = try experiment.run(LeakScenario.all, progress: output.remark).finding()
    finding.warning = Self.warning(model, folder)
    return finding
  }

  /// Tests theorem 5 by attacking queries from the folder `data`. Blocks its thread.
  func distances(data: String, seed: UInt64, _ output: Output) throws -> Finding {
    var distances = AttackDistances(dataset: String(data.split(separator: "/").last ?? "/"))
    var warning: String?
    for split in [SplitProtocol.group, .random] {
      for training in AttackDistances.Training.allCases {
        output.remark("attacking the \(training) model of the \(split) split")
        let (model, folder) = try read(data, split, training.rawValue)
        warning = warning ?? Self.warning(model, folder)
        let queries = try AttackDistances.measure(
          model, folder, queryCount: training.queryCount, seed: seed)
        distances.models.append(.init(split: split, training: training, queries: queries))
      }
    }
    var finding = distances.finding()
    finding.warning = warning
    return finding
  }

  private static func warning(_ model: ModelFile, _ folder: PictureFolder) -> String? {
    guard model.metadata[ModelFile.Field.splitDigest] != folder.splitDigest else { return nil }
    return "the models were trained on other pictures or another split, and may have seen these "
      + "test pictures"
  }

  private func read(
    _ data: String, _ split: SplitProtocol, _ training: String
  ) throws -> (ModelFile, PictureFolder) {
    let path = "\(models)-\(split)-\(training).safetensors"
    let model = try ModelFile.read(path, bits: Self.bits)
    try model.checkMakesCodes()
    return (model, try PictureFolder(directory: data, split: split, seed: model.splitSeed))
  }
}
