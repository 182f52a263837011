/// The settings of a training.
public struct TrainingRecipe: Sendable {
  /// How the codes of the classes, M, are chosen, and with them u.
  public enum ClassCodeRule: String, Sendable, CaseIterable {
    /// Computed from the network's codes after every batch (paper, Algorithm 1). Warm-up epochs use
    /// equidistant codes.
    case refreshed
    /// Computed once from the network's codes at the start of the stage. u_j is the code of its
    /// class.
    case frozen
    /// Codes with the largest possible distances; see ``ClassCodes/equidistant(classes:bits:)``.
    case equidistant
    /// Fixed codewords of a code space; see ``TrainingRecipe/codewords``. Codes of networks that
    /// are trained with them can be compared.
    case codewords
  }

  /// Lengths of the codes that are trained together on one trunk.
  public var heads = [16]
  public var batchSize = 32
  public var optimizer = Optimizer.Kind.adamW
  public var weightDecay = 0.05
  public var schedule = LearningRateSchedule()
  /// Largest norm of the gradient. Longer gradients are scaled down.
  public var clipNorm = 5.0
  /// Probability of skipping the last block. It decreases linearly towards the first block
  /// (stochastic depth, Huang et al., 2016).
  public var dropPath = 0.05
  /// Decay per step of the moving average of the parameters, or 0 for no average.
  public var averageDecay = 0.0
  public var augmentation = Augmentation()
  public var loss = HashLoss()
  /// Creates adversarial images of each batch. Nil trains only on clean images.
  public var attack: HashAttack?
  public var classCodes = ClassCodeRule.refreshed
  /// For ``ClassCodeRule/codewords``: the number of the codeword for each class of the training
  /// set.
  public var codewords: [Int] = []
  /// Number of epochs at the start of a stage in which ``ClassCodeRule/refreshed`` keeps
  /// equidistant codes.
  public var warmEpochs = 4
  /// Weight mu of the distance to the parameters at the start of a federation's round: (mu / 2)
  /// |theta - theta_0|^2 (FedProx, Li et al., 2020).
  public var proximity = 0.0
  public var seed: UInt64 = 1
  /// Number of the stage. Each stage has its own random numbers.
  public var stage = 0

  public init() {}

  /// Whether the stage starts with warm-up epochs. Only training on clean pictures has them,
  /// because attacks need codes of the network.
  var beginsWithEquidistantCodes: Bool { attack == nil && warmEpochs > 0 }

  /// Number of outputs of the network: the sum over all heads.
  public var outputCount: Int { heads.reduce(0, +) }
  var headOutputs: [Range<Int>] {
    heads.indices.map { heads[..<$0].reduce(0, +)..<heads[...$0].reduce(0, +) }
  }
}

/// Why training cannot start or continue.
public enum TrainingError: Error, Sendable, Equatable, CustomStringConvertible {
  case notFinite(what: String, epoch: Int, batch: Int?)
  case tooFewImages(count: Int, batchSize: Int)
  case clientWithTooFewImages(client: Int, count: Int, batchSize: Int)
  case classWithoutImages(String)
  case oneClass
  case tooManyClasses(count: Int, bits: Int)

  public var description: String {
    switch self {
    case .notFinite(let what, let epoch, let batch):
      "the \(what) is not a finite number at epoch \(epoch + 1)"
        + (batch.map { ", batch \($0 + 1)" } ?? "") + ": "
        + "a smaller learning rate may help"
    case .tooFewImages(let count, let batchSize):
      "\(count) training pictures are fewer than one batch of \(batchSize)"
    case .clientWithTooFewImages(let client, let count, let batchSize):
      "client \(client + 1) has \(count) training pictures, fewer than one batch of \(batchSize): "
        + "use fewer clients, smaller batches or less label skew"
    case .classWithoutImages(let name): "the class \(name) has no training pictures"
    case .tooManyClasses(let count, let bits):
      "codes of \(bits) bits are too short for \(count) classes"
    case .oneClass: "all training pictures belong to one class; at least two classes are needed"
    }
  }
}
