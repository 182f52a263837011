import ArgumentParser
import Base
import ModelCommands

/// The command `sfmedir-learn`.
public struct LearnCommand: AsyncParsableCommand {
  public static let configuration = CommandConfiguration(
    commandName: "sfmedir-learn",
    abstract: "Train the networks of the search, alone or with other hospitals.",
    discussion: """
      Commands that call a cluster use the configuration and the login of 'sfmedir'.

      EXAMPLE
        sfmedir-learn model train --data tmri/ --split group --bits 16 --out run/
        sfmedir-learn campaign start terms.json
      """,
    version: "sfmedir-learn \(Build.version) (\(Build.kind))",
    subcommands: [
      LocalModelCommand.self, BenchCommand.self, CampaignCommand.self, FederationCommand.self,
    ])

  public init() {}
}
