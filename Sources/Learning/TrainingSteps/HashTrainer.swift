import Base
import CKernels
import DeepHash
import Glibc

/// Trains a hash network on a set of pictures. This is the part of the paper's federated method
/// FCAT that each site runs (Algorithm 1, lines 10 to 24).
///
/// The same seed and number of threads give identical parameters, also if training was interrupted
/// and resumed from ``state``.
public final class HashTrainer {
  public let network: TrainableNetwork
  public let recipe: TrainingRecipe
  let set: TrainingSet
  /// The pictures on which this trainer trains, as indices in its ``TrainingSet``.
  public let images: [Int]

  private var optimizer: Optimizer
  /// Moving average of the parameters, or empty if it is not used.
  private var average: [Float]
  /// The range of each head among the network's outputs.
  let headOutputs: [Range<Int>]
  /// The hash codes that the network has last computed for the training pictures, in one buffer for
  /// each code length that it learns.
  package internal(set) var buffers: [CodeBuffer]
  /// The hash code that the network should learn for each class (M in the paper), for each of its
  /// code lengths (output heads): [head][class][bit]. In a federated training, the caller sets the
  /// codes that all sites share.
  public package(set) var codes: [[[Float]]]

  /// The network's outputs of a batch: [2][image][output], first clean and then adversarial. The
  /// gradients have the same layout.
  let outputs: FloatBuffer
  let gradients: FloatBuffer
  private let lossMemory = HashLoss.Memory()
  /// The batch of the current step.
  private var batch: Batch
  /// The parameters from which ``TrainingRecipe/proximity`` measures the distance.
  private var origin: [Float] = []

  /// The pictures of a step.
  struct Batch: Sendable {
    /// Indices into ``HashTrainer/images``.
    fileprivate(set) var positions: [Int]
    /// Indices in the set.
    fileprivate(set) var images: [Int]
    fileprivate(set) var labels: [Int]

    init(size: Int) {
      positions = [Int](repeating: 0, count: size)
      images = positions
      labels = positions
    }
  }

  /// The losses, gradient norm and learning rate of one training step.
  public struct Step: Sendable {
    public var terms: HashLoss.Terms
    /// The Euclidean norm of the step's gradient before clipping.
    public var gradientNorm: Double
    public var rate: Double
  }

  /// Creates a trainer for some pictures of a set. Throws if they are fewer than one batch.
  ///
  /// `images` are the indices of the training pictures; others are not used. `codes` are the hash
  /// codes that the network should learn for the classes, if the sites of a federated training have
  /// agreed on them: [code length][class][bit]. With nil, the trainer chooses them by the `recipe`.
  public init(
    network: TrainableNetwork, set: TrainingSet, images: [Int], recipe: TrainingRecipe,
    codes: [[[Float]]]? = nil
  ) throws(TrainingError) {
    precondition(
      network.configuration.bits == recipe.outputCount,
      "\(network.configuration.bits) outputs for heads of \(recipe.heads)")
    network.checkFits(set)
    guard images.count >= recipe.batchSize else {
      throw .tooFewImages(count: images.count, batchSize: recipe.batchSize)
    }
    self.network = network
    self.recipe = recipe
    self.set = set
    self.images = images
    optimizer = Optimizer(
      recipe.optimizer, layout: network.layout, weightDecay: Float(recipe.weightDecay))
    average = recipe.averageDecay > 0 ? network.parameters : []
    let count = 2 * recipe.batchSize * recipe.outputCount
    outputs = FloatBuffer(count: count)
    gradients = FloatBuffer(count: count)
    batch = Batch(size: recipe.batchSize)
    headOutputs = recipe.headOutputs
    let labels = set.labels(of: images)
    let classes = set.classes.count
    if let codes {
      self.codes = codes
    } else {
      self.codes = try Self.initialCodes(network, set, images, recipe)
    }
    buffers = []
    // Without warm-up epochs, the buffer starts with the outputs of the network.
    let outputs =
      recipe.classCodes == .refreshed && !recipe.beginsWithEquidistantCodes
      ? network.outputs(of: set, images: images) : []
    for (head, own) in headOutputs.enumerated() {
      let values =
        outputs.isEmpty
        ? labels.flatMap { self.codes[head][$0] }
        : labels.indices.flatMap { image in
          own.map { tanh(outputs[image * recipe.outputCount + $0]) }
        }
      buffers.append(CodeBuffer(values: values, bits: own.count, labels: labels, classes: classes))
    }
    // The attack on the first batch needs these codes before the batch refreshes them.
    if !outputs.isEmpty { self.codes = buffers.map(\.mainstay) }
  }

  /// Returns the hash code that the network should learn for each class at the beginning of a
  /// training stage (M in the paper). The shape is [code length][class][bit], with the code lengths
  /// of the `recipe`. Throws if the codes are too short to give each class its own.
  ///
  /// `images` are the indices in `set` of the stage's training pictures. In a simulated federated
  /// training, these are the pictures of all sites.
  public static func initialCodes(
    _ network: TrainableNetwork, _ set: TrainingSet, _ images: [Int], _ recipe: TrainingRecipe
  ) throws(TrainingError) -> [[[Float]]] {
    let classes = set.classes.count
    if let bits = recipe.heads.first(where: { $0 < 31 && 1 << $0 < classes }) {
      throw .tooManyClasses(count: classes, bits: bits)
    }
    if recipe.classCodes == .codewords {
      precondition(recipe.codewords.count == classes, "\(recipe.codewords.count) codewords")
      return try recipe.heads.map { bits throws(TrainingError) in
        let count = ClassCodes.codewordCount(bits: bits)
        guard recipe.codewords.allSatisfy((0..<count).contains) else {
          throw .tooManyClasses(count: (recipe.codewords.max() ?? 0) + 1, bits: bits)
        }
        return recipe.codewords.map { ClassCodes.codeword($0, bits: bits) }
      }
    }
    guard recipe.classCodes == .frozen else {
      return try recipe.heads.map { bits throws(TrainingError) in
        let codes = ClassCodes.equidistant(classes: classes, bits: bits)
        // `equidistant` searches a limited number of candidates, so it may fail although the length
        // would be sufficient.
        guard Set(codes).count == classes else {
          throw .tooManyClasses(count: classes, bits: bits)
        }
        return codes
      }
    }
    let outputs = network.outputs(of: set, images: images)
    return recipe.headOutputs.map { own in
      let values = images.indices.flatMap { image in
        own.map { outputs[image * recipe.outputCount + $0] }
      }
      return CodeBuffer(
        values: values, bits: own.count, labels: set.labels(of: images), classes: classes
      ).mainstay
    }
  }

  public var batchesPerEpoch: Int { images.count / recipe.batchSize }

  /// The moving average of the network's parameters over the training steps, or the present
  /// parameters if the training keeps no average.
  public var averagedParameters: [Float] { average.isEmpty ? network.parameters : average }

  /// Starts a round of federated training: sets the network to the parameters that all sites share.
  /// The optimizer keeps its running averages of the gradient.
  public func beginRound(_ parameters: [Float]) {
    network.setParameters(parameters)
    origin = recipe.proximity > 0 ? parameters : []
  }

  /// Continues an interrupted round of federated training that started with these parameters. They
  /// become the reference of the penalty for moving away from a round's start
  /// (``TrainingRecipe/proximity``). The network's parameters stay as they are.
  public func resumeRound(_ parameters: [Float]) {
    origin = recipe.proximity > 0 ? parameters : []
  }

  // MARK: - Interruption

  /// The trainer's state for a checkpoint: all that resuming needs, apart from the network's
  /// parameters.
  public struct State: Sendable {
    public var steps: Int
    /// The vectors that a training needs to resume, by name. The optimizer's moments `first` and
    /// `second`, and the parameters' moving `average`, have a value for each parameter, or are
    /// empty if not used. The code length with index N has `buffer.N`, the pictures' latest hash
    /// codes as [image][bit], and `codes.N`, the classes' target codes as [class][bit].
    public var vectors: [String: [Float]]
  }

  public var state: State {
    var vectors = ["first": optimizer.first, "second": optimizer.second, "average": average]
    for head in buffers.indices {
      vectors["buffer.\(head)"] = buffers[head].values
      vectors["codes.\(head)"] = Array(codes[head].joined())
    }
    return State(steps: optimizer.steps, vectors: vectors)
  }

  /// Restores the trainer from a saved state. Returns false, and changes nothing, if the state's
  /// vectors have other names or sizes.
  public func restore(_ state: State) -> Bool {
    guard state.vectors.mapValues(\.count) == self.state.vectors.mapValues(\.count) else {
      return false
    }
    func vector(_ name: String) -> [Float] { state.vectors[name, default: []] }
    optimizer.steps = state.steps
    optimizer.first = vector("first")
    optimizer.second = vector("second")
    average = vector("average")
    let labels = set.labels(of: images)
    let classes = set.classes.count
    for (head, bits) in recipe.heads.enumerated() {
      buffers[head] = CodeBuffer(
        values: vector("buffer.\(head)"), bits: bits, labels: labels, classes: classes)
      let codes = vector("codes.\(head)")
      self.codes[head] = (0..<classes).map { Array(codes[$0 * bits..<($0 + 1) * bits]) }
    }
    return true
  }

  // MARK: - Steps

  /// Trains on the batches of one epoch.
  /// - Parameters:
  ///   - epoch: the index of the epoch within its stage of training, from 0.
  ///   - epochs: number of epochs of the stage, for the learning-rate schedule.
  ///   - first: the batch to start with, after an interruption.
  ///   - agreesOnCodes: whether the classes' target ``codes`` are shared with other sites, so that
  ///     training must not change them.
  ///   - observer: receives the number and the result of each batch. Returns whether to continue.
  /// - Returns: the number of the next batch, or ``batchesPerEpoch`` at the end.
  public func run(
    epoch: Int, of epochs: Double, from first: Int = 0, agreesOnCodes: Bool = false,
    observer: (Int, Step) -> Bool
  ) throws(TrainingError) -> Int {
    let order = order(inEpoch: epoch)
    let batches = batchesPerEpoch
    for batch in first..<batches {
      let position = Double(epoch) + Double(batch) / Double(batches)
      let rate = recipe.schedule.rate(at: position + 1e-3, of: epochs)
      for at in 0..<recipe.batchSize {
        let position = order[batch * recipe.batchSize + at]
        self.batch.positions[at] = position
        self.batch.images[at] = images[position]
        self.batch.labels[at] = set.labels[images[position]]
      }
      let step = try step(epoch: epoch, batch: batch, rate: rate, agreesOnCodes: agreesOnCodes)
      if !observer(batch, step) { return batch + 1 }
    }
    return batches
  }

  /// Returns the pictures that these steps use, each once. Steps count from the first epoch.
  public func images(inSteps steps: Range<Int>) -> [Int] {
    var used: Set<Int> = []
    var step = steps.lowerBound
    while step < steps.upperBound, used.count < images.count {
      let first = step % batchesPerEpoch
      let count = min(batchesPerEpoch - first, steps.upperBound - step)
      let order = order(inEpoch: step / batchesPerEpoch)
      used.formUnion(order[(first * recipe.batchSize)...].prefix(count * recipe.batchSize))
      step += count
    }
    return used.sorted().map { images[$0] }
  }

  private func order(inEpoch epoch: Int) -> [Int] {
    var random = TrainingRandom.numbers(recipe.seed, .order, [recipe.stage, epoch])
    return images.indices.shuffled(using: &random)
  }

  /// Trains on the pictures in ``batch``.
  private func step(
    epoch: Int, batch number: Int, rate: Double, agreesOnCodes: Bool
  ) throws(TrainingError) -> Step {
    forward(batch, number: epoch * batchesPerEpoch + number)
    refreshBuffers(epoch: epoch)
    if recipe.classCodes == .refreshed && !agreesOnCodes {
      for (head, buffer) in buffers.enumerated() {
        ClassCodes.putMainstay(sums: buffer.signSums, counts: buffer.counts, into: &codes[head])
      }
    }
    let terms = loss(batch.labels, lossMemory)
    guard terms.total.isFinite else {
      throw .notFinite(what: "loss", epoch: epoch, batch: number)
    }
    backward(recipe.batchSize)
    let gradient = network.collectGradient()
    let values = network.network.values.pointer
    let mu = Float(recipe.proximity)
    for at in origin.indices { gradient[at] += mu * (values[at] - origin[at]) }
    let norm = sfmedir_sum_of_squares(gradient, network.parameterCount).squareRoot()
    guard norm.isFinite else {
      throw .notFinite(what: "gradient", epoch: epoch, batch: number)
    }
    if norm > recipe.clipNorm {
      let factor = Float(recipe.clipNorm / norm)
      for at in 0..<network.parameterCount { gradient[at] *= factor }
    }
    optimizer.step(values, gradient: gradient, rate: Float(rate), lanes: network.laneCount)
    network.network.fold(lanes: network.laneCount)
    if !average.isEmpty {
      // At first a larger share, or the average would consist mostly of the initial parameters.
      let share = max(1 - recipe.averageDecay, 1 / Double(optimizer.steps + 1))
      average.withUnsafeMutableBufferPointer {
        sfmedir_move_towards(values, Float(share), $0.baseAddress, network.parameterCount)
      }
    }
    return Step(terms: terms, gradientNorm: norm, rate: rate)
  }

  /// Runs the network on one batch of training pictures, and throws if an output is NaN or
  /// infinite. This detects a network that has diverged in the latest training step, which that
  /// step does not notice itself. `epoch` only goes into the error.
  public func checkGivesNumbers(epoch: Int) throws(TrainingError) {
    let outputs = network.outputs(of: set, images: Array(images.prefix(recipe.batchSize)))
    if !outputs.allSatisfy(\.isFinite) {
      throw .notFinite(what: "network's output", epoch: epoch, batch: nil)
    }
  }

  /// Stores the new codes of the batch in the buffers.
  private func refreshBuffers(epoch: Int) {
    guard recipe.classCodes == .refreshed,
      !recipe.beginsWithEquidistantCodes || epoch >= recipe.warmEpochs
    else { return }
    for (head, own) in headOutputs.enumerated() {
      for (at, position) in batch.positions.enumerated() {
        let row = outputs.pointer + at * recipe.outputCount + own.lowerBound
        buffers[head].replace(position) { tanh(row[$0]) }
      }
    }
  }
}
