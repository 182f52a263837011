import ArgumentParser
import DeepHash
import HashTraining
import LearnTool
import TestScheduling
import Testing

@testable import ModelCommands

@Suite(.computes) struct ArgumentTests {
  private func command(_ line: String) throws -> any ParsableCommand {
    try LearnCommand.parseAsRoot(line.split(separator: " ").map(String.init))
  }

  private func parse<Command>(_ line: String, _: Command.Type) throws -> Command {
    try #require(try command(line) as? Command)
  }

  private func exitCode(_ line: String) -> Int32? {
    do {
      _ = try command(line)
      return nil
    } catch {
      return LearnCommand.exitCode(for: error).rawValue
    }
  }

  @Test func federationOptions() throws {
    let train = try parse(
      "model train --data d --out o --clients 3 --fraction 0.5 --local-epochs 2 --unweighted "
        + "--label-skew 0.5 "
        + "--proximity 0.1", ModelTrainCommand.self)
    var plan = TrainingPlan(
      configuration: try NetworkConfiguration(
        channels: 1, depths: [1, 1, 1, 1], dims: [8, 8, 8, 8], bits: 8), side: 32, stages: [])
    train.federation.apply(to: &plan)
    #expect(plan.clients == 3 && plan.fraction == 0.5 && plan.localEpochs == 2)
    #expect(!plan.weighted && plan.labelSkew == 0.5)
    #expect(try train.settings().recipe.proximity == 0.1)
  }

  @Test func aRecipeCanBeRepeatedFromItsDescription() throws {
    let line = "model train --rate=0.01 --data d --no-flip --optimizer sgd --out o --batch 8"
    let chosen = try parse(line, ModelTrainCommand.self).settings()
    #expect(chosen.adversarialRecipe.schedule.rate == 0.01 && chosen.recipe.optimizer == .sgd)
    #expect(!chosen.recipe.augmentation.flips && chosen.recipe.batchSize == 8)
    for settings in [chosen, RecipeSettings()] {
      let again = try RecipeSettings(
        options: settings.options.split(separator: " ").map(String.init))
      #expect(again.options == settings.options)
    }
    for wrong in ["--rat 1", "--rate", "--rate nan", "--batch 1", "--loss other", "word"] {
      #expect(exitCode("model train --data d --out o \(wrong)") == 64)
    }
  }

  @Test func anAttackIsGivenIn255ths() throws {
    let line = "model train --data d --out o --attack-steps 7 --attack-step-size 51"
    let chosen = try parse(line + " --attack-radius 102", ModelTrainCommand.self).settings()
    let attack = try #require(chosen.adversarialRecipe.attack)
    #expect(attack.steps == 7 && attack.stepSize == 0.2 && attack.radius == 0.4)
    #expect(chosen.recipe.attack == nil)
  }

  @Test(arguments: [
    "model train --data d --out o --bits 12",
    "model train --data d --out o --epochs 0 --adversarial-epochs 0", "model train --data d",
    "model train --data d --out o --clients 0", "model train --data d --out o --fraction 0.5",
    "model train --data d --out o --local-epochs 2", "model train --data d --out o --unweighted",
    "model train --data d --out o --label-skew 0.5", "model train --data d --out o --proximity 0.1",
    "model compact m --data d", "federation measure",
  ]) func usageErrorsExitWith64(_ line: String) { #expect(exitCode(line) == 64) }

  @Test func allCommandsHaveJSONAndAnExample() {
    let all = LearnCommand.configuration.subcommands.flatMap { $0.configuration.subcommands }
    #expect(all.count == 16)
    for command in all {
      let help = command.helpMessage(columns: 100)
      for part in ["--json", "EXAMPLE", "JSON: ", "sfmedir-learn "] {
        #expect(help.contains(part), "\(command)")
      }
    }
  }
}
