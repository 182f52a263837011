import ArgumentParser
import Base
import ClusterClient
import Messages
import SiteClient
import Terminal

struct CollectionMoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "move",
    abstract: "Move series of your site to a collection.",
    discussion: """
      A series moves as a whole, and later files follow it. The id of a patient or a study moves \
      all its series. The command waits for the check of their pixels. It names what must stay at \
      this site, and then exits with 1.

      EXAMPLE
        sfmedir admin collection move research ef3a5c81d2e1

      JSON: the lines of 'sfmedir rm', with moved instead of removed.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection's name.") var collection: String
  @OptionGroup var targets: ListedTargets

  func validate() throws { try targets.requireOne() }

  func execute(_ output: Output) async throws -> ExitStatus {
    let owner = try await connection.site(.imageOwner, output)
    let command = owner.command
    let progress = ProgressLine(output)
    return try await ChangeBatch.move.run(
      targets.resolved(at: owner, for: .change, output), as: command, output
    ) {
      if collection != "default" {
        try await owner.awaitPixelCheck(of: $0) {
          progress.show("checking the pixels of \($0) series")
        }
        progress.end()
      }
      return try await owner.move($0, to: collection)
    }
  }
}
