import ArgumentParser
import Base
import Campaigns
import ClusterClient
import Enrollment
import Glibc
import Messages
import ModelCommands
import ModelRollout
import RPC
import Terminal

struct ModelAcceptCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "accept",
    abstract: "Compare a model with the current one on your pictures, and let your site use it.",
    discussion: """
      For an operator or officer of the site. The figures come from the held-out pictures of the \
      owner's [training], or from --data. The owner's and the user's daemon of your configuration \
      store the acceptance, and switch when the model is activated. An encoder or a head is \
      only described; 'sfmedir admin bench search --encoder' measures an encoder on your pictures.

      EXAMPLE
        sfmedir admin model accept 3f9c0a7be1d24c55
        sfmedir admin model accept 3f9c0a7be1d24c55 --data labelled/ --yes

      JSON: \(FiguresTable.help); perhaps a line {"type":"lost_classes"} with classes; for each \
      daemon a line {"type":"accepted"} with role, version, in_use.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var measuring: ExaminationOptions

  @Argument(help: "The model's version, at least 8 digits.") var model: String

  @Option(
    help: ArgumentHelp("Measure on this folder of labelled pictures.", valueName: "dir"),
    completion: .directory)
  var data: String?

  @Flag(help: "Accept without asking.") var yes = false

  var waitsForEvents: Bool { true }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    var daemons = (try? cluster.remote(.imageOwner)).map { [$0] } ?? []
    if daemons.isEmpty || cluster.configuration.imageUser != nil {
      daemons.append(try cluster.remote(.imageUser))
    }
    // All daemons check the model before one accepts it.
    var offers: [ModelOffer] = []
    for daemon in daemons {
      offers.append(
        try await call(daemon, SiteModelsMethods.offerModel, ModelVersionRequest(version: model)))
    }
    var (version, seen) = (offers[0].searchModel?.version ?? "", offers[0].description)
    if offers[0].searchModel == nil {
      let record = try ModelRecord(json: offers[0].record)
      version = record.model
      seen = try await compare(record, with: offers[0].versionInUse, at: daemons[0], output)
    } else {
      output.print(printable("\(version.shortVersion): \(seen)"))
    }
    // Only users' daemons rank.
    if offers[0].searchModel?.kind == .head { daemons = [try cluster.remote(.imageUser)] }
    try confirm(output)
    for daemon in daemons {
      let report = try await call(
        daemon, SiteModelsMethods.acceptModel,
        AcceptModelRequest(version: version, figures: seen))
      let isInUse = DaemonModels(report: report).uses(version)
      output.emit([
        "type": "accepted", "role": .string(daemon.role.rawValue),
        "version": .string(version), "in_use": .bool(isInUse),
      ])
      output.print(
        "\(daemon.role.profile.title): accepted, "
          + (isInUse ? "and in use" : "waits for the activation"))
    }
    return .success
  }

  /// Shows the figures of both models, and returns a summary.
  private func compare(
    _ record: ModelRecord, with inUse: String, at daemon: Remote, _ output: Output
  ) async throws -> String {
    output.print(
      printable(
        "\(record.model.shortVersion): generation \(record.generation) of \(record.codeSpace),"
          + " published \(record.madeAt)"
          + (record.origin.map { ", campaign \($0.campaign)" } ?? "")
      ))
    var models: [CandidateModel] = []
    let channel =
      try daemon.role == .imageOwner ? daemon.cluster.imageOwner() : daemon.cluster.imageUser()
    for version in [inUse, record.model] {
      let bytes = try await channel.modelFile(version, with: SiteModelsMethods.copyModel)
      models.append(try await compute { try CandidateModel(bytes, name: version.shortVersion) })
    }
    let measured = try await measure(models, at: daemon, output)
    var figures = FiguresTable(output)
    figures.add("current", inUse, on: "site", measured[0])
    figures.add("new", record.model, on: "site", measured[1])
    figures.add(published: record)
    output.print(figures.table)
    let lost = models[1].record.lacks(models[0].record.classes)
    output.warn(ofLostClasses: lost)
    if measured[1].clean < measured[0].clean - ModelRecord.Exchange.tolerance {
      output.remark("the new model is worse than the current one on your pictures")
    }
    return "mAP@100 \(FiguresTable.text(measured[1].clean)), before"
      + " \(FiguresTable.text(measured[0].clean)), \(lost.count) classes lost"
  }

  private func measure(_ models: [CandidateModel], at daemon: Remote, _ output: Output)
    async throws -> [ModelRecord.Figures]
  {
    if let data {
      return try await compute {
        let examination = try ModelExamination(data: data, measuring, output)
        return try models.map { try examination.record(of: $0).figures }
      }
    }
    var figures: [ModelRecord.Figures] = []
    for version in models.map(\.record.model) {
      output.remark("measuring \(version.shortVersion) on the site's pictures")
      let reply = try await call(
        daemon, SiteModelsMethods.measureModel, ModelVersionRequest(version: version), seconds: 3600
      )
      figures.append(
        ModelRecord.Figures(
          pictures: Int(reply.pictures), clean: Double(reply.clean) / 1e6,
          attacked: Double(reply.attacked) / 1e6))
    }
    return figures
  }

  private func confirm(_ output: Output) throws {
    if yes { return }
    guard isatty(STDIN_FILENO) == 1, !output.json else {
      throw CommandFailure(.usage, "the model is not accepted yet", advice: "confirm with --yes")
    }
    output.print("type 'yes' to accept the model for your site")
    guard readLine() == "yes" else { throw CommandFailure(.interrupted, "not accepted") }
  }

  private func call<Request, Reply>(
    _ daemon: Remote, _ method: Method<Request, Reply>, _ request: Request, seconds: Int = 360
  ) async throws -> Reply {
    let action = "the \(daemon.role.profile.title)"
    return try await daemon.call(method, request, during: action, seconds: seconds)
  }
}
