import ArgumentParser
import Base
import Campaigns
import ClusterClient
import Enrollment
import Messages
import ModelCommands
import Terminal

struct ModelCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "model",
    abstract: "Fetch, train and roll out the networks of the search.",
    discussion: """
      An officer publishes and activates a model. The daemons of a site use it only after the \
      site has accepted it.

      EXAMPLE
        sfmedir admin model fetch
        sfmedir admin model train --data tmri/ --split group --bits 16 --out run/
        sfmedir admin model publish run/adversarial-16.safetensors --data tmri/
      """,
    subcommands: [ModelFetchCommand.self] + LocalModelCommands.all + [
      ModelPublishCommand.self, ModelAcceptCommand.self, ModelActivateCommand.self,
      ModelRollbackCommand.self, ModelRetireCommand.self, ModelStatusCommand.self,
    ])
}

extension TrustCalls {
  func modelStatus() async throws -> (catalog: ModelCatalog, daemons: [DaemonModels]) {
    let reply = try await call(
      ModelRegistryMethods.modelStatus, Empty(), during: "asking for the models")
    return (reply.catalog ?? ModelCatalog(), reply.daemons)
  }
}

extension DaemonModels {
  /// False if the daemon does not report.
  func hasNotAccepted(_ version: String) -> Bool {
    report.map { !uses(version) && !$0.accepted.contains(version.shortVersion) } ?? false
  }

  func uses(_ version: String) -> Bool {
    report.map { $0.version == version || $0.searchModels.contains(version.shortVersion) } ?? false
  }
}

extension SearchModel {
  var kindName: String { kind == .encoder ? "encoder" : "head" }
  var title: String { printable("\(version.shortVersion) (\(kindName) \(name))") }

  func line(_ type: String) -> JSONObject {
    [
      "type": .string(type), "version": .string(version), "kind": .string(kindName),
      "name": .string(name),
    ]
  }
}

extension RegisteredModel {
  var title: String {
    printable("\(version.shortVersion) (generation \(generation) of \(codeSpace))")
  }

  func line(_ type: String) -> JSONObject {
    [
      "type": .string(type), "version": .string(version), "code_space": .string(codeSpace),
      "generation": JSONValue(generation),
    ]
  }
}

/// Figures of models, as a table and as JSON lines.
struct FiguresTable {
  private(set) var table = Table([
    .init("model"), .init("version"), .init("pictures"), .init("queries", .right),
    .init("mAP@100", .right), .init("under attack", .right),
  ])
  private let output: Output

  static let help = """
    lines {"type":"figures"} with model (current, new), version, pictures (public, members, \
    site), queries, map_at_100, adversarial_map_at_100 (null without attacks)
    """

  init(_ output: Output) { self.output = output }

  mutating func add(
    _ model: String, _ version: String, on pictures: String, _ figures: ModelRecord.Figures?
  ) {
    guard let figures else { return }
    output.emit([
      "type": "figures", "model": .string(model), "version": .string(version),
      "pictures": .string(pictures), "queries": JSONValue(figures.pictures),
      "map_at_100": JSONValue(figures.clean),
      "adversarial_map_at_100": figures.attacked.map { JSONValue($0) } ?? .null,
    ])
    table.add([
      model, version.shortVersion, pictures, "\(figures.pictures)", Self.text(figures.clean),
      figures.attacked.map(Self.text) ?? "-",
    ])
  }

  mutating func add(published record: ModelRecord) {
    add("new", record.model, on: "public", record.figures)
    add("new", record.model, on: "members", record.origin?.figures)
  }

  static func text(_ value: Double) -> String { Units.fixed(value, digits: 3) }
}

extension Output {
  func warn(ofLostClasses lost: [String]) {
    guard !lost.isEmpty else { return }
    emit(["type": "lost_classes", "classes": JSONValue(lost)])
    remark(
      "the new model lacks \(lost.count) classes that the current one knows: "
        + printable(lost.joined(separator: "; ")))
  }
}
