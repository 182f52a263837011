import ArgumentParser
import Base
import Campaigns
import ClusterClient
import Enrollment
import Messages
import RPC
import Terminal

private let rolloutHelp = """
  JSON: one line {"type":"current"} with version, code_space and generation (or kind and \
  name), seconds (until the running daemons had answered), following, not_accepted, unconfirmed \
  (lists of daemons).
  """

struct ModelActivateCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "activate",
    abstract: "Make a published model the current one.",
    discussion: """
      Daemons whose site has accepted the model switch within seconds. The others keep their \
      model, and switch when their site accepts.

      EXAMPLE
        sfmedir admin model activate 3f9c0a7be1d24c55

      \(rolloutHelp)
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The model's version, at least 8 digits.") var model: String

  @Flag(help: "Allow a model that lacks classes of the current one.") var dropClasses = false

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let known = try await calls.modelStatus().catalog
    let searchModel = known.searchModel(startingWith: model)
    let version = try searchModel?.version ?? known.model(startingWith: model).version
    let catalog = try await calls.call(
      ModelRegistryMethods.activateModel,
      ActivateModelRequest(version: version, dropsClasses: dropClasses),
      during: "activating the model")
    try await calls.showRollout(of: catalog, searchModel, output)
    return .success
  }
}

struct ModelRollbackCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "rollback",
    abstract: "Make the previous model current again.",
    discussion: """
      Each rollback goes back by one activation. For an encoder or a head, name the version to \
      leave. Without an earlier one, daemons return to their own encoder and heads.

      EXAMPLE
        sfmedir admin model rollback

      \(rolloutHelp)
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The version to leave (default: the current hash network).") var model: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let known = try await calls.modelStatus().catalog
    let left = model.flatMap(known.searchModel)
    guard let version = try left?.version ?? (model.map(known.model) ?? known.current)?.version
    else {
      throw CommandFailure(
        .notFound, "no hash network is published", advice: "name an encoder or a head to leave")
    }
    let catalog = try await calls.call(
      ModelRegistryMethods.rollBackModel, ModelVersionRequest(version: version),
      during: "rolling back")
    let earlier = catalog.currentSearchModels {
      $0.kind == left?.kind && ($0.kind == .encoder || $0.name == left?.name)
    }.first
    if let left, earlier == nil {
      output.emit(left.line("withdrawn"))
      output.print("\(left.title) is withdrawn; daemons return to their own within seconds")
      return .success
    }
    try await calls.showRollout(of: catalog, earlier, output)
    return .success
  }
}

struct ModelRetireCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "retire",
    abstract: "End a code space: owners delete its codes.",
    discussion: """
      This cannot be undone. It is refused while a daemon uses the space or does not report, or \
      while images have no other code.

      EXAMPLE
        sfmedir admin model retire radiology-1

      JSON: one line {"type":"retired"} with code_space.
      """)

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

struct ModelStatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the published models, and which one each daemon uses.",
    discussion: """
      EXAMPLE
        sfmedir admin model status

      JSON: lines {"type":"model"} with version, code_space, generation, state (current, previous, \
      candidate, retired), published_by, published_at_milliseconds, not_accepted; lines \
      {"type":"daemon"} with node, role, reports, and if it does version, second_version, \
      search_models, problem; for owners that have counted also images_to_recode, \
      images_without_code, images_to_embed. Lines {"type":"search_model"} have version, kind \
      (encoder, head), name, state, not_accepted.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let (catalog, daemons) = try await connection.trustCalls(output).modelStatus()
    show(catalog, daemons, output)
    showSearchModels(catalog, daemons, output)
    output.print()
    var table = Table([
      .init("daemon"), .init("model"), .init("second space"), .init("to re-code", .right),
      .init("without code", .right), .init("encoder and heads"), .init("to embed", .right),
      .init("problem"),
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
        line["search_models"] = JSONValue(report.searchModels)
      }
      if report.isCounted {
        line["images_to_recode"] = JSONValue(report.imagesToRecode)
        line["images_to_embed"] = JSONValue(report.imagesToEmbed)
        line["images_without_code"] = JSONValue(report.imagesWithoutCode)
      }
      output.emit(line)
      let cells: [String] = [
        daemon.node, report.version.shortVersion, report.secondVersion.shortVersion,
        report.isCounted ? "\(report.imagesToRecode)" : "",
        report.isCounted ? "\(report.imagesWithoutCode)" : "",
        report.searchModels.joined(separator: " "),
        report.isCounted ? "\(report.imagesToEmbed)" : "", report.problem,
      ]
      table.add(cells.map { $0.isEmpty ? "-" : $0 })
    }
    output.print(table)
    return .success
  }

  private func showSearchModels(
    _ catalog: ModelCatalog, _ daemons: [DaemonModels], _ output: Output
  ) {
    var table = Table(
      ["model", "kind", "name", "state", "published", "not accepted by"].map { Table.Column($0) })
    for model in catalog.searchModels {
      var state = catalog.activatedSearchModels.contains(model.version) ? "previous" : "candidate"
      if catalog.currentSearchModels().contains(model) { state = "current" }
      let missing = daemons.concerned(by: model).filter { $0.hasNotAccepted(model.version) }
      var line = model.line("search_model")
      (line["state"], line["not_accepted"]) = (.string(state), missing.json)
      output.emit(line)
      table.add([
        model.version.shortVersion, model.kindName, printable(model.name), state,
        Units.time(milliseconds: model.publishedAtMilliseconds),
        missing.isEmpty ? "-" : missing.text,
      ])
    }
    if table.rows.isEmpty { return }
    output.print()
    output.print(table)
  }

  private func show(_ catalog: ModelCatalog, _ daemons: [DaemonModels], _ output: Output) {
    guard !catalog.models.isEmpty else {
      return output.print("no hash network is published; daemons use that of their configuration")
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
  /// Owners use no heads.
  fileprivate func concerned(by model: SearchModel?) -> [DaemonModels] {
    filter { model?.kind != .head || $0.role == Role.imageUser.rawValue }
  }

  fileprivate var json: JSONValue { .array(map { .string($0.node) }) }
  fileprivate var text: String { printable(map(\.node).joined(separator: ", ")) }
}

extension TrustCalls {
  /// Waits until the running daemons have applied the catalog, at most 20 seconds.
  fileprivate func showRollout(
    of catalog: ModelCatalog, _ searchModel: SearchModel?, _ output: Output
  ) async throws {
    let (start, model) = (ContinuousClock.now, catalog.current ?? RegisteredModel())
    var daemons = try await modelStatus().daemons
    while daemons.contains(where: { $0.report?.sequence ?? .max < catalog.sequence }),
      .now < start + .seconds(20)
    {
      try await Task.sleep(for: .milliseconds(100))
      daemons = try await modelStatus().daemons
    }
    let seconds = start.duration(to: .now) / .seconds(1)
    let version = searchModel?.version ?? model.version
    daemons = daemons.concerned(by: searchModel)
    let following = daemons.filter { $0.uses(version) }
    let waiting = daemons.filter { $0.hasNotAccepted(version) }
    let late = daemons.filter { !following.contains($0) && !waiting.contains($0) }
    var line = searchModel?.line("current") ?? model.line("current")
    line["seconds"] = JSONValue(seconds)
    line["following"] = following.json
    line["not_accepted"] = waiting.json
    line["unconfirmed"] = late.json
    output.emit(line)
    output.print(
      "\(searchModel?.title ?? model.title) is current; \(following.count) of \(daemons.count)"
        + " daemons use it after \(Units.fixed(seconds, digits: 1)) s")
    if !waiting.isEmpty { output.print("not accepted by \(waiting.text)") }
    if !late.isEmpty {
      output.remark("not confirmed by \(late.text); see 'sfmedir admin model status'")
    }
  }
}
