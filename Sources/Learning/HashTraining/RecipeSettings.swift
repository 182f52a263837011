import TrainingSteps

/// The settings of a training that a person chooses: as options of `sfmedir-learn model train`, or
/// as keys of a training stage in the JSON file that defines a campaign.
public struct RecipeSettings: Sendable {
  /// One training setting: its key, its help, and functions that read and write it as text. The key
  /// is the setting's name in the JSON file that defines a campaign, such as `warm_up` for the
  /// option `--warm-up`.
  public struct Setting: Sendable {
    public let key: String
    public let help: String
    /// A description of the values that this setting accepts, for messages.
    public let allowed: String
    public let read: @Sendable (RecipeSettings) -> String
    /// Parses a text and stores it as this setting's value. Returns false if the value is not
    /// allowed.
    public let write: @Sendable (inout RecipeSettings, String) -> Bool
  }

  /// The hyperparameters for training on unchanged pictures, without adversarial attacks.
  public var recipe = TrainingRecipe()
  public var layerScale = 0.5
  private var attackSteps = 3
  private var attackStepSize = 4.0
  private var attackRadius = 8.0
  private var ownAdversarialRate: Double?
  private var ownAdversarialCodes: TrainingRecipe.ClassCodeRule?

  /// The allowed values for how much an adversarial attack changes a pixel, in one step (step size)
  /// and in total (radius). The unit is 1/255 of the range from black to white.
  public static let pixelChanges = 0.001...255.0

  public init() {}

  public var adversarialRate: Double {
    get { ownAdversarialRate ?? recipe.schedule.rate }
    set { ownAdversarialRate = newValue }
  }

  public var adversarialClassCodes: TrainingRecipe.ClassCodeRule {
    get { ownAdversarialCodes ?? recipe.classCodes }
    set { ownAdversarialCodes = newValue }
  }

  private var isUnflipped: Bool {
    get { !recipe.augmentation.flips }
    set { recipe.augmentation.flips = !newValue }
  }

  /// The hyperparameters for the adversarial stage of training: those of ``recipe``, with an attack
  /// on each batch, and with this stage's own learning rate and its own rule for the classes'
  /// target codes.
  public var adversarialRecipe: TrainingRecipe {
    var recipe = recipe
    var attack = HashAttack()
    attack.steps = attackSteps
    attack.stepSize = Float(attackStepSize / 255)
    attack.radius = Float(attackRadius / 255)
    recipe.attack = attack
    recipe.schedule.rate = adversarialRate
    recipe.classCodes = adversarialClassCodes
    return recipe
  }

  public static let all: [Setting] = [
    .init("batch", \.recipe.batchSize, 2...4096, "Pictures in a batch"),
    .init("optimizer", \.recipe.optimizer, "Optimizer"),
    .init("rate", \.recipe.schedule.rate, 1e-12...10, "Highest learning rate"),
    .init("adversarial_rate", \.adversarialRate, 1e-12...10, "That of adversarial training"),
    .init("schedule", \.recipe.schedule.shape, "Learning rate schedule"),
    .init("warm_up", \.recipe.schedule.warmUpEpochs, 0...1e6, "Epochs until the highest rate"),
    .init("weight_decay", \.recipe.weightDecay, 0...1, "Weight decay of kernels and matrices"),
    .init("clip", \.recipe.clipNorm, 1e-6...1e6, "Largest gradient norm"),
    .init("drop_path", \.recipe.dropPath, 0...0.999, "Probability of skipping the last block"),
    .init("average_decay", \.recipe.averageDecay, 0...0.999999, "Decay of the moving average"),
    .init("layer_scale", \.layerScale, 1e-9...10, "Initial layer scale"),
    .init("loss", \.recipe.loss.original, "Loss L_ori"),
    .init("adversarial_loss", \.recipe.loss.adversarial, "Loss L_adl"),
    .init("lambda", \.recipe.loss.lambda, 0...1e6, "Weight of L_adl"),
    .init("phi", \.recipe.loss.phi, 0...1e6, "Weight of L_quant"),
    .init("chi", \.recipe.loss.chi, 0...1e6, "Weight of L_bit"),
    .init("class_codes", \.recipe.classCodes, "Codes of the classes"),
    .init("adversarial_class_codes", \.adversarialClassCodes, "Those of adversarial training"),
    .init("warm_epochs", \.recipe.warmEpochs, 0...1_000_000, "Epochs with equidistant codes"),
    .init("attack_steps", \.attackSteps, 1...1000, "Steps of each attack"),
    .init("attack_step_size", \.attackStepSize, pixelChanges, "Size of a step, in 255ths"),
    .init("attack_radius", \.attackRadius, pixelChanges, "Largest change of a pixel, in 255ths"),
    .init("no_flip", \.isUnflipped, "Do not mirror pictures", "true or false") { Bool($0) },
    .init("rotation", \.recipe.augmentation.rotationDegrees, 0...180, "Largest turn, in degrees"),
    .init("shift", \.recipe.augmentation.shift, 0...1, "Largest shift, as a share of the side"),
    .init("zoom", \.recipe.augmentation.scale, 0...0.999, "Largest change of size"),
    .init("contrast", \.recipe.augmentation.contrast, 0...1, "Largest change of contrast"),
    .init("brightness", \.recipe.augmentation.brightness, 0...1, "Largest change of brightness"),
    .init("proximity", \.recipe.proximity, 0...1e6, "FedProx: penalty for leaving a round's model"),
  ]
}

extension RecipeSettings.Setting {
  fileprivate typealias Path<Value> = any WritableKeyPath<RecipeSettings, Value> & Sendable

  fileprivate init<Value: SendableMetatype>(
    _ key: String, _ path: Path<Value>, _ help: String, _ allowed: String,
    parse: @escaping @Sendable (String) -> Value?
  ) {
    self.key = key
    self.help = help
    self.allowed = allowed
    read = { "\($0[keyPath: path])".lowercased() }
    write = { settings, text in parse(text).map { settings[keyPath: path] = $0 } != nil }
  }

  fileprivate init<Number: Comparable & LosslessStringConvertible & Sendable>(
    _ key: String, _ path: Path<Number>, _ range: ClosedRange<Number>, _ help: String
  ) {
    self.init(key, path, help, "\(range.lowerBound) to \(range.upperBound)") {
      Number($0).flatMap { range.contains($0) ? $0 : nil }
    }
  }

  fileprivate init<Word: RawRepresentable<String> & CaseIterable & Sendable>(
    _ key: String, _ path: Path<Word>, _ help: String
  ) {
    self.init(key, path, help, Word.allCases.map(\.rawValue).joined(separator: " or ")) {
      Word(rawValue: $0)
    }
  }
}
