import TrainingSteps

/// What clients compute in a round, and what the attacker sees of it.
struct LeakScenario: Sendable, Equatable {
  enum View: String, Sendable {
    case client = "one client"
    case sum = "sum of 3"
    case masked = "masked upload"
  }

  var view = View.client
  var isTrained = false
  var batchSize = 1
  /// The number of AdamW steps that a client makes. If it is nil, a client sends one gradient, as
  /// in the paper's Eq. 7.
  var adamSteps: Int?

  static let bestCase = Self()
  static let sum = Self(view: .sum)
  static let trained = Self(isTrained: true)
  static let masked = Self(view: .masked)
  /// The scenarios whose updates are most like those of a real round.
  static let realistic = [false, true].map { Self(isTrained: $0, batchSize: 8, adamSteps: 4) }
  static let all: [Self] =
    [
      bestCase, sum, masked, trained, Self(view: .sum, isTrained: true), Self(batchSize: 16),
      Self(view: .sum, batchSize: 2, adamSteps: 1),
    ] + realistic

  var clientCount: Int { view == .client ? 1 : 3 }
  var picturesPerClient: Int { batchSize * (adamSteps ?? 1) }
  /// The number of pictures that one attack tries to recover.
  var victimCount: Int { picturesPerClient * (view == .sum ? clientCount : 1) }

  /// The cells that name the scenario in a table: the model, the attacker's view and the update.
  var cells: [String] {
    [
      isTrained ? "trained" : "initial", view.rawValue,
      adamSteps.map { "AdamW, \($0) x \(batchSize)" } ?? "gradient of \(batchSize)",
    ]
  }

  func recipe(bits: Int) -> TrainingRecipe {
    var recipe = TrainingRecipe()
    recipe.heads = [bits]
    recipe.batchSize = batchSize
    recipe.optimizer = adamSteps == nil ? .sgd : .adamW
    recipe.loss.original = .central
    recipe.classCodes = .equidistant
    recipe.schedule.shape = .constant
    recipe.schedule.warmUpEpochs = 0
    recipe.augmentation = .none
    recipe.dropPath = 0
    recipe.weightDecay = 0
    return recipe
  }
}
