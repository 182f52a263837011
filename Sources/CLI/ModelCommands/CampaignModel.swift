import ArgumentParser
import Base
import Campaigns
import DeepHash
import HashTraining
import Terminal

/// The network of a campaign: its recipes, its first parameters and its model file.
package struct CampaignModel: Sendable {
  package let plan: CampaignPlan
  private let layerScale: Float

  /// Checks the network and the recipes of the terms.
  package init(_ terms: Terms) throws {
    do {
      let options = try terms.stages.indices.map { try StageOptions.read(terms, stage: $0) }
      layerScale = Float(options[0].learning.layerScale)
      plan = try CampaignPlan(
        terms: terms, recipes: zip(options, terms.stages).map { $0.recipe(of: $1) })
    } catch { throw CommandFailure(.badInput, "\(error)") }
  }

  package var parameterCount: Int { plan.parameterCount }

  /// - Parameter parent: the model file that `begins_with` names, or nil for a seed.
  package func firstParameters(parent: [UInt8]?) throws -> [Float] {
    if case .seed(let seed) = plan.terms.beginsWith {
      return HashNetwork.initialParameters(plan.configuration, layerScale: layerScale, seed: seed)
    }
    do {
      return try read(parent).adapted(to: plan.configuration, layerScale: layerScale, seed: 1)
    } catch { throw CommandFailure(model: error) }
  }

  /// The model file for the result of a stage.
  package func file(parameters: [Float], stage: Int, parent: [UInt8]?) throws -> [UInt8] {
    let terms = plan.terms
    guard terms.stages.indices.contains(stage), parameters.count == parameterCount,
      parameters.allSatisfy(\.isFinite)
    else { throw CommandFailure(.badInput, "the parameters do not fit the terms of \(terms.name)") }
    var metadata = [
      ModelField.side: "\(terms.inputSide)", ModelField.dataset: "campaign \(terms.name)",
      ModelField.classes: JSONValue.array(terms.classes.map { .string($0.name) }).text,
      ModelField.stage: terms.stages[stage].isAdversarial ? "adversarial" : "clean",
      ModelField.training: "stage \(terms.stages[stage].name) of the terms \(terms.digest.hex)",
      ModelField.preprocessing: ModelFile.preprocessing,
    ]
    metadata[ModelField.codeSpace] = terms.codeSpace
    let codewords = terms.classes.compactMap(\.number).map { "\($0)" }
    if !codewords.isEmpty { metadata[ModelField.codewords] = codewords.joined(separator: ",") }
    if case .model = terms.beginsWith {
      let model = try read(parent)
      metadata[ModelField.ancestors] = try ModelFile.text(
        of: model.descent(digest: sha256(parent ?? []).hex))
    }
    return try ModelFile(
      configuration: plan.configuration, parameters: parameters, metadata: metadata
    ).encoded(precision: .single)
  }

  private func read(_ parent: [UInt8]?) throws -> ModelFile {
    guard let parent, case .model(let version) = plan.terms.beginsWith,
      sha256(parent).hex.hasPrefix(version)
    else { throw CommandFailure(.badInput, "the model is not the one that begins_with names") }
    do { return try ModelFile(safetensors: parent) } catch {
      throw CommandFailure(.badInput, "the model of begins_with: \(error)")
    }
  }
}

/// The options of `model train` that a stage of the terms may have.
private struct StageOptions: ParsableCommand {
  static let configuration = CommandConfiguration(helpNames: [])

  @OptionGroup var learning: LearningOptions
  @OptionGroup var losses: LossOptions
  @OptionGroup var views: ViewOptions
  @OptionGroup var proximity: ProximityOption

  static func read(_ terms: Terms, stage number: Int) throws(TermsError) -> Self {
    let stage = terms.stages[number]
    // One at a time first, so that an error names its key.
    for argument in stage.recipeArguments {
      let name = argument.dropFirst(2).prefix { $0 != "=" }.replacing("-", with: "_")
      let key = "stages[\(number)].\(name)"
      _ = try parse([argument], key: key)
      if ["adversarial_rate", "adversarial_class_codes", "warm_epochs"].contains(name) {
        throw TermsError(
          key: key, reason: "has no effect: each stage has its own rate, and class codes are fixed")
      }
    }
    return try parse(stage.recipeArguments, key: "stages[\(number)]")
  }

  private static func parse(_ arguments: [String], key: String) throws(TermsError) -> Self {
    do { return try parse(arguments) } catch {
      // The parser's own options, such as that for a completion script, end with success.
      let isOwn = exitCode(for: error).isSuccess
      throw TermsError(
        key: key, reason: isOwn ? "is unknown" : "is refused: \(printable(message(for: error)))")
    }
  }

  func recipe(of stage: Terms.Stage) -> TrainingRecipe {
    var recipe = TrainingRecipe()
    learning.apply(to: &recipe)
    losses.apply(to: &recipe)
    views.apply(to: &recipe)
    recipe.proximity = proximity.mu
    if stage.isAdversarial { recipe.attack = losses.attack }
    return recipe
  }
}
