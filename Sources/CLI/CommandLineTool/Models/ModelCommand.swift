import ArgumentParser
import ModelCommands

struct ModelCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "model",
    abstract: "Fetch and train the networks of the search.",
    discussion: """
      Owners and users read the files that their configuration names (docs/change-the-model.md).

      EXAMPLE
        sfmedir admin model fetch
        sfmedir admin model train --data tmri/ --split group --bits 16 --out run/
      """,
    subcommands: [ModelFetchCommand.self] + LocalModelCommands.all)
}
