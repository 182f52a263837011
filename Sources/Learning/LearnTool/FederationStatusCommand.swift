import ArgumentParser
import Base
import ClusterClient
import LearningMessages
import Messages
import Terminal

struct FederationStatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show this site's part in a campaign, and who was counted in each round.",
    discussion: """
      Two sums that differ by one participant reveal that participant's update approximately. Ask \
      the officers if participants are often missing. This site has signed the counted sets, \
      except those marked with *, which the coordinator only reports.

      EXAMPLE
        sfmedir-learn federation status

      JSON: one line {"type":"membership"} with name, participation, state, round, step, activity, \
      problem, accepted_by, accepted_at_milliseconds, participants, pictures. Then a line \
      {"type":"round"} for each round with round, signed_set, sent_bytes, received_bytes, \
      objected, declined, and the keys of 'campaign status' once the round has ended.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign (default: the one accepted last).") var campaign: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let status = try await connection.callParticipant(
      ParticipantMethods.participantStatus, CampaignName(name: campaign ?? ""),
      during: "reading the status",
      output)
    output.emit(status.line)
    var table = Table([
      .init("round", .right), .init("outcome"), .init("sent", .right), .init("received", .right),
      .init("counted"),
    ])
    for round in status.rounds {
      output.emit(round.line)
      table.add([
        "\(round.round)", round.record?.result.word ?? "-", Units.bytes(round.sentBytes),
        Units.bytes(round.receivedBytes), printable(round.countedText),
      ])
    }
    if !status.rounds.isEmpty {
      for line in table.lines() + status.rounds.flatMap(\.notes) + [""] {
        output.print(printable(line))
      }
    }
    for sentence in status.sentences { output.print(printable(sentence)) }
    return .success
  }
}

extension MembershipStatus {
  private var word: String {
    [.active: "active", .leaving: "leaving", .left: "left"][participation] ?? "ended"
  }

  var line: JSONObject {
    [
      "type": "membership", "name": .string(name), "participation": .string(word),
      "state": .string(summary?.state.word ?? ""), "round": JSONValue(summary?.round ?? 0),
      "step": .string(step), "activity": .string(activity), "problem": .string(problem),
      "accepted_by": .string(acceptedBy),
      "accepted_at_milliseconds": JSONValue(acceptedAtMilliseconds),
      "participants": JSONValue(participants), "pictures": .object(pictures?.line ?? [:]),
    ]
  }

  fileprivate var sentences: [String] {
    let summary = summary ?? CampaignSummary()
    func list(_ parts: String...) -> String { parts.filter { !$0.isEmpty }.joined(separator: ", ") }
    return [
      "campaign   \(list(name, summary.state.word, "round \(summary.round)", summary.reason))",
      "this site  \(participation == .active ? list(word, step, activity) : word)",
      "accepted   by \(acceptedBy), \(Units.time(milliseconds: acceptedAtMilliseconds))",
      "participants    \(participants.joined(separator: ", "))",
      "left out   \(pictures?.leftOut ?? "") (when accepted)",
    ] + (problem.isEmpty ? [] : ["problem    \(problem)"])
  }
}

extension ParticipantRound {
  fileprivate var line: JSONObject {
    var line = record?.line ?? ["type": "round", "round": JSONValue(round)]
    line["signed_set"] = JSONValue(signedSet)
    line["sent_bytes"] = JSONValue(sentBytes)
    line["received_bytes"] = JSONValue(receivedBytes)
    line["objected"] = .bool(objected)
    line["declined"] = .string(declined)
    return line
  }

  private var reported: [String] { record?.counted ?? [] }

  fileprivate var countedText: String {
    (signedSet.isEmpty && !reported.isEmpty ? reported + ["*"] : signedSet).joined(separator: " ")
  }

  fileprivate var notes: [String] {
    let differs = !signedSet.isEmpty && !reported.isEmpty && Set(signedSet) != Set(reported)
    return [
      objected ? "this site objected to the common model" : "", declined,
      differs ? "the coordinator reports other participants than this site has signed for" : "",
    ].filter { !$0.isEmpty }.map { "round \(round): \($0)" }
  }
}
