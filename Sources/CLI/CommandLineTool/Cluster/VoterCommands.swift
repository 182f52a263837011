import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct NodeTransferCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "transfer",
    abstract: "Transfer the leadership to another master, for example before maintenance.",
    discussion: """
      Writes are delayed for some milliseconds; none are lost.

      EXAMPLE
        sfmedir admin node transfer
        sfmedir admin node transfer mcs-2

      JSON: one line {"type":"consensus"} with the keys of 'sfmedir admin node list'.

      Exit codes: 0; 66 no such master; 69 no master leads; 75 no other master took over.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The new leader (default: any other master).") var master: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    try await Leader.perform(in: cluster, during: "transferring the leadership") { leader in
      if let master, leader.status.leader == master {
        output.emit(VoterReport.line(of: leader.status))
        return output.print("\(master) is already the leader")
      }
      let began = Instant.now
      let status = try await leader.remote.call(
        ConsensusMethods.transferLeadership, TransferLeadershipRequest(to: master ?? ""))
      let milliseconds = (Instant.now - began).wholeMilliseconds
      output.emit(VoterReport.line(of: status))
      output.print("\(status.leader) became the leader after \(milliseconds) ms")
    }
    return .success
  }
}

/// The masters and the witness as the leader sees them.
enum VoterReport {
  /// Changes the voters and shows the result.
  static func change(
    _ request: ChangeVotersRequest, during action: String, _ cluster: ClusterConnection,
    _ output: Output
  ) async throws {
    try await TrustCalls(cluster, output).takeOutOfService(
      request.oldNode, by: ConsensusMethods.changeVoters, request, during: action)
    cluster.recordInDevFolder(request.oldNode, isMember: false, output)
    // The change is done, even if the masters cannot be queried right now.
    if let after = try? await Leader.find(in: cluster) { show(after.status, to: output) }
  }

  /// Warns of an even number of voters, which survives no more failures than one voter less.
  static func printParity(of status: ConsensusStatusReply, to output: Output) {
    let count = status.voters.count { !$0.leaving }
    guard count > 0, count.isMultiple(of: 2) else { return }
    output.print(
      output.styled(
        "the cluster stops if \(count / 2) of its \(count) voters \(count == 2 ? "fails" : "fail"):"
          + " add or remove one", .yellow))
  }

  static func show(_ status: ConsensusStatusReply, to output: Output) {
    var table = Table([
      .init("node"), .init("role"), .init("address"), .init("state"), .init("behind", .right),
      .init("last heard", .right),
    ])
    for voter in status.voters {
      let behind = status.lastIndex - min(voter.match, status.lastIndex)
      output.emit([
        "type": "voter", "node": .string(voter.node),
        "role": .string(voter.witness ? "witness" : "mcs"), "address": .string(voter.address),
        "leads": .bool(voter.leader), "leaving": .bool(voter.leaving),
        "durable_index": JSONValue(voter.match), "behind": JSONValue(behind),
        "silent_milliseconds": JSONValue(voter.millisecondsSinceHeard),
      ])
      table.add([
        voter.node, voter.witness ? "witness" : "master", voter.address, state(of: voter),
        "\(behind)", voter.leader ? "-" : "\(voter.millisecondsSinceHeard) ms ago",
      ])
    }
    output.emit(line(of: status))
    output.print(table)
    output.print("term \(status.term), \(status.commitIndex) entries committed")
    printParity(of: status, to: output)
    if !status.alarm.isEmpty { output.print(output.styled(printable(status.alarm), .red)) }
  }

  /// The time without contact after which a voter is shown as silent: more than three heartbeats
  /// with the default settings.
  private static let silenceMilliseconds: UInt64 = 1000

  private static func state(of voter: VoterHealth) -> String {
    if voter.leaving { return "leaving" }
    if voter.leader { return "leads" }
    return voter.millisecondsSinceHeard < silenceMilliseconds ? "follows" : "silent"
  }

  static func line(of status: ConsensusStatusReply) -> JSONObject {
    [
      "type": "consensus", "leader": .string(status.leader), "term": JSONValue(status.term),
      "commit_index": JSONValue(status.commitIndex),
      "applied_index": JSONValue(status.appliedIndex), "log_bytes": JSONValue(status.logBytes),
      "alarm": .string(status.alarm),
    ]
  }
}
