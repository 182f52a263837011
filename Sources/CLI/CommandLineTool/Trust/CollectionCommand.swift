import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct CollectionCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "collection",
    abstract: "Group series that share a key and its grants.",
    discussion: """
      New series go to the collection 'default', which no other site can open, unless 'upload \
      --collection' or a rule in the owner's configuration names another. \
      'sfmedir admin grant list' shows the collections.

      EXAMPLE
        sfmedir admin collection add research
        sfmedir admin collection move research ef3a5c81d2e1
      """,
    subcommands: [CollectionAddCommand.self, CollectionMoveCommand.self])
}

struct CollectionAddCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Make a collection with a key of its own.",
    discussion: """
      EXAMPLE
        sfmedir admin collection add research

      JSON: one line {"type":"key"} as in 'sfmedir admin keys rotate'.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection: NAME or SITE:NAME.") var collection: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let request = GrantRequest(collection: collection)
    let key = try await calls.call(
      KeyControlMethods.addCollection, request, during: "adding \(printable(collection))")
    try await calls.waitForDaemons()
    output.emit("key", key)
    output.print(
      "\(printable(key.scope)) is ready")
    return .success
  }
}
