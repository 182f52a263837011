import Campaigns
import DeepHash
import Glibc
import TrainingSteps

/// The network's configuration and the hyperparameters of each training stage, as derived from the
/// file that defines a campaign (its terms).
public struct CampaignPlan: Sendable {
  public let terms: CampaignTerms
  public let configuration: NetworkConfiguration
  public let parameterCount: Int
  /// The hyperparameters of each stage of the campaign's training. They lack the random seed, which
  /// each participant sets itself.
  public let recipes: [TrainingRecipe]
  public let layerScale: Float

  /// Builds the network's configuration and each training stage's hyperparameters from `terms`, the
  /// definition of a campaign. Throws if they are invalid. `defaults` supplies the settings that a
  /// stage lacks.
  public init(_ terms: CampaignTerms, defaults: RecipeSettings = RecipeSettings())
    throws(TermsError)
  {
    let settings = try terms.stages.indices.map { number throws(TermsError) in
      try Self.settings(of: terms.stages[number], named: "stages[\(number)]", defaults)
    }
    layerScale = Float(settings[0].layerScale)
    guard
      let configuration = try? NetworkConfiguration(
        channels: 1, depths: terms.depths, dims: terms.dims, bits: terms.bits),
      ParameterLayout(configuration).parameterCount <= CampaignTerms.maximumParameters
    else {
      throw TermsError(
        key: "network", reason: "has more than \(CampaignTerms.maximumParameters) parameters")
    }
    let codewords = terms.classes.compactMap(\.number)
    let count = ClassCodes.codewordCount(bits: terms.bits)
    guard codewords.allSatisfy({ $0 < count }) else {
      throw TermsError(
        key: "classes", reason: "must have numbers below \(count) with \(terms.bits) bits")
    }
    self.terms = terms
    self.configuration = configuration
    parameterCount = ParameterLayout(configuration).parameterCount
    recipes = settings.enumerated().map { number, chosen in
      var recipe = terms.stages[number].isAdversarial ? chosen.adversarialRecipe : chosen.recipe
      recipe.heads = [terms.bits]
      recipe.classCodes = codewords.isEmpty ? .equidistant : .codewords
      recipe.codewords = codewords
      // `model train` gives its adversarial stage the number 1, also without a clean stage.
      recipe.stage = number + (terms.stages[0].isAdversarial ? 1 : 0)
      return recipe
    }
  }

  private static func settings(
    of stage: CampaignTerms.Stage, named name: String, _ defaults: RecipeSettings
  ) throws(TermsError) -> RecipeSettings {
    var settings = defaults
    for (key, value) in stage.recipe.sorted(by: <) {
      func error(_ reason: String) -> TermsError { .init(key: "\(name).\(key)", reason: reason) }
      guard let setting = RecipeSettings.all.first(where: { $0.key == key }) else {
        throw error("is unknown")
      }
      guard !["adversarial_rate", "adversarial_class_codes", "warm_epochs"].contains(key) else {
        throw error("has no effect: each stage has its own rate, and class codes are fixed")
      }
      guard setting.write(&settings, value) else { throw error("must be \(setting.allowed)") }
    }
    return settings
  }

  /// The number of steps in a round of a participant that has this many training pictures.
  func steps(stage: Int, pictures: Int) -> Int {
    switch terms.stages[stage].work {
    case .epochs(let count): count * (pictures / recipes[stage].batchSize)
    case .steps(let count): count
    }
  }

  /// Returns how strictly a participant tests the campaign's model for a loss of retrieval quality,
  /// after `position` rounds of the training stage with the index `stage`. `pictures` is the number
  /// of the participant's training pictures.
  ///
  /// A stage that starts from a trained model raises the learning rate again, so retrieval gets
  /// worse at first. In its first rounds, the test is therefore lenient, or off if the stage trains
  /// with adversarial attacks. This lasts for a tenth of the stage, twice the learning rate's
  /// warm-up, or two rounds, whichever is longest.
  package func strictness(stage: Int, position: Int, pictures: Int) -> Veto.Strictness {
    let rounds = terms.stages[stage].rounds
    let steps = steps(stage: stage, pictures: pictures)
    // A closing order has the moving average. It is worse than the best model if the first half of
    // the stage still has weight in it, estimated here for three participants.
    let lags = pow(terms.stages[stage].averageDecay, 1.5 * Double(rounds * steps)) > 0.1
    let settled: Veto.Strictness = position == rounds && lags ? .lenient : .strict
    if stage == 0, case .seed = terms.beginsWith { return settled }
    let recipe = recipes[stage]
    let warmUpSteps = recipe.schedule.warmUpEpochs * Double(pictures / recipe.batchSize)
    let warmUpRounds = warmUpSteps / Double(max(1, steps))
    let settling = max(2, Double(rounds) / 10, 2 * warmUpRounds)
    if Double(position) > settling.rounded(.up) { return settled }
    return terms.stages[stage].isAdversarial ? .off : .lenient
  }
}
