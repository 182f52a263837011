import ArgumentParser
import Base
import Campaigns
import ClusterClient
import LearningMessages
import Messages
import RPC
import Terminal

struct FederationCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "federation",
    abstract: "Let this site train a model together with other sites.",
    discussion: """
      The pictures stay at this site. The commands call the participant. To train a hash \
      network, its configuration needs the table [training]. A head is learned from the labels of \
      the stored pictures.

      EXAMPLE
        sfmedir-learn federation check
        sfmedir-learn federation show
      """,
    subcommands: [
      FederationCheckCommand.self, FederationShowCommand.self, FederationAcceptCommand.self,
      FederationStatusCommand.self, FederationLeaveCommand.self, FederationMeasureCommand.self,
    ])
}

extension ConnectionOptions {
  /// Calls the site's participant. `seconds` is the timeout unless the person has chosen one.
  func callParticipant<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, seconds: Int = 60, during action: String,
    _ output: Output
  ) async throws -> Reply {
    let participant = try await remote(.participant, output)
    do {
      return try await participant.call(method, request, seconds: seconds)
    } catch {
      var failure = CommandFailure(error, during: action)
      // These refusals say what to do; the general advice is about images and daemons.
      if [.failedPrecondition, .notFound].contains((error as? RPCError)?.code) {
        failure.advice = ""
      }
      throw failure
    }
  }
}

struct FederationShowCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "show",
    abstract: "Show the terms of campaigns, and the fingerprints of the participants.",
    discussion: """
      Prints a code for 'federation accept'. The code stands for exactly these terms and keys. \
      In the table, 'accepted' means that this site has accepted the participant, and \
      'consented' that the participant has accepted the terms.

      EXAMPLE
        sfmedir-learn federation show brain-1

      JSON: a line {"type":"offer"} for each campaign, with name, state, terms (the text), \
      terms_digest, code, and participants (name, fingerprint, accepted, consented).
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign (default: up to 8 that are not over).") var campaign: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let reply = try await connection.callParticipant(
      ParticipantMethods.showCampaigns, CampaignName(name: campaign ?? ""),
      during: "reading the terms",
      output)
    if reply.campaigns.isEmpty { output.print("no campaign is open") }
    for shown in reply.campaigns {
      let terms = try CampaignTerms(parsing: shown.terms)
      let participants = shown.participants.map {
        JSONValue.object([
          "name": .string($0.name), "fingerprint": .string($0.fingerprint),
          "accepted": .bool($0.isAccepted), "consented": .bool($0.hasConsented),
        ])
      }
      output.emit([
        "type": "offer", "name": .string(terms.name), "state": .string(shown.state.word),
        "terms": .string(String(decoding: terms.bytes, as: UTF8.self)),
        "terms_digest": .string(terms.digest.hex), "code": .string(shown.code),
        "participants": .array(participants),
      ])
      print(shown, terms, at: reply.node, output)
    }
    return .success
  }

  private func print(
    _ shown: ShownCampaign, _ terms: CampaignTerms, at node: String, _ output: Output
  ) {
    output.print(output.styled("Campaign \(terms.name) (\(shown.state.word))", .bold))
    for line in String(decoding: terms.bytes, as: UTF8.self).split(whereSeparator: \.isNewline) {
      output.print("  | \(printable(String(line)))")
    }
    output.print("SHA-256 of the terms: \(terms.digest.hex)\n")
    output.print(terms.disclosure)
    output.print(
      "The model goes to \(terms.modelGoesTo == .anybody ? "anybody" : "the consortium")."
        + " Training ends on \(terms.ends) at the latest.\n")
    var table = Table(
      ["participant", "fingerprint", "accepted", "consented"].map { Table.Column($0) })
    for participant in shown.participants {
      table.add([
        printable(participant.name), printable(participant.fingerprint),
        participant.name == node ? "(this site)" : participant.isAccepted ? "yes" : "no",
        participant.hasConsented ? "yes" : "no",
      ])
    }
    // Without a width, because a fingerprint must never be cut.
    for line in table.lines() { output.print(line) }
    if shown.state == .finished || shown.state == .stopped { return }
    output.print(
      """

      Compare each fingerprint with its site by telephone. Without that, the
      coordinator could make up participants and learn this site's updates. Then run:
        sfmedir-learn federation accept \(terms.name) --code \(printable(shown.code))

      """)
  }
}

extension CampaignTerms {
  fileprivate var disclosure: String {
    aggregation == .secure
      ? "The coordinator learns sums of"
        + " at least \(minimumParticipants(accepted: 0)) sites' updates."
      : "The coordinator SEES EACH UPDATE of this site (aggregation \(aggregation.name))."
  }
}

struct FederationAcceptCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "accept",
    abstract: "Consent to the terms of a campaign and to its participants.",
    discussion: """
      Checks this site's pictures first, which may take minutes. The audit records the consent. \
      Run it again to change the accepted participants. A site takes part in one campaign at a time.

      EXAMPLE
        sfmedir-learn federation accept brain-1 --code 9f3a5c...e1

      JSON: the line of 'federation check', then {"type":"consent"} with name, terms_digest, \
      participants.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign.") var campaign: String
  @Option(help: "The code that 'federation show' has printed.") var code: String
  @Option(
    help: ArgumentHelp(
      "A participant to accept; may be repeated (default: those of the terms, or else all).",
      valueName: "name"))
  var participant: [String] = []

  func execute(_ output: Output) async throws -> ExitStatus {
    let reply = try await connection.callParticipant(
      ParticipantMethods.acceptCampaign,
      AcceptCampaignRequest(name: campaign, code: code, participants: participant), seconds: 3600,
      during: "accepting \(printable(campaign))", output)
    reply.pictures?.report(to: output)
    output.emit([
      "type": "consent", "name": .string(campaign), "terms_digest": .string(reply.termsDigest.hex),
      "participants": JSONValue(reply.participants),
    ])
    output.print(
      printable("\(campaign) is accepted, with \(reply.participants.joined(separator: ", "))"))
    return .success
  }
}

struct FederationLeaveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "leave",
    abstract: "End this site's part in a campaign at once.",
    discussion: """
      Stops the training and deletes its checkpoints and secrets, even if the coordinator cannot \
      be reached. What the common model has already learned stays in it.

      EXAMPLE
        sfmedir-learn federation leave

      JSON: the first line of 'federation status'.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign (default: the one accepted last).") var campaign: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let status = try await connection.callParticipant(
      ParticipantMethods.leaveCampaign, CampaignName(name: campaign ?? ""), during: "leaving",
      output)
    output.emit(status.line)
    output.print("\(printable(status.name)): this site no longer trains; its files are deleted")
    if status.participation == .leaving {
      output.remark("the coordinator cannot be reached; the daemon will inform it later")
    }
    return .success
  }
}

struct FederationCheckCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "check",
    abstract: "Count this site's pictures for training, without taking part.",
    discussion: """
      EXAMPLE
        sfmedir-learn federation check brain-1

      JSON: one line {"type":"pictures"} with classes (name, training, held_out), duplicates, \
      unlabelled, excluded, unreadable, first_unreadable, epochs_per_hour (for each stage), \
      one_class, obstacle.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "Use the classes and recipes of this campaign.") var campaign: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let pictures = try await connection.callParticipant(
      ParticipantMethods.checkPictures, CampaignName(name: campaign ?? ""), seconds: 3600,
      during: "checking the pictures", output)
    pictures.report(to: output)
    return pictures.obstacle.isEmpty ? .success : .someFailed
  }
}

extension SitePictures {
  private var epochsPerHour: [Double] { epochMilliseconds.map { 3_600_000 / Double(max($0, 1)) } }

  var line: JSONObject {
    let rows = classes.map {
      JSONValue.object([
        "name": .string($0.name), "training": JSONValue($0.training),
        "held_out": JSONValue($0.heldOut),
      ])
    }
    return [
      "type": "pictures", "classes": .array(rows), "duplicates": JSONValue(duplicates),
      "unlabelled": JSONValue(unlabelled), "excluded": JSONValue(excluded),
      "unreadable": JSONValue(unreadable),
      "first_unreadable": JSONValue(firstUnreadable),
      "epochs_per_hour": .array(epochsPerHour.map { JSONValue($0) }),
      "one_class": .bool(hasOneClass), "obstacle": .string(obstacle),
    ]
  }

  var leftOut: String {
    "\(unlabelled) without a class, \(excluded) withheld or erased, \(unreadable) unreadable"
  }

  fileprivate func report(to output: Output) {
    output.emit(line)
    var table = Table([.init("class"), .init("training", .right), .init("held out", .right)])
    for row in classes { table.add([printable(row.name), "\(row.training)", "\(row.heldOut)"]) }
    output.print(table)
    output.print("duplicates: \(duplicates)\nleft out: \(leftOut)")
    for path in firstUnreadable { output.print("  \(printable(path))") }
    guard obstacle.isEmpty else {
      if unlabelled > 0 {
        output.remark("subfolders or labels must have the names of the classes in the terms")
      }
      return output.remark("this site cannot train yet: \(printable(obstacle))")
    }
    let speeds = epochsPerHour.map { Units.fixed($0, digits: $0 < 10 ? 1 : 0) }
    if !speeds.isEmpty {
      output.print("epochs per hour: about \(speeds.joined(separator: ", then "))")
    }
    if hasOneClass {
      output.remark(
        "warning: nearly all pictures are of one class, which pulls a model towards that class;"
          + " this site needs terms with local_steps"
          + " of at most \(CampaignTerms.maximumStepsWithOneClass)")
    }
  }
}
