import Base
import Campaigns
import DeepHash
import HashTraining
import Terminal
import TrainingSteps

/// Builds the network that a campaign trains, from the file that defines the campaign (its terms).
/// It supplies the network's initial parameters, and turns trained parameters into a model file.
package struct CampaignModel: Sendable {
  package let plan: CampaignPlan
  private var layerScale: Float { plan.layerScale }

  /// Creates the description of the network that a campaign trains, from `terms`, the campaign's
  /// definition. Throws if the network or the training settings in it are invalid.
  package init(_ terms: CampaignTerms) throws {
    do { plan = try CampaignPlan(terms) } catch { throw CommandFailure(.badInput, "\(error)") }
  }

  package var parameterCount: Int { plan.parameterCount }

  /// Returns the network's parameters with which a campaign begins: random ones, or those of an
  /// existing model. `parent` has the bytes of the model file that the campaign's definition names
  /// in the key `begins_with`, or is nil if that key names a random seed.
  package func firstParameters(parent: [UInt8]?) throws -> [Float] {
    if case .seed(let seed) = plan.terms.beginsWith {
      return HashNetwork.initialParameters(plan.configuration, layerScale: layerScale, seed: seed)
    }
    do {
      return try read(parent).adapted(to: plan.configuration, layerScale: layerScale, seed: 1)
    } catch { throw CommandFailure(model: error) }
  }

  /// Returns the bytes of the model file for the `parameters` with which a stage of the campaign's
  /// training has ended. `stage` is that stage's index. `parent` has the bytes of the model file
  /// with which the campaign began, or is nil if it began with random parameters.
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
