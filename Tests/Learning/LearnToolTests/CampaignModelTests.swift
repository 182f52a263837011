import Base
import Campaigns
import DeepHash
import HashTraining
import ModelCommands
import Terminal
import TestScheduling
import Testing
import TrainingSteps

@Suite(.computes) struct CampaignModelTests {
  private func model(_ options: String = #""batch": 4"#, beginsWith: String = "3") throws
    -> CampaignModel
  {
    let text = """
      {"name": "t", "purpose": "p", "contact": "c", "ends": "2099-12-31", "code_space": "space",
       "classes": [{"name": "a", "number": 5}, {"name": "b", "number": 2}], "input_side": 32,
       "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, 8]}, "begins_with": \(beginsWith),
       "stages": [{"name": "adversarial", "rounds": 1, "local_epochs": 1, \(options)}], "bits": 16,
       "aggregation": "secure", "weight_cap": 9, "model_goes_to": "anybody", "hours": 1}
      """
    return try CampaignModel(CampaignTerms(parsing: Array(text.utf8)))
  }

  @Test func stagesHaveTheOptionsOfModelTrain() throws {
    let model = try model(
      #""rate": 1e-5, "attack_steps": 2, "no_flip": true, "proximity": 1, "layer_scale": 0.25"#)
    let recipe = model.plan.recipes[0]
    #expect(recipe.schedule.rate == 1e-5 && recipe.attack?.steps == 2 && recipe.proximity == 1)
    #expect(!recipe.augmentation.flips && recipe.codewords == [5, 2])
    #expect(
      try model.firstParameters(parent: nil)
        == HashNetwork.initialParameters(model.plan.configuration, layerScale: 0.25, seed: 3))
  }

  @Test(arguments: [
    ("batch", "1"), ("rate", "true"), ("loss", "1"), ("zoom", "-1"), ("proximity", "-1"),
    ("out", "1"), ("help", "true"), ("experimental_dump_help", "true"), ("adversarial_rate", "1"),
  ])
  func invalidOptionsAreNamed(key: String, value: String) {
    let failure = #expect(throws: CommandFailure.self) { try model("\"\(key)\": \(value)") }
    #expect(failure?.message.contains("stages[0].\(key) ") == true)
  }

  @Test func theFileHasTheCodewordsOfTheTerms() throws {
    let model = try model()
    let file = try model.file(parameters: model.firstParameters(parent: nil), stage: 0, parent: nil)
    #expect(try ModelFile(safetensors: file).metadata[ModelField.codewords] == "5,2")
  }

  @Test func aSuccessorInheritsFromTheModelThatTheTermsName() throws {
    let parameters = try model().firstParameters(parent: nil)
    let first = try ModelFile(
      safetensors: model().file(parameters: parameters, stage: 0, parent: nil))
    let parent = try first.encoded(precision: .single)
    let next = try model(beginsWith: "\"\(sha256(parent).hex)\"")
    #expect(try next.firstParameters(parent: parent) == parameters)
    let file = try ModelFile(
      safetensors: next.file(parameters: parameters, stage: 0, parent: parent))
    #expect(file.metadata[ModelField.codeSpace] == "space" && file.classes == ["a", "b"])
    #expect(file.ancestors.map(\.digest) == [sha256(parent).hex])
    #expect(throws: CommandFailure.self) {
      try next.firstParameters(parent: first.encoded(precision: .half))
    }
    #expect(throws: CommandFailure.self) {
      try next.file(parameters: [1], stage: 0, parent: parent)
    }
  }
}
