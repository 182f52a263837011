/// The hyperparameters of one stage of training: code lengths, optimizer, losses and attack.
public struct TrainingRecipe: Sendable {
  /// The rule that chooses the hash code that the network should learn for each class (M in the
  /// paper). It also decides which code the losses use for each training picture (u in the paper):
  /// the network's latest code for that picture, or the code of the picture's class.
  public enum ClassCodeRule: String, Sendable, CaseIterable {
    /// The hash code that the network should learn for each class is computed again after every
    /// batch, from the network's codes for the pictures (paper, Algorithm 1). The first epochs use
    /// fixed codes that lie far apart instead.
    case refreshed
    /// The hash code that the network should learn for each class is computed once, from the
    /// network's codes at the start of a stage of training. The losses then use that code in place
    /// of each picture's own latest code.
    case frozen
    /// The network learns a fixed hash code for each class, with the largest possible distances
    /// between these codes; see ``ClassCodes/equidistant(classes:bits:)``.
    case equidistant
    /// The network learns for each class the fixed hash code that a code space gives it; see
    /// ``TrainingRecipe/codewords``. Codes of networks that are trained for one code space can be
    /// compared.
    case codewords
  }

  /// The length in bits of each hash code that the network learns. Each length has its own output
  /// layer, and all share the layers before it.
  public var heads = [16]
  public var batchSize = 32
  public var optimizer = Optimizer.Kind.adamW
  public var weightDecay = 0.05
  public var schedule = LearningRateSchedule()
  /// The largest Euclidean norm of a training step's gradient. Longer gradients are scaled down.
  public var clipNorm = 5.0
  /// The probability that training skips the network's last block. It decreases linearly towards
  /// the first block (stochastic depth, Huang et al., 2016).
  public var dropPath = 0.05
  /// The factor by which the moving average of the network's parameters decays in each training
  /// step, or 0 to keep no average.
  public var averageDecay = 0.0
  public var augmentation = Augmentation()
  public var loss = HashLoss()
  /// The attack that makes adversarial images of each batch, or nil to train only on clean images.
  public var attack: HashAttack?
  public var classCodes = ClassCodeRule.refreshed
  /// The number that each class of the training set has in a code space, which selects the fixed
  /// hash code that the network learns for it. Only the rule ``ClassCodeRule/codewords`` uses these
  /// numbers.
  public var codewords: [Int] = []
  /// The number of epochs at the start of a stage in which the rule ``ClassCodeRule/refreshed``
  /// still trains towards fixed codes that lie far apart. Afterwards it computes the classes' codes
  /// from the network's outputs.
  public var warmEpochs = 4
  /// The weight mu of the penalty for leaving the parameters with which a federation's round began:
  /// (mu / 2) |theta - theta_0|^2 (FedProx, Li et al., 2020).
  public var proximity = 0.0
  public var seed: UInt64 = 1
  /// The number of the training stage, which gives each stage its own random numbers.
  public var stage = 0

  public init() {}

  /// Whether the stage starts with warm-up epochs. Only training on clean pictures has them,
  /// because attacks need codes of the network.
  var beginsWithEquidistantCodes: Bool { attack == nil && warmEpochs > 0 }

  /// The number of outputs of the network: the sum of the lengths, in bits, of all hash codes that
  /// it learns (``heads``).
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
