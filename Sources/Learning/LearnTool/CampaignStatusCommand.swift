import ArgumentParser
import Base
import Campaigns
import ClusterClient
import LearningMessages
import Messages
import Terminal

struct CampaignStatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "List the campaigns, or show the participants and rounds of one.",
    discussion: """
      The figures of a round are those of the model with which it began, on the participants' \
      held-out pictures. The round 'checked' has those of a stage's result.

      EXAMPLE
        sfmedir-learn campaign status
        sfmedir-learn campaign status tumours-1

      JSON: lines {"type":"campaign"} with \(CampaignSummary.keys). With a name also lines \
      {"type":"participant"} with name, consented, invited, awaited, waits_for, declined; and for \
      all kept rounds {"type":"round"} with round, stage, position, outcome, reason, counted, \
      objectors, digest, session_seconds, ended_at_milliseconds, weight, steps, clipped, norm, \
      loss, queries, map_at_100, adversarial_map_at_100.
      """)

  private static let shownRounds = 20

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign (default: list all).") var name: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let coordinator = try await connection.connect(output).coordinator()
    guard let name else { return try await list(coordinator, output) }
    let campaign = try await coordinator.call(
      FederationMethods.describeCampaign, CampaignName(name: name),
      during: "reading \(printable(name))")
    let terms = try CampaignTerms(campaign.terms, of: name)
    let summary = campaign.summary ?? CampaignSummary()
    summary.show(output)
    if let stage = terms.stages.dropFirst(Int(summary.stage)).first {
      output.print("stage \(stage.name): \(summary.position) of \(stage.rounds) rounds applied")
    }
    if !summary.step.isEmpty {
      let left = Units.duration(seconds: Double(campaign.remainingMilliseconds) / 1000)
      output.print("round \(summary.round): \(printable(summary.step)), time limit in \(left)")
    }
    var participants = Table([.init("participant"), .init("state")])
    for participant in campaign.participants {
      output.emit(participant.line)
      let isExpected =
        participant.hasConsented || terms.participants.isEmpty
        || terms.participants.contains(participant.name)
      let state =
        isExpected ? participant.state(among: campaign.participants) : "is not named in the terms"
      participants.add([participant.name, state].map(printable))
    }
    for name in terms.participants where !campaign.participants.contains(where: { $0.name == name })
    {
      output.emit(CampaignParticipant(name: name).line)
      participants.add([name, "is not a participant of this cluster"])
    }
    output.print()
    output.print(participants)
    for round in campaign.rounds { output.emit(round.line) }
    if !campaign.rounds.isEmpty {
      output.print()
      output.print(table(campaign.rounds.suffix(Self.shownRounds), isForHead: terms.head != nil))
    }
    return .success
  }

  private func list(_ coordinator: Remote, _ output: Output) async throws -> ExitStatus {
    let reply = try await coordinator.call(
      FederationMethods.listCampaigns, Empty(), during: "listing the campaigns")
    var table = Table([.init("campaign"), .init("state"), .init("round", .right), .init("remark")])
    for summary in reply.campaigns {
      output.emit("campaign", summary)
      let remark = summary.reason.isEmpty ? summary.step : summary.reason
      table.add([summary.name, summary.state.word, "\(summary.round)", remark].map(printable))
    }
    if table.rows.isEmpty { output.print("no campaigns") } else { output.print(table) }
    return .success
  }

  private func table(_ rounds: [RoundRecord], isForHead: Bool) -> Table {
    func figure(_ precision: HeldOutPrecision?) -> String {
      precision.map { Units.fixed($0.value, digits: 3) } ?? "-"
    }
    let figures = isForHead ? ["precision", "without head"] : ["mAP@100", "attacked"]
    let numbers = (["participants"] + figures + ["session"]).map { Table.Column($0, .right) }
    var table = Table([.init("round", .right), .init("outcome")] + numbers + [.init("remark")])
    for round in rounds {
      let objections = "\(round.objectors.joined(separator: ", ")) objected"
      table.add([
        "\(round.round)", round.result.word, "\(round.counted.count)", figure(round.clean),
        figure(round.attacked), "\(round.sessionMilliseconds) ms",
        printable(round.objectors.isEmpty ? round.reason : objections),
      ])
    }
    return table
  }
}

extension CampaignParticipant {
  fileprivate var line: JSONObject {
    [
      "type": "participant", "name": .string(name), "consented": .bool(hasConsented),
      "invited": .bool(isInvited), "awaited": .bool(isAwaited),
      "waits_for": JSONValue(waitsFor), "declined": .string(declined),
    ]
  }

  fileprivate func state(among participants: [CampaignParticipant]) -> String {
    guard hasConsented else { return "has not consented" }
    var parts = [isAwaited ? "the round waits for it" : isInvited ? "invited" : "not invited"]
    if !waitsFor.isEmpty {
      parts.append("waits to be accepted by \(waitsFor.joined(separator: ", "))")
    }
    let refused = participants.filter { $0.waitsFor.contains(name) }.map(\.name)
    if !refused.isEmpty { parts.append("has not accepted \(refused.joined(separator: ", "))") }
    if !declined.isEmpty { parts.append("declined: \(declined)") }
    return parts.joined(separator: "; ")
  }
}

extension CampaignSummary {
  func show(_ output: Output) {
    output.emit("campaign", self)
    let remark = state == .paused && !step.isEmpty ? "round \(round) continues to its end" : reason
    output.print(printable("\(name) is \(state.word)\(remark.isEmpty ? "" : ": ")\(remark)"))
  }
}

extension RoundRecord {
  var line: JSONObject {
    [
      "type": "round", "round": JSONValue(round), "stage": JSONValue(stage),
      "position": JSONValue(position), "outcome": .string(result.word), "reason": .string(reason),
      "counted": JSONValue(counted),
      "objectors": JSONValue(objectors), "digest": .string(modelDigest.hex),
      "session_seconds": JSONValue(Double(sessionMilliseconds) / 1000),
      "ended_at_milliseconds": JSONValue(endedAtMilliseconds), "weight": JSONValue(weight),
      "steps": JSONValue(steps), "clipped": JSONValue(clipped),
      "norm": JSONValue(Double(bitPattern: norm)), "loss": JSONValue(Double(bitPattern: loss)),
      "queries": JSONValue(clean?.queries ?? 0),
      "map_at_100": clean.map { JSONValue($0.value) } ?? .null,
      "adversarial_map_at_100": attacked.map { JSONValue($0.value) } ?? .null,
    ]
  }
}

extension HeldOutPrecision {
  /// The mean precision, clamped to 0 to 1 whatever the coordinator has sent.
  var value: Double { .minimum(1, .maximum(0, Double(bitPattern: mean))) }
}

extension CampaignState {
  var word: String {
    switch self {
    case .registered: "registered"
    case .running: "running"
    case .paused: "paused"
    case .halted: "halted"
    case .finished: "finished"
    case .stopped: "stopped"
    default: "unknown"
    }
  }
}

extension RoundResult {
  var word: String {
    switch self {
    case .applied: "applied"
    case .failed: "failed"
    case .rolledBack: "rolled back"
    case .cancelled: "cancelled"
    case .checked: "checked"
    default: "unknown"
    }
  }
}
