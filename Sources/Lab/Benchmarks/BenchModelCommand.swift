import ArgumentParser
import Base
import DeepHash
import SearchBench
import Terminal
import TrainingSteps

struct BenchModelCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "model",
    abstract:
      "Measure inference and training of the network that makes hash codes.",
    discussion: """
      Uses random parameters and pictures. A training step consists of forward pass, losses, \
      backward pass and AdamW. 'make bench WHAT=model' measures PyTorch and ONNX Runtime in the \
      same run.

      EXAMPLE
        sfmedir-lab bench model --net atto40 --size 128 --threads 1 --json

      JSON: one line with latency_1_ms (median), latency_1_p99_ms, infer_images_per_s, \
      train_images_per_s, attack_ms (one PGD step on a batch), mega_multiply_adds (per picture), \
      train_gflops (counting three forward passes per picture), sgemm_gflops (the peak of square \
      matrix products with the same number of threads), gflops_fraction, threads, build, version, \
      date, machine.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Option(
    help: "Network: atto40 (dims 40 to 320) or small32 (32 to 256), both with depths 2,2,6,2.")
  var net = "atto40"
  @Option(help: ArgumentHelp("Width and height of the pictures.", valueName: "pixels")) var size =
    128
  @Option(help: "Pictures in a batch.") var batch = 32
  @Option(help: "Threads for batches and training.") var threads = 1
  @Option(help: ArgumentHelp("Minimum duration of each measurement.", valueName: "s")) var seconds =
    3.0

  private static let nets = ["atto40": [40, 80, 160, 320], "small32": [32, 64, 128, 256]]

  func validate() throws {
    guard Self.nets[net] != nil else { throw ValidationError("--net must be atto40 or small32") }
    guard (32...1024).contains(size), (2...512).contains(batch), (1...64).contains(threads),
      (0.1...600).contains(seconds)
    else {
      throw ValidationError(
        "--size must be 32 to 1024, --batch 2 to 512, --threads 1 to 64, --seconds 0.1 to 600")
    }
  }

  /// The timings of inference, training and attack, and the machine's peak rate to compare them
  /// with.
  private struct Measured {
    var single: RepeatedMeasurement
    var inference: RepeatedMeasurement
    var training: RepeatedMeasurement
    var attack: RepeatedMeasurement
    /// The peak rate of matrix products, in floating-point operations per second.
    var peak: Double
  }

  private static let attackSteps = 3

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    let configuration = try NetworkConfiguration(
      channels: 1, depths: [2, 2, 6, 2], dims: Self.nets[net] ?? [], bits: 16)
    try report(measure(configuration), configuration, output)
    return .success
  }

  private func measure(_ configuration: NetworkConfiguration) throws -> Measured {
    let parameters = HashNetwork.initialParameters(configuration, layerScale: 0.5, seed: 1)
    let elements = size * size
    var random = SplitMix64(seed: 2)
    let pixels = (0..<2 * batch * elements).map { _ in Float(random.next() >> 56) / 255 }
    let network = try TrainableNetwork(
      configuration: configuration, parameters: parameters, height: size, width: size,
      lanes: threads)
    let images = Array(pixels[..<(batch * elements)])
    let set = TrainingSet(
      labels: (0..<2 * batch).map { $0 % 4 }, classes: ["a", "b", "c", "d"], side: size
    ) { number, out in
      _ = out.initialize(from: pixels[number * elements..<(number + 1) * elements])
    }
    let model = try HashNetwork(configuration: configuration, parameters: parameters)
    let image = Array(pixels[..<elements])
    let single = try measure(repeats: 50) {
      _ = try model.forward(batch: image, count: 1, height: size, width: size)
    }
    let inference = measure(repeats: 3) { _ = network.outputs(of: images) }
    let training = try measureTraining(network, set)
    var attack = HashAttack()
    attack.steps = Self.attackSteps
    let code = [Float](repeating: 1, count: configuration.bits)
    let attacked = measure(repeats: 1) {
      _ = attack.run(
        against: network, on: set, images: Array(0..<batch),
        codes: [[Float]](repeating: code, count: batch), direction: .away, seed: 1)
    }
    let peak = MatrixPeak.operations(threads: threads, products: 40) { body in
      RepeatedMeasurement(repeats: 3, minimumSeconds: 0, body).seconds[0]
    }
    return Measured(
      single: single, inference: inference, training: training, attack: attacked, peak: peak)
  }

  /// Measures training. Each timed run is an epoch of two batches.
  private func measureTraining(
    _ network: TrainableNetwork, _ set: TrainingSet
  ) throws -> RepeatedMeasurement {
    var recipe = TrainingRecipe()
    recipe.batchSize = batch
    recipe.augmentation = .none
    recipe.dropPath = 0
    let trainer = try HashTrainer(
      network: network, set: set, images: Array(0..<2 * batch), recipe: recipe)
    var epoch = 0
    return try measure(repeats: 2) {
      _ = try trainer.run(epoch: epoch, of: 1000) { _, _ in true }
      epoch += 1
    }
  }

  private func report(
    _ measured: Measured, _ configuration: NetworkConfiguration, _ output: Output
  ) {
    let single = measured.single
    let inferring = Double(batch) / measured.inference.median
    let learning = Double(2 * batch) / measured.training.median
    let attacking = measured.attack.median / Double(Self.attackSteps) * 1e3
    let operations = Double(configuration.multiplyAdds(height: size, width: size))
    let trainOperations = 6 * operations * learning
    let peak = measured.peak
    var report = BenchReport()
    report.add("net", .string(net))
    report.add("size", size)
    report.add("batch", batch)
    report.add("threads", threads)
    report.add("latency_1_ms", single.median * 1e3, "one picture, median", digits: 2, "ms")
    report.add(
      "latency_1_p99_ms", single.percentile(99) * 1e3, "one picture, 99 %", digits: 2, "ms")
    report.add("infer_images_per_s", inferring, "batch of \(batch)", "pictures/s")
    report.add("train_images_per_s", learning, "training, batch of \(batch)", "pictures/s")
    report.add("attack_ms", attacking, "one step of an attack, batch of \(batch)", "ms")
    report.add("mega_multiply_adds", operations / 1e6)
    report.add("train_gflops", trainOperations / 1e9, "training", "GFLOP/s")
    report.add("sgemm_gflops", peak / 1e9, "matrix products", "GFLOP/s")
    report.add("gflops_fraction", trainOperations / peak, "share of that in training", digits: 2)
    report.show("\(net), \(size) x \(size), \(Units.count(threads, "thread"))", to: output)
  }

  private func measure(repeats: Int, _ body: () throws -> Void) rethrows -> RepeatedMeasurement {
    try RepeatedMeasurement(repeats: repeats, minimumSeconds: seconds, body)
  }
}
