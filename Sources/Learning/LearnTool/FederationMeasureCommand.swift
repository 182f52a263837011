import ArgumentParser
import Base
import Campaigns
import ClusterClient
import LearningMessages
import Messages
import RPC
import Terminal

struct FederationMeasureCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "measure",
    abstract: "Compare models on this site's held-out pictures.",
    discussion: """
      Use it before the site switches to a model. The pictures are those of the participant's \
      table [training] on which it never trains.

      EXAMPLE
        sfmedir-learn federation measure current.safetensors trained/model.safetensors

      JSON: a line {"type":"figures"} for each model, with path, version, queries, map_at_100, \
      adversarial_map_at_100.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "Model files.", completion: .file()) var models: [String]

  func execute(_ output: Output) async throws -> ExitStatus {
    let participant = try await connection.remote(.participant, output)
    var table = Table([
      .init("model"), .init("queries", .right), .init("mAP@100", .right),
      .init("under attack", .right),
    ])
    for path in models {
      let file = try Runtime.disk.read(path, maximumBytes: 5 * CampaignTerms.maximumParameters)
      let figures = try await measure(file, named: path, at: participant)
      let clean = figures.clean ?? HeldOutPrecision()
      let attacked = figures.attacked ?? HeldOutPrecision()
      output.emit([
        "type": "figures", "path": .string(path), "version": .string(sha256(file).hex),
        "queries": JSONValue(clean.queries), "map_at_100": JSONValue(clean.value),
        "adversarial_map_at_100": JSONValue(attacked.value),
      ])
      table.add([
        printable(path), "\(clean.queries)", Units.fixed(clean.value, digits: 3),
        Units.fixed(attacked.value, digits: 3),
      ])
    }
    output.print(table)
    return .success
  }

  private func measure(
    _ file: [UInt8], named path: String, at participant: Remote
  ) async throws -> ModelMeasurement {
    do {
      let call = try await participant.open(
        ParticipantMethods.measureModel, timeout: .seconds(connection.timeout ?? 3600))
      try await call.send(MeasureModelHeader(sizeBytes: UInt64(file.count)))
      try await call.send(bulk: file)
      try await call.finishSending()
      return try await call.receiveOnly()
    } catch {
      throw CommandFailure(error, during: "measuring \(printable(path))")
    }
  }
}
