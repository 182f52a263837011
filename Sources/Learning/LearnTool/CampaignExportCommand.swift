import ArgumentParser
import Base
import Campaigns
import ClusterClient
import LearningMessages
import Messages
import ModelCommands
import RPC
import Similarity
import SiteClient
import Terminal

struct CampaignExportCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "export",
    abstract: "Write the trained model to a file.",
    discussion: """
      Writes model.safetensors. For a stage that is not finished, the model lacks the newest \
      round, which the participants have not judged. A campaign for a head writes \
      head.safetensors, if the head has won their cross-validation. A site uses such a file by \
      naming it in the configuration of its daemons (docs/operate/change-the-model.md).

      EXAMPLE
        sfmedir-learn campaign export tumours-1 --out trained
        sfmedir-learn campaign export tumours-1 --out so-far --stage clean

      JSON: one line {"type":"export"} with path, version, stage, finished, digest (of the \
      parameters).
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The campaign.") var name: String
  @Option(help: ArgumentHelp("The folder to write.", valueName: "folder")) var out: String
  @Option(help: ArgumentHelp("A stage (default: the last finished one).", valueName: "name"))
  var stage: String?
  @Flag(help: "Replace an existing model file.") var force = false
  @OptionGroup var parentOption: ParentOption

  func execute(_ output: Output) async throws -> ExitStatus {
    let coordinator = try await connection.connect(output).coordinator()
    let campaign = try await coordinator.call(
      FederationMethods.describeCampaign, CampaignName(name: name),
      during: "exporting \(printable(name))")
    let terms = try CampaignTerms(campaign.terms, of: name)
    let finished = min(Int(campaign.summary?.stage ?? 0), terms.stages.count)
    let names = terms.stages.map(\.name)
    guard let chosen = stage ?? names.prefix(finished).last,
      let place = names.firstIndex(of: chosen)
    else {
      throw CommandFailure(
        .badInput, "\(terms.name) has no \(stage == nil ? "finished" : "such") stage",
        advice: "choose one with --stage: \(names.joined(separator: ", "))")
    }
    if let head = try HeadCampaign(terms) {
      let moments = try await parameters(of: place, count: head.parameterCount, coordinator)
      return try write(
        head: head.file(moments: ParameterBytes.decode(moments) ?? [], campaign), output)
    }
    let model = try CampaignModel(terms)
    let bytes = try await parameters(of: place, count: model.parameterCount, coordinator)
    let parent = try parentOption.file(for: terms)
    let file = try model.file(
      parameters: ParameterBytes.decode(bytes) ?? [], stage: place, parent: parent)
    let path = "\(out)/model.safetensors"
    let version = sha256(file).hex
    try Runtime.disk.createDirectories(out, mode: 0o700)
    try write(file, to: path)
    output.emit([
      "type": "export", "path": .string(path),
      "version": .string(version), "stage": .string(chosen),
      "finished": .bool(place < finished), "digest": .string(sha256(bytes).hex),
    ])
    let remark = place < finished ? "" : " (not finished)"
    output.print("\(path): stage \(chosen)\(remark), version \(version.prefix(16))")
    if terms.modelGoesTo == .consortium {
      output.print("the terms keep this model within the consortium")
    }
    return .success
  }

  private func write(_ file: [UInt8], to path: String) throws {
    guard force || !Runtime.disk.exists(path) else {
      throw CommandFailure.taken(path, hasForce: true)
    }
    try Runtime.disk.write(file, to: path, replacing: force)
  }

  private func write(head: (bytes: [UInt8], summary: String), _ output: Output) throws
    -> ExitStatus
  {
    let path = "\(out)/head.safetensors"
    let version = sha256(head.bytes).hex
    try Runtime.disk.createDirectories(out, mode: 0o700)
    try write(head.bytes, to: path)
    output.emit(["type": "export", "path": .string(path), "version": .string(version)])
    output.print("\(path): \(head.summary)")
    output.print("next: add the file to pooled_heads in the configuration of each image user")
    return .success
  }

  private func parameters(
    of stage: Int, count: Int, _ coordinator: Remote
  ) async throws -> [UInt8] {
    try await coordinator.stream(
      FederationMethods.exportCampaign, ExportCampaignRequest(name: name, stage: UInt32(stage)),
      during: "exporting \(printable(name))",
      timeout: coordinator.timeouts.transfer(sizeBytes: UInt64(4 * count))
    ) { call in
      let header = try await call.header()
      let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: 4 * count)
      guard try await call.receive() == nil, sha256(bytes) == header.digest else {
        throw RPCError(.dataLoss, "the parameters have another digest")
      }
      return bytes
    }
  }
}
