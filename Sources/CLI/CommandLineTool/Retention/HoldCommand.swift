import ArgumentParser
import Base
import Cases
import ClusterClient
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct HoldCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "hold",
    abstract: "List the legal holds, place one, or release one.",
    discussion: """
      While a hold covers a patient or a study, nobody can remove or erase its files, and removed \
      and replaced copies do not expire. A patient's hold also covers later studies, and all who \
      may be the same person. A series or a file stands for its study. Whoever is refused sees the \
      reason, and the audit keeps it, so give a file number and no name. A hold with --patient is \
      placed even if no file is stored yet; the exit code is then 66, because the id may be \
      mistyped. Only officers place and release holds.

      EXAMPLE
        sfmedir admin hold --patient 4711 --reason "claim 26/114"
        sfmedir admin hold
        sfmedir admin hold --release 3f2a9c0d41be

      JSON: a line {"type":"hold"} for each hold with hold_id, reason, subject_id, placed_by, \
      placed_at, status (in_force, placed, unchanged, released). When placing also target, files, \
      series, studies, patients, remark; or only target, error, advice, code, reason.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var targets: Targets
  @Option(help: ArgumentHelp("Why the files must stay.", valueName: "text")) var reason: String?
  @Option(help: ArgumentHelp("Release the hold with this id.", valueName: "hold"))
  var release: String?

  func validate() throws {
    guard release == nil || targets.texts.isEmpty && reason == nil else {
      throw ValidationError(
        "--release takes only the id of a hold, as 'sfmedir admin hold' lists it")
    }
    guard targets.texts.isEmpty == (reason == nil) else {
      throw ValidationError("a hold needs a patient or a study, and --reason")
    }
    guard release.map({ IDPrefix($0) != nil }) ?? true else {
      throw ValidationError("--release takes the id of a hold, as 'sfmedir admin hold' lists it")
    }
    do { _ = try reason.map(LegalHold.reason) } catch {
      throw ValidationError(RPCError(answering: error).message)
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let owner = try cluster.site(.imageOwner)
    if reason != nil || release != nil { try cluster.require(.officer) }
    if let reason { return try await place(because: reason, at: owner, output) }
    guard let release else { return try await list(at: owner, output) }
    let reply = try await during("releasing the hold") {
      try await owner.retention(.release(release))
    }
    for hold in reply.holds {
      output.emit(Self.line(of: hold, status: "released"))
      output.print(printable("the \(hold.text) is released"))
    }
    return .success
  }

  private static func line(of hold: LegalHold, status: String) -> JSONObject {
    var line = JSONObject(type: "hold", hold.json)
    line["status"] = .string(status)
    return line
  }

  private func list(at owner: Site, _ output: Output) async throws -> ExitStatus {
    let holds = try await during("listing the holds") {
      try await owner.retention(.listHolds).holds
    }
    var table = Table([.init("hold"), .init("on"), .init("placed"), .init("by"), .init("reason")])
    for hold in holds {
      output.emit(Self.line(of: hold, status: "in_force"))
      table.add([
        hold.id.shortID,
        Subject(hold.subject).map { "\($0.level.name) \($0.bytes.shortID)" } ?? "a Patient ID",
        Units.time(milliseconds: hold.placedAtMilliseconds), hold.placedBy, hold.reason,
      ])
    }
    if holds.isEmpty { output.print("no hold is in force") } else { output.print(table) }
    return .success
  }

  private func place(because reason: String, at owner: Site, _ output: Output) async throws
    -> ExitStatus
  {
    var statuses: [ExitStatus] = []
    for part in try await targets.resolved(by: IDCompletion(owner, at: .imageOwner)).calls() {
      let request = HoldRequest(targets: part.map(\.target), reason: reason)
      let reply = try await during("placing the hold") { try await owner.retention(.hold(request)) }
      guard reply.outcomes.count == part.count, reply.holds.count == part.count else {
        throw RPCError(.internalError, "expected \(part.count) results")
      }
      statuses += part.indices.map {
        report(reply.holds[$0], reply.outcomes[$0], of: part[$0], output)
      }
    }
    return Set(statuses).count == 1 ? statuses[0] : .someFailed
  }

  private func report(
    _ hold: LegalHold, _ outcome: TargetOutcome, of named: Targets.Named, _ output: Output
  ) -> ExitStatus {
    let name = printable(named.text)
    if let error = outcome.failure?.error {
      let failure = named.explaining(CommandFailure(error, during: "holding \(name)"))
      var line: JSONObject = ["type": "hold", "target": .string(named.text)]
      failure.add(to: &line)
      output.emit(line)
      output.fail(items: [failure])
      return failure.status
    }
    let counts = outcome.counts ?? SubjectCounts()
    var line = Self.line(of: hold, status: outcome.changed ? "placed" : "unchanged")
    line["target"] = .string(named.text)
    line["files"] = JSONValue(counts.files)
    line["remark"] = .string(outcome.remark)
    counts.add(to: &line)
    output.emit(line)
    output.print("\(name): \(counts.text) under the \(printable(hold.text))")
    if !outcome.remark.isEmpty { output.remark("\(name): \(printable(outcome.remark))") }
    guard outcome.ids.isEmpty else { return .success }
    output.remark("\(name): the hold covers later files, but this site has none yet; check the id")
    if IDPrefix(named.text) != nil { output.remark(Targets.idAdvice) }
    return .notFound
  }
}

extension ClusterConnection {
  /// Throws if a legal hold would make the masters refuse an order to erase at the person's site.
  func refuseHeld(_ order: ErasureOrder) async throws {
    let owner = try site(.imageOwner)
    let holds = try await during("looking for legal holds") {
      try await owner.retention(.erasure(order)).holds
    }
    guard !holds.isEmpty else { return }
    throw CommandFailure(holds.refusal(of: "a file of this erasure"), during: "nothing was erased")
  }
}
