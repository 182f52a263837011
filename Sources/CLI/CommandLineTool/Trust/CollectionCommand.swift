import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct CollectionCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "collection",
    abstract: "Group images that share a key and its grants.",
    discussion: """
      New images go to the collection 'default', which no other site can open, unless 'upload \
      --collection' or a rule in the owner's configuration names another.

      EXAMPLE
        sfmedir admin collection add research
        sfmedir admin collection move research 0f3a5c81d2e1
      """,
    subcommands: [GrantListCommand.self, CollectionAddCommand.self, CollectionMoveCommand.self])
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

  @Argument(help: "The collection: NAME or OWNER:NAME.") var collection: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let request = GrantRequest(collection: calls.cluster.configuration.collection(collection))
    let key = try await calls.call(
      KeyControlMethods.addCollection, request, during: "adding \(printable(collection))")
    try await calls.waitForDaemons()
    output.emit("key", key)
    output.print(
      "\(printable(key.scope)) is ready; make a backup now, because older ones lack its key")
    return .success
  }
}

struct CollectionMoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "move",
    abstract: "Move images of this owner to a collection.",
    discussion: """
      Slices that were stored together move together. To share them, name all of them.

      EXAMPLE
        sfmedir admin collection move research 0f3a5c81d2e1

      JSON: the lines of 'sfmedir rm', with moved instead of removed.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection's name.") var collection: String
  @Argument(help: "The images' ids.") var ids: [IDPrefix]

  func execute(_ output: Output) async throws -> ExitStatus {
    let owner = try await connection.remote(.imageOwner, output)
    let named = ids.map { Array($0.range.lowerBound.bytes.prefix(6)) }
    return try await ImageBatch.move.run(ids, IDCompletion(owner), output) {
      try await owner.call(
        ImageOwnerMethods.moveImage,
        MoveImageRequest(fileID: $0, collection: collection, named: named)
      ).files
    }
  }
}
