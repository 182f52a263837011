import ArgumentParser
import Base
import Campaigns
import ClusterClient
import DevCluster
import Enrollment
import Messages
import ModelCommands
import ModelRollout
import Processes
import RPC
import Terminal

struct ModelPublishCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "publish",
    abstract: "Measure a model, and register it as a candidate.",
    discussion: """
      A model joins an existing code space only if it can be exchanged with the models there: \
      queries of either one lose at most 0.01 mAP@100 among the codes of the other. The first \
      publication also registers the model that the daemons use now, so that a rollback can \
      return to it. If 'campaign export' has left record.json beside the file, it becomes part of \
      the signed record. Publishing a model again restores its file in the registry.

      An encoder of 'model fetch' and a head of 'campaign export' need no --data.

      EXAMPLE
        sfmedir admin model publish export/model.safetensors --data public-test-set/

      JSON: \(FiguresTable.help); lines {"type":"exchange"} with version, forward_loss, \
      backward_loss, admitted; perhaps a line {"type":"lost_classes"} with classes; a last line \
      {"type":"published"} with version, and code_space and generation, or kind and name.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var measuring: ExaminationOptions

  @Argument(help: "The model file.", completion: .file(extensions: ["safetensors"]))
  var file: String

  @Option(
    help: ArgumentHelp("The public test set, for a hash network.", valueName: "dir"),
    completion: .directory)
  var data: String?

  @Option(
    help: ArgumentHelp(
      "For the first publication: the model that the daemons use (default: the packaged one).",
      valueName: "file"))
  var current: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let bytes = try RegularFile.contents(of: file, maximumBytes: ModelCatalog.maximumFileBytes)
    let checked: CheckedSearchModel?
    do { checked = try CheckedSearchModel(file: bytes) } catch {
      throw CommandFailure(.badInput, printable("\(file): \(error)"))
    }
    guard let checked else {
      guard let data else { throw CommandFailure(.usage, "a hash network needs --data DIR") }
      return try await publishNetwork(measuredOn: data, output)
    }
    let calls = try await connection.trustCalls(output)
    try calls.cluster.require(.officer)
    try await RegistryClient(calls.cluster.keyControl()).publish(bytes, as: checked.entry)
    output.emit(checked.entry.line("published"))
    output.print(printable(checked.summary))
    output.print("published \(checked.entry.title)")
    output.print(
      "next: each site runs 'sfmedir admin model accept \(checked.entry.version.shortVersion)'")
    return .success
  }

  private func publishNetwork(measuredOn data: String, _ output: Output) async throws -> ExitStatus
  {
    let model = try await compute { try candidate(output) }
    let calls = try await connection.trustCalls(output)
    try calls.cluster.require(.officer)
    let (catalog, daemons) = try await calls.modelStatus()
    let registry = RegistryClient(calls.cluster.keyControl())
    if catalog[model.record.model] != nil {
      let known = try await registry.publish(
        model.bytes, record: record(of: model.record.model, calls))
      output.emit(known.line("published"))
      output.print("\(known.title) was published before; its file is stored again")
      return .success
    }
    let first = catalog.models.isEmpty ? try await compute { try inUse(daemons, model) } : nil
    var peers = first.map { [$0] } ?? []
    for peer in catalog.peers(in: model.record.codeSpace) {
      let bytes = try await calls.cluster.keyControl().modelFile(peer.version)
      peers.append(try await compute { try CandidateModel(bytes, name: peer.title) })
    }
    let (firstRecord, new) = try await compute { [peers] in
      let examination = try ModelExamination(data: data, measuring, output)
      return try (
        first.map { try examination.record(of: $0) }, examination.record(of: model, peers: peers)
      )
    }
    var old = firstRecord
    if let version = catalog.current?.version {
      old = try ModelRecord(json: await record(of: version, calls))
    }
    show(new, beside: old, output)
    if let first, let firstRecord {
      let entry = try await registry.publish(first.bytes, record: firstRecord.encoded())
      output.print("registered the model in use as \(entry.title)")
    }
    let entry = try await registry.publish(model.bytes, record: new.encoded())
    output.emit(entry.line("published"))
    output.print("published \(entry.title)")
    if old != nil {
      output.print("next: each site runs 'sfmedir admin model accept \(new.model.shortVersion)'")
    }
    return .success
  }

  private func record(of version: String, _ calls: TrustCalls) async throws -> [UInt8] {
    try await calls.call(
      ModelRegistryMethods.getModelRecord, ModelVersionRequest(version: version),
      during: "reading a model's record"
    ).record
  }

  private func candidate(_ output: Output) throws -> CandidateModel {
    var model = try CandidateModel(path: file)
    let draft = "\(file.parentFolder)/\(ModelOrigin.fileName)"
    guard Files.exists(draft) else { return model }
    let json = try RegularFile.contents(of: draft, maximumBytes: ModelRecord.maximumBytes)
    if let origin = try? ModelOrigin(json: json), origin.model == model.record.model {
      model.record.origin = origin
    } else {
      output.remark("\(draft) does not describe this model; the record names no campaign")
    }
    return model
  }

  /// The model to register first; nil if that is the new one.
  private func inUse(_ daemons: [DaemonModels], _ new: CandidateModel) throws -> CandidateModel? {
    let used = Set(daemons.compactMap(\.report?.version))
    if current == nil, used == [new.record.model] { return nil }
    let advice = "name the model in the daemons' configuration with --current FILE"
    let packaged = try? DefaultModel.find(
      option: nil, executableDirectory: ChildProcess.programFolder)
    guard let path = current ?? packaged else {
      throw CommandFailure(.notFound, "the packaged model is not installed", advice: advice)
    }
    let model = try CandidateModel(path: path)
    guard used.contains(model.record.model) || (used.isEmpty && current != nil) else {
      throw CommandFailure(.badInput, "no running daemon uses \(path)", advice: advice)
    }
    return model.record.model == new.record.model ? nil : model
  }

  private func show(_ new: ModelRecord, beside old: ModelRecord?, _ output: Output) {
    var figures = FiguresTable(output)
    if let old, old.testSet == new.testSet {
      figures.add("current", old.model, on: "public", old.figures)
    }
    figures.add(published: new)
    output.print(figures.table)
    var table = Table([
      .init("exchanged with"), .init("new queries lose", .right), .init("its queries lose", .right),
      .init("admitted"),
    ])
    for exchange in new.exchanges {
      output.emit([
        "type": "exchange", "version": .string(exchange.model),
        "forward_loss": JSONValue(exchange.forward), "backward_loss": JSONValue(exchange.backward),
        "admitted": .bool(exchange.isAdmitted),
      ])
      table.add([
        exchange.model.shortVersion, FiguresTable.text(exchange.forward),
        FiguresTable.text(exchange.backward), exchange.isAdmitted ? "yes" : "no",
      ])
    }
    if !table.rows.isEmpty {
      output.print()
      output.print(table)
    }
    output.warn(ofLostClasses: new.lacks(old?.classes ?? []))
  }
}
