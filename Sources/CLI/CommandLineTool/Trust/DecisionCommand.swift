import ArgumentParser
import Base
import Cases
import ClusterClient
import Enrollment
import Glibc
import Messages
import RPC
import Terminal

struct DecisionCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "decision",
    abstract: "List the open decisions that take several officers, or sign one.",
    discussion: """
      The first officer runs the command, which opens a decision and signs it. Others sign \
      within a day. The first officer then runs the same command again. To reject a decision, do \
      not sign it. Before you sign an erasure, you see its patients and studies.

      EXAMPLE
        sfmedir admin decision
        sfmedir admin decision --sign 5f0c91ab

      JSON: a line {"type":"decision"} for each open decision, or for the signed one, with id, \
      statement, requested_by, signed_by, needed, complete, expires_at_milliseconds. Before a \
      signed erasure: the lines of its patients, as in 'sfmedir rm', or those of its studies, as \
      in 'sfmedir admin retention'.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(
    help: ArgumentHelp(
      "Sign this decision with your key. At a terminal it is shown first, and you confirm.",
      valueName: "id"))
  var sign: String?

  var waitsForEvents: Bool { sign != nil }

  func validate() throws {
    if let sign { _ = try Self.decisionID(sign) }
  }

  private static func decisionID(_ text: String) throws -> DecisionID {
    guard let id = DecisionID(hex: text) else {
      throw ValidationError("a decision's id has 8 hexadecimal digits")
    }
    return id
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    if let sign { return try await signDecision(Self.decisionID(sign), calls, output) }
    let decisions = try await calls.list(
      TrustMethods.listDecisions, Empty(), during: "listing the decisions")
    for decision in decisions { decision.show(to: output) }
    if decisions.isEmpty { output.print("no decision is open") }
    return .success
  }

  private func signDecision(
    _ id: DecisionID, _ calls: TrustCalls, _ output: Output
  ) async throws -> ExitStatus {
    let decision = try await calls.decision(id)
    if let (site, ids) = decision.erasure {
      let sheet = PatientSheet(output: output)
      if site == calls.cluster.person.site,
        let code = decision.dueDigest.flatMap({ IDPrefix($0.hex) })
      {
        let list = try await DueStudies(listedAs: code, in: decision, at: calls.cluster)
        RetentionSheet(output: output).printErasure(of: list)
      } else if site == calls.cluster.person.site {
        try await sheet.printErasure(of: ids, in: calls.cluster)
        try await calls.cluster.refuseHeld(ErasureOrder(subjectIDs: ids))
      } else {
        sheet.warn("only the officers of the site \(site) see its patients")
      }
    }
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
