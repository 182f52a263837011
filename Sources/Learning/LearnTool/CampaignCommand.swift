import ArgumentParser
import Base
import Campaigns
import ClusterClient
import LearningMessages
import Messages
import ModelCommands
import RPC
import Terminal

struct CampaignCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "campaign",
    abstract: "Train one model with several hospitals (for officers).",
    discussion: """
      No site trains before it has consented with 'sfmedir-learn federation accept'.

      EXAMPLE
        sfmedir-learn campaign start terms.json
        sfmedir-learn campaign status tumours-1
        sfmedir-learn campaign export tumours-1 --out trained
      """,
    subcommands: [
      CampaignStartCommand.self, CampaignStatusCommand.self, CampaignPauseCommand.self,
      CampaignResumeCommand.self, CampaignStopCommand.self, CampaignExportCommand.self,
    ],
    defaultSubcommand: CampaignStatusCommand.self)
}

extension CampaignTerms {
  init(_ bytes: [UInt8], of source: String) throws {
    do { try self.init(parsing: bytes) } catch {
      throw CommandFailure(.badInput, printable("\(source): \(error)"))
    }
  }
}

/// The model with which a campaign begins.
struct ParentOption: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp("The model whose version 'begins_with' names.", valueName: "file"),
    completion: .file())
  var parent: String?

  /// Reads the parent model's file, or returns nil if the terms begin with a seed.
  func file(for terms: CampaignTerms) throws -> [UInt8]? {
    guard case .model(let version) = terms.beginsWith else {
      if parent == nil { return nil }
      throw CommandFailure(.usage, "the terms begin with no model", advice: "leave out --parent")
    }
    guard let parent else {
      throw CommandFailure(
        .usage, "the terms begin with the model \(version)", advice: "name its file with --parent")
    }
    return try Runtime.disk.read(parent, maximumBytes: 5 * CampaignTerms.maximumParameters)
  }
}

struct CampaignStartCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "start",
    abstract: "Check the terms of a campaign, and offer it to the sites.",
    discussion: """
      The first round begins when all 'participants' of the terms have accepted one another. If \
      the terms name none, it begins with 'sfmedir-learn campaign resume'. The terms cannot change \
      later. docs/formats/campaign-terms.md lists their keys. Terms with the key 'head' take one \
      round: the sites pool what their labels teach the search (docs/design/search.md).

      EXAMPLE
        sfmedir-learn campaign start cluster/lab/train/terms.json
        sfmedir-learn campaign start cluster/lab/train/head-terms.json

      JSON: one line {"type":"campaign"}, as in 'sfmedir-learn campaign status'.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The terms, a JSON file.") var file: String
  @OptionGroup var parentOption: ParentOption

  func execute(_ output: Output) async throws -> ExitStatus {
    let terms = try CampaignTerms(
      Runtime.disk.read(file, maximumBytes: CampaignTerms.maximumBytes), of: file)
    let head = try HeadCampaign(terms)
    let model = head == nil ? try CampaignModel(terms) : nil
    let parent = try parentOption.file(for: terms)
    let coordinator = try await connection.connect(output).coordinator()
    let bytes = ParameterBytes.encode(
      try model?.firstParameters(parent: parent)
        ?? Array(repeating: 0, count: head?.parameterCount ?? 0))
    let size = UInt64(bytes.count)
    do {
      let call = try await coordinator.open(
        FederationMethods.startCampaign,
        timeout: connection.timeouts.transfer(sizeBytes: size))
      try await call.send(StartCampaignHeader(terms: terms.bytes, sizeBytes: size))
      try await call.send(bulk: bytes)
      try await call.finishSending()
      try await call.receiveOnly().show(output)
    } catch {
      throw CommandFailure(error, during: "starting \(terms.name)")
    }
    let minimum = terms.minimumParticipants(accepted: 0)
    if !terms.participants.isEmpty, terms.participants.count < minimum {
      output.remark(
        "warning: a round needs \(minimum) participants,"
          + " but the terms name \(terms.participants.count);"
          + " each site must list enough participants with 'federation accept --participant'")
    }
    output.print("each site now runs 'sfmedir-learn federation show \(terms.name)'")
    return .success
  }
}

/// The arguments of the commands that change the state of a campaign.
struct CampaignControl: ParsableArguments, Sendable {
  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign.") var name: String

  func call(
    _ method: Method<CampaignName, CampaignSummary>, _ action: String, _ output: Output
  ) async throws -> ExitStatus {
    try await connection.connect(output).coordinator()
      .call(method, CampaignName(name: name), during: "\(action) \(printable(name))").show(output)
    return .success
  }
}

struct CampaignPauseCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "pause",
    abstract: "Let the present round end, and begin no other.",
    discussion: """
      EXAMPLE
        sfmedir-learn campaign pause tumours-1

      JSON: one line {"type":"campaign"}, as in 'sfmedir-learn campaign status'.
      """)

  @OptionGroup var control: CampaignControl
  var connection: ConnectionOptions { control.connection }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await control.call(FederationMethods.pauseCampaign, "pausing", output)
  }
}

struct CampaignResumeCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "resume",
    abstract: "Continue a paused or halted campaign, or begin a new one.",
    discussion: """
      A new campaign then begins as soon as enough participants have accepted one another. It no \
      longer waits for all that its terms name; they can join later.

      EXAMPLE
        sfmedir-learn campaign resume tumours-1

      JSON: one line {"type":"campaign"}, as in 'sfmedir-learn campaign status'.
      """)

  @OptionGroup var control: CampaignControl
  var connection: ConnectionOptions { control.connection }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await control.call(FederationMethods.resumeCampaign, "resuming", output)
  }
}

struct CampaignStopCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "stop",
    abstract: "End a campaign for good.",
    discussion: """
      The present round is cancelled. You can still export the last model that the participants \
      have judged. To continue later, use 'sfmedir-learn campaign pause' instead.

      EXAMPLE
        sfmedir-learn campaign stop tumours-1

      JSON: one line {"type":"campaign"}, as in 'sfmedir-learn campaign status'.
      """)

  @OptionGroup var control: CampaignControl
  var connection: ConnectionOptions { control.connection }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await control.call(FederationMethods.stopCampaign, "stopping", output)
  }
}
