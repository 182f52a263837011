import ArgumentParser

/// The command `sfmedir-lab model`, whose subcommands evaluate and attack hash networks, and fit
/// the map of descriptors.
package struct ModelStudiesCommand: AsyncParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "model", abstract: "Evaluate and attack hash networks, as the paper does.",
    subcommands: [ModelEvalCommand.self, ModelAttackCommand.self, ModelFitMapCommand.self])

  package init() {}
}
