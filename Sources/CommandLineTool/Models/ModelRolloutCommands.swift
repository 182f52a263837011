import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Messages
import Terminal

private let rolloutHelp = """
  JSON: one line {"type":"current"} with version, code_space, generation, seconds (until the \
  running daemons had answered), following, not_accepted, unconfirmed (lists of daemons).
  """

struct ModelActivateCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "activate",
    abstract: "Make a published model the current one.",
    discussion: """
      Daemons whose site has accepted the model switch within seconds. The others keep their \
      model, and switch when their site accepts.

      EXAMPLE
        sfmedir model activate 3f9c0a7be1d24c55

      \(rolloutHelp)
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The model's version, at least 8 digits.") var model: String

  @Flag(help: "Allow a model that lacks classes of the current one.") var dropClasses = false

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let version = try await calls.modelStatus().catalog.model(startingWith: model).version
    let catalog = try await calls.call(
      ModelRegistryMethods.activateModel,
      ActivateModelRequest(version: version, dropsClasses: dropClasses),
      during: "activating the model")
    try await calls.showRollout(of: catalog, output)
    return .success
  }
}

struct ModelRollbackCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "rollback",
    abstract: "Make the previous model current again.",
    discussion: """
      Each rollback goes back by one activation.

      EXAMPLE
        sfmedir model rollback

      \(rolloutHelp)
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    guard let current = try await calls.modelStatus().catalog.current else {
      throw CommandFailure(.notFound, "no model is published")
    }
    let catalog = try await calls.call(
      ModelRegistryMethods.rollBackModel, ModelVersionRequest(version: current.version),
      during: "rolling back")
    try await calls.showRollout(of: catalog, output)
    return .success
  }
}

struct ModelRetireCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "retire",
    abstract: "End a code space: owners delete its codes.",
    discussion: """
      This cannot be undone. It is refused while a daemon uses the space or does not report, or \
      while images have no other code.

      EXAMPLE
        sfmedir model retire radiology-1

      JSON: one line {"type":"retired"} with code_space.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The code space.") var space: String

  @Flag(help: "Retire it although searches may then miss images.") var force = false

  func execute(_ output: Output) async throws -> ExitStatus {
    _ = try await connection.trustCalls(output).call(
      ModelRegistryMethods.retireSpace, RetireSpaceRequest(codeSpace: space, isForced: force),
      during: "retiring the code space")
    output.emit(["type": "retired", "code_space": .string(space)])
    output.print("\(space) is retired; owners delete its codes in the background")
    return .success
  }
}

struct ModelStatusCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the published models, and which one each daemon uses.",
    discussion: """
      EXAMPLE
        sfmedir model status

      JSON: lines {"type":"model"} with version, code_space, generation, state (current, previous, \
      candidate, retired), published_by, published_at_milliseconds, not_accepted; lines \
      {"type":"daemon"} with node, role, reports, and if it does version, second_version, problem; \
      for owners that have counted also images_to_recode, images_without_code.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let (catalog, daemons) = try await connection.trustCalls(output).modelStatus()
    show(catalog, daemons, output)
    output.print()
    var table = Table([
      .init("daemon"), .init("model"), .init("second space"), .init("to re-code", .right),
      .init("without code", .right), .init("problem"),
    ])
    for daemon in daemons {
      var line: JSONObject = [
        "type": "daemon", "node": .string(daemon.node), "role": .string(daemon.role),
        "reports": .bool(daemon.report != nil),
      ]
      let report = daemon.report ?? ModelReport(problem: "does not report")
      if daemon.report != nil {
        line["version"] = .string(report.version)
        line["second_version"] = .string(report.secondVersion)
        line["problem"] = .string(report.problem)
      }
      if report.isCounted {
        line["images_to_recode"] = JSONValue(report.imagesToRecode)
        line["images_without_code"] = JSONValue(report.imagesWithoutCode)
      }
      output.emit(line)
      let cells: [String] = [
        daemon.node, report.version.shortVersion, report.secondVersion.shortVersion,
        report.isCounted ? "\(report.imagesToRecode)" : "",
        report.isCounted ? "\(report.imagesWithoutCode)" : "", report.problem,
      ]
      table.add(cells.map { $0.isEmpty ? "-" : $0 })
    }
    output.print(table)
    return .success
  }

  private func show(_ catalog: ModelCatalog, _ daemons: [DaemonModels], _ output: Output) {
    guard !catalog.models.isEmpty else {
      return output.print("no model is published; daemons use the model of their configuration")
    }
    var table = Table([
      .init("model"), .init("code space"), .init("generation", .right), .init("state"),
      .init("published"), .init("not accepted by"),
    ])
    for model in catalog.models {
      var state = catalog.activated.contains(model.version) ? "previous" : "candidate"
      if model == catalog.current { state = "current" }
      if catalog.retiredSpaces.contains(model.codeSpace) { state = "retired" }
      let missing = daemons.filter { $0.hasNotAccepted(model.version) }
      var line = model.line("model")
      line["state"] = .string(state)
      line["published_by"] = .string(model.publishedBy)
      line["published_at_milliseconds"] = JSONValue(model.publishedAtMilliseconds)
      line["not_accepted"] = missing.json
      output.emit(line)
      table.add([
        model.version.shortVersion, model.codeSpace, "\(model.generation)", state,
        Units.time(milliseconds: model.publishedAtMilliseconds),
        missing.isEmpty ? "-" : missing.text,
      ])
    }
    output.print(table)
  }
}

extension [DaemonModels] {
  fileprivate var json: JSONValue { .array(map { .string($0.node) }) }
  fileprivate var text: String { printable(map(\.node).joined(separator: ", ")) }
}

extension TrustCalls {
  /// Waits until the running daemons have applied the catalog, at most 20 seconds.
  fileprivate func showRollout(of catalog: ModelCatalog, _ output: Output) async throws {
    let (start, model) = (ContinuousClock.now, catalog.current ?? RegisteredModel())
    var daemons = try await modelStatus().daemons
    while daemons.contains(where: { $0.report?.sequence ?? .max < catalog.sequence }),
      .now < start + .seconds(20)
    {
      try await Task.sleep(for: .milliseconds(100))
      daemons = try await modelStatus().daemons
    }
    let seconds = start.duration(to: .now) / .seconds(1)
    let following = daemons.filter { $0.report?.version == model.version }
    let waiting = daemons.filter { $0.hasNotAccepted(model.version) }
    let late = daemons.filter { !following.contains($0) && !waiting.contains($0) }
    var line = model.line("current")
    line["seconds"] = JSONValue(seconds)
    line["following"] = following.json
    line["not_accepted"] = waiting.json
    line["unconfirmed"] = late.json
    output.emit(line)
    output.print(
      "\(model.title) is current; \(following.count) of \(daemons.count) daemons use it after"
        + " \(Units.fixed(seconds, digits: 1)) s")
    if !waiting.isEmpty { output.print("not accepted by \(waiting.text)") }
    if !late.isEmpty { output.remark("not confirmed by \(late.text); see 'sfmedir model status'") }
  }
}
