import Campaigns
import DeepHash
import Glibc

/// The network and the recipes that the terms of a campaign describe.
public struct CampaignPlan: Sendable {
  public let terms: Terms
  public let configuration: NetworkConfiguration
  public let parameterCount: Int
  /// One for each stage, without the member's seed.
  public let recipes: [TrainingRecipe]

  /// - Parameter recipes: the options of each stage. The other keys of the terms complete them.
  public init(terms: Terms, recipes: [TrainingRecipe]) throws(TermsError) {
    precondition(recipes.count == terms.stages.count, "\(recipes.count) recipes")
    guard
      let configuration = try? NetworkConfiguration(
        channels: 1, depths: terms.depths, dims: terms.dims, bits: terms.bits),
      ParameterLayout(configuration).parameterCount <= Terms.maximumParameters
    else {
      throw TermsError(
        key: "network", reason: "has more than \(Terms.maximumParameters) parameters")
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
    self.recipes = recipes.enumerated().map { number, recipe in
      var recipe = recipe
      recipe.heads = [terms.bits]
      recipe.classCodes = codewords.isEmpty ? .equidistant : .codewords
      recipe.codewords = codewords
      // `model train` gives its adversarial stage the number 1, also without a clean stage.
      recipe.stage = number + (terms.stages[0].isAdversarial ? 1 : 0)
      return recipe
    }
  }

  /// The number of steps in a round of a member that has this many training pictures.
  func steps(stage: Int, pictures: Int) -> Int {
    switch terms.stages[stage].work {
    case .epochs(let count): count * (pictures / recipes[stage].batchSize)
    case .steps(let count): count
    }
  }

  /// How strictly a member judges the model at a position.
  ///
  /// A stage that starts from a trained model raises the learning rate again, so the figure falls
  /// at first. That lasts a tenth of the stage, or twice the warm-up, and at least two rounds.
  package func strictness(stage: Int, position: Int, pictures: Int) -> Veto.Strictness {
    let (rounds, steps) = (terms.stages[stage].rounds, steps(stage: stage, pictures: pictures))
    // A closing order has the moving average. It is worse than the best model if the first half of
    // the stage still has weight in it, estimated here for three members.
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
