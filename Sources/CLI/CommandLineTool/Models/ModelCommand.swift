import ArgumentParser

struct ModelCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "model",
    abstract: "Fetch the encoder of the search, or the text detector.",
    discussion: """
      Owners and users read the files that their configuration names \
      (docs/operate/change-the-model.md). \
      The program sfmedir-learn trains networks.

      EXAMPLE
        sfmedir admin model fetch
      """,
    subcommands: [ModelFetchCommand.self])
}
