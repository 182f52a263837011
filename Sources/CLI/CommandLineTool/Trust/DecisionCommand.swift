import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Glibc
import Messages
import RPC
import Terminal

struct DecisionCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "decision",
    abstract: "List and sign what takes several officers.",
    discussion: """
      The first officer runs the command, which opens a decision and signs it. Others sign \
      within a day. The first officer then runs the same command again. To reject a decision, do \
      not sign it.

      EXAMPLE
        sfmedir admin decision list
        sfmedir admin decision sign 5f0c91ab
      """,
    subcommands: [DecisionListCommand.self, DecisionSignCommand.self],
    defaultSubcommand: DecisionListCommand.self)
}

extension Decision {
  fileprivate func show(to output: Output) {
    output.emit([
      "type": "decision", "id": .string(id.hex), "statement": .string(statement),
      "requested_by": .string(requestedBy),
      "signed_by": .array(signatures.map { .string($0.officer) }), "needed": JSONValue(needed),
      "complete": .bool(isComplete), "expires_at_milliseconds": JSONValue(expiresAtMilliseconds),
    ])
    output.print(printable("\(id.hex)  \(statement)"))
    output.print(
      printable(
        "          \(progress)\(signers.isEmpty ? "" : " (\(signers))"); open until "
          + "\(Units.time(milliseconds: expiresAtMilliseconds))"
      ))
    if isComplete {
      output.print(printable("          \(requestedBy) can run the command again now"))
    }
  }
}

struct DecisionListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the open decisions.",
    discussion: """
      EXAMPLE
        sfmedir admin decision list

      JSON: a line {"type":"decision"} for each with id, statement, requested_by, signed_by, \
      needed, complete, expires_at_milliseconds.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let decisions = try await calls.list(
      TrustMethods.listDecisions, Empty(), during: "listing the decisions")
    for decision in decisions { decision.show(to: output) }
    if decisions.isEmpty { output.print("no decision is open") }
    return .success
  }
}

struct DecisionSignCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "sign",
    abstract: "Sign a decision with your key.",
    discussion: """
      At a terminal it shows the decision and asks first.

      EXAMPLE
        sfmedir admin decision sign 5f0c91ab

      JSON: one line with the keys of 'sfmedir admin decision list'.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The decision's id.") var id: String

  var waitsForEvents: Bool { true }

  func validate() throws {
    guard [UInt8](hex: id)?.count == 4 else {
      throw ValidationError("a decision's id has 8 hexadecimal digits")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let decision = try await calls.decision([UInt8](hex: id) ?? [])
    if isatty(STDIN_FILENO) == 1, !output.json {
      output.print(printable("\(decision.requestedBy) asks to \(decision.statement)"))
      output.print("type 'yes' to sign")
      guard readLine() == "yes" else { throw CommandFailure(.interrupted, "not signed") }
    }
    let signed = try await calls.sign(decision)
    signed.show(to: output)
    if !signed.isComplete { output.print("          another officer must sign it too") }
    return .success
  }
}
