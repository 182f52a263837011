import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Messages
import RPC
import Terminal

struct GrantCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "grant",
    abstract: "Open collections to other sites.",
    discussion: """
      A site always opens its own collections. Other sites search and open only what is granted \
      to them, and only after one of their officers has accepted it.

      EXAMPLE
        sfmedir admin collection add research
        sfmedir admin grant add research north
        sfmedir admin grant accept main:research
      """,
    subcommands: [
      GrantListCommand.self, GrantAddCommand.self, GrantWithdrawCommand.self,
      GrantAcceptCommand.self,
    ],
    defaultSubcommand: GrantListCommand.self)
}

extension Grant {
  fileprivate var receiver: String { node.isEmpty ? "the site \(site)" : node }
}

struct GrantListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List your site's collections and grants, given and received.",
    discussion: """
      EXAMPLE
        sfmedir admin grant list

      JSON: for each collection a line {"type":"collection"} with collection, and lines \
      {"type":"grant"} with \(Grant.keys).
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let reply = try await calls.call(
      KeyControlMethods.listGrants, Empty(), during: "listing the grants")
    var table = Table([
      .init("collection"), .init("granted to"), .init("by"), .init("since"), .init("accepted by"),
    ])
    for collection in reply.collections {
      output.emit(["type": "collection", "collection": .string(collection)])
      let grants = reply.grants.filter { $0.collection == collection }
      if grants.isEmpty { table.add([collection, "no other site", "-", "-", "-"]) }
      for grant in grants {
        output.emit("grant", grant)
        table.add([
          collection, grant.receiver, grant.grantedBy,
          Units.time(milliseconds: grant.grantedAtMilliseconds),
          grant.acceptedBy.isEmpty ? "not accepted" : grant.acceptedBy,
        ])
      }
    }
    output.print(table)
    return .success
  }
}

struct GrantAddCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Offer a collection to another site.",
    discussion: """
      EXAMPLE
        sfmedir admin grant add research north
        sfmedir admin grant add main:research north/mu-2

      JSON: one line {"type":"grant"} with \(Grant.keys).
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection: NAME or SITE:NAME.") var collection: String
  @Argument(help: "A site, or one user's daemon as SITE/NAME.") var receiver: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let request = GrantRequest(
      collection: collection, receiver: receiver)
    let grant = try await calls.call(
      KeyControlMethods.addGrant, request, during: "granting \(printable(collection))")
    try await calls.waitForDaemons(.durable)
    output.emit("grant", grant)
    output.print(
      printable(
        grant.acceptedBy.isEmpty
          ? "\(grant.collection) is offered to \(grant.receiver); an officer there runs"
            + " 'sfmedir admin grant accept \(grant.collection)'"
          : "\(grant.collection) is open to \(grant.receiver)"))
    return .success
  }
}

struct GrantWithdrawCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "withdraw",
    abstract: "End a grant that your site has given or accepted.",
    discussion: """
      With a receiver, the command ends your site's grant and rotates the collection's key. The \
      masters refuse the other site at once, and it never gets the key of new files. Files that it \
      has fetched stay with it.

      Without a receiver, it withdraws your acceptance of another site's collection. Its files \
      leave your results at once. You can accept it again while it is offered.

      EXAMPLE
        sfmedir admin grant withdraw research north
        sfmedir admin grant withdraw south:teaching

      JSON: one line {"type":"grant"} with \(Grant.keys).

      Exit codes: 0; 66 there is no such grant; 75 a master has not confirmed its end.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The collection: NAME or SITE:NAME.") var collection: String
  @Argument(help: "A site, or one user's daemon as SITE/NAME.") var receiver: String?

  func validate() throws {
    guard receiver != nil || collection.contains(":") else {
      throw ValidationError("name the receiver, or another site's collection as SITE:NAME")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    guard let receiver else {
      return try await GrantAcceptCommand.answer(collection, accepts: false, connection, output)
    }
    let calls = try await connection.trustCalls(output)
    let request = GrantRequest(
      collection: collection, receiver: receiver)
    let grant: Grant
    do {
      grant = try await calls.call(
        KeyControlMethods.withdrawGrant, request, during: "withdrawing \(printable(collection))")
    } catch let failure as CommandFailure where failure.status == .notFound {
      // An earlier attempt may have ended the grant, but not yet at the masters.
      try await calls.waitForDaemons(.allMasters)
      throw failure
    }
    try await calls.waitForDaemons(.allMasters)
    output.emit("grant", grant)
    output.print(
      printable("\(grant.collection) is closed to \(receiver) and has a new key")
    )
    return .success
  }
}

struct GrantAcceptCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "accept",
    abstract: "Let your site search and open a collection that another site offers.",
    discussion: """
      Its files then appear in your results, and your daemons decode them.

      EXAMPLE
        sfmedir admin grant accept main:research

      JSON: one line {"type":"grant"} with \(Grant.keys).
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The collection: SITE:NAME.") var collection: String

  func execute(_ output: Output) async throws -> ExitStatus {
    try await Self.answer(collection, accepts: true, connection, output)
  }

  fileprivate static func answer(
    _ collection: String, accepts: Bool, _ connection: ConnectionOptions, _ output: Output
  ) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let grant = try await calls.call(
      KeyControlMethods.answerGrant, AnswerGrantRequest(collection: collection, accepts: accepts),
      during: "answering the offer of \(printable(collection))")
    try await calls.waitForDaemons(accepts ? .durable : .allMasters)
    output.emit("grant", grant)
    output.print(printable("\(grant.collection) is \(accepts ? "open" : "closed") to your site"))
    return .success
  }
}
