import ArgumentParser

/// The command `sfmedir-lab model`. Its subcommands evaluate and attack the networks that compute
/// hash codes, and fit the fixed mapping with which the descriptors of pictures are computed.
package struct ModelStudiesCommand: AsyncParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "model", abstract: "Evaluate and attack hash networks, as the paper does.",
    subcommands: [ModelEvalCommand.self, ModelAttackCommand.self, ModelFitMapCommand.self])

  package init() {}
}
