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
      --collection' or a rule in the owner's configuration names another. 'sfmedir grant list' \
      lists the collections.

      EXAMPLE
        sfmedir collection add research
        sfmedir collection move research 0f3a5c...e1
      """,
    subcommands: [GrantListCommand.self, CollectionAddCommand.self, CollectionMoveCommand.self])
}

struct CollectionAddCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Make a collection with a key of its own.",
    discussion: """
      EXAMPLE
        sfmedir collection add research

      JSON: one line {"type":"key"} as in 'sfmedir keys rotate'.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection: NAME or OWNER:NAME.") var collection: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let request = GrantRequest(collection: calls.cluster.configuration.collection(collection))
    let key = try await calls.call(
      KeyControlMethods.addCollection, request, during: "adding \(printable(collection))")
    try await calls.waitForDaemons()
    output.emit(key.line)
    output.print(
      "\(printable(key.scope)) is ready; make a backup now, because older ones lack its key")
    return .success
  }
}

struct CollectionMoveCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "move",
    abstract: "Move images of this owner to a collection.",
    discussion: """
      EXAMPLE
        sfmedir collection move research 0f3a5c...e1

      JSON: the lines of 'sfmedir rm', with moved instead of removed.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection's name.") var collection: String
  @Argument(help: "The images' ids.") var ids: [ImageIDArgument]

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    let owner = try cluster.imageOwner()
    return try await ImageBatch.move.run(ids, output) {
      _ = try await connection.callOwner(
        owner, ImageOwnerMethods.moveImage, MoveImageRequest(imageID: $0, collection: collection))
    }
  }
}

struct StudyCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "study",
    abstract: "List, download, send and remove studies; withhold patients.",
    discussion: """
      EXAMPLE
        sfmedir study withhold --patient 4711
      """,
    subcommands: [
      StudyGetCommand.self, StudySendCommand.self, StudyRemoveCommand.self,
      StudyWithholdCommand.self, StudyReleaseCommand.self,
    ])
}

struct PatientOption: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "The DICOM patient id, or the value of the tag 'patient'.", valueName: "id"))
  var patient: String

  func set(withheld: Bool, _ connection: ConnectionOptions, _ output: Output) async throws
    -> ExitStatus
  {
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    let reply: WithholdReply
    do {
      reply = try await connection.callOwner(
        cluster.imageOwner(), ImageOwnerMethods.withholdPatient,
        WithholdRequest(patient: patient, withheld: withheld),
        timeout: .seconds(connection.timeout ?? 600))
    } catch {
      throw CommandFailure(
        error, during: withheld ? "withholding the patient" : "releasing the patient")
    }
    output.emit(["type": "patient", "withheld": .bool(withheld), "images": JSONValue(reply.images)])
    let count = Units.count(Int(clamping: reply.images), "image")
    output.print(
      withheld
        ? "\(count) withheld, and later ones of this patient"
        : "\(count) released; they stay in their collection")
    if reply.images == 0 { output.remark("this owner has no image of that patient; check the id") }
    return reply.images == 0 ? .notFound : .success
  }
}

struct StudyWithholdCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "withhold",
    abstract: "End sharing and training for a patient.",
    discussion: """
      Moves the patient's images to the collection 'default' and keeps them there, later uploads \
      too. Your own site still finds them. If your site has several owners, run it for each.

      EXAMPLE
        sfmedir study withhold --patient 4711

      JSON: one line {"type":"patient"} with withheld, images.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @OptionGroup var patient: PatientOption

  func execute(_ output: Output) async throws -> ExitStatus {
    try await patient.set(withheld: true, connection, output)
  }
}

struct StudyReleaseCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "release",
    abstract: "Allow a withheld patient's images to be shared again.",
    discussion: """
      EXAMPLE
        sfmedir study release --patient 4711

      JSON: one line {"type":"patient"} with withheld, images.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @OptionGroup var patient: PatientOption

  func execute(_ output: Output) async throws -> ExitStatus {
    try await patient.set(withheld: false, connection, output)
  }
}
