import ArgumentParser
import Audit
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SitePolicy
import Terminal

struct AuditCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "audit",
    abstract: "Show who searched, opened, stored or changed what, and verify these records.",
    subcommands: [AuditShowCommand.self, AuditVerifyCommand.self],
    defaultSubcommand: AuditShowCommand.self)

  /// Sends the request. By default the call may take an hour, because it reads a whole journal.
  static func open<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, at daemon: AuditedDaemon,
    _ cluster: ClusterConnection, _ options: ConnectionOptions
  ) async throws -> ClientCall<Request, Reply> {
    let call = try await cluster.channel(to: daemon.address, role: daemon.role, node: daemon.node)
      .open(method, CallOptions(timeout: .seconds(options.timeout ?? 3600)))
    try await call.sendLast(request)
    return call
  }

  static func report(_ failures: [CommandFailure], to output: Output) {
    for failure in failures {
      var line: JSONObject = ["type": "problem"]
      failure.add(to: &line)
      output.emit(line)
    }
    output.fail(items: failures)
  }
}

struct AuditShowCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "show",
    abstract: "Show the audit entries of all daemons, oldest first.",
    discussion: """
      Entries that a daemon has lost, and those of former daemons, come from the slaves.

      EXAMPLE
        sfmedir admin audit --person alice --since 2026-03-01

      JSON: a line {"type":"entry"} for each entry with time_milliseconds, node, sequence, caller, \
      person, site, purpose, action, method, file_ids, detail, outcome, refused, alarm, trace; a \
      line {"type":"problem"} with error, advice, code for each daemon with missing entries; then \
      one {"type":"summary"} with entries, daemons, complete.

      Exit codes: 0; 1 entries may be missing.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(
    help: ArgumentHelp(
      "Only entries about this file. A patient, study or series needs the role uploader too.",
      valueName: "id"))
  var id: IDPrefix?
  @Option(help: ArgumentHelp("Only entries of this person: NAME or SITE/NAME.", valueName: "name"))
  var person: String?
  @Option(
    help: ArgumentHelp(
      "Only entries from this time on, in UTC: 2h, 2026-03-01 or 2026-03-01T14:30:00Z.",
      valueName: "time"))
  var since: String?
  @Flag(help: "Only alarms.") var alarms = false

  func validate() throws { _ = try filter() }

  private func filter() throws -> AuditFilter {
    var filter = AuditFilter(person: person ?? "", onlyAlarms: alarms)
    guard id?.digits.count.isMultiple(of: 2) != false else {
      throw ValidationError("--id must have an even number of digits")
    }
    if let since {
      let start = try validated { try TimeRange.start(of: since, for: "--since") }
      filter.sinceMilliseconds = start.milliseconds
    }
    return filter
  }

  /// Returns the ids to search for. Audit journals name files, so an owner must resolve the id of a
  /// patient, study or series.
  private func fileIDs(_ cluster: ClusterConnection) async throws -> [[UInt8]] {
    guard let id else { return [] }
    guard let level = Subject(id.first)?.level, level != .file else {
      return [Array(id.first.prefix(id.digits.count / 2))]
    }
    guard cluster.person.roles.contains(.uploader) else {
      throw CommandFailure(
        .notPermitted, "finding the files of a \(level.name) needs the role uploader",
        advice: "give the id of a file; 'sfmedir ls --files \(id.digits)' shows them to a reader")
    }
    let subject = try await IDCompletion(cluster.site(.imageOwner), at: .imageOwner)(id)
    let files = try await cluster.fileIDs(of: id)
    guard files.count < AuditFilter.maximumFiles else {
      throw CommandFailure(
        .usage, "the \(level.name) has \(files.count) files, which is too many for one search",
        advice: "search for its parts; 'sfmedir ls \(id.digits)' shows them")
    }
    return [subject] + files
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    try cluster.require(.auditor)
    var filter = try filter()
    filter.fileIDs = try await fileIDs(cluster)
    await AuditCommand.remarkOnGaps(cluster, output)
    let (daemons, unlisted) = await cluster.auditedDaemons(timeout: connection.timeouts.small)
    let answers = await daemons.concurrentMap { [filter] in await search($0, filter, cluster) }
    let kept = await KeptAudit(cluster, connection)
    var others: [AuditAnswer] = []
    for (node, spans) in kept.daemons {
      let own = answers.first { $0.held?.node == node.uri && $0.failure == nil }
      let last = KeptChain.lastPiece(of: spans, missingIn: own?.held)
      if last > 0 { others.append(await search(node, through: last, filter, kept)) }
    }
    let entries = AuditEntry.inOrder((answers + others).flatMap(\.entries))
    let failures =
      unlisted + (answers + others).compactMap(\.failure) + [kept.failure].compactMap { $0 }
    for entry in entries { output.emit(Self.line(of: entry)) }
    if !entries.isEmpty, !output.json { output.print(Self.table(entries)) }
    output.print(
      "\(Units.count(entries.count, "entry", "entries")); "
        + "\(answers.count { $0.failure == nil }) of \(daemons.count) daemons answered in full")
    if !others.isEmpty {
      output.remark(
        "the slaves were asked for \(Units.count(others.count, "journal"));"
          + " 'sfmedir admin audit verify' names any gaps")
    }
    AuditCommand.report(failures, to: output)
    output.emit([
      "type": "summary", "entries": JSONValue(entries.count), "daemons": JSONValue(daemons.count),
      "complete": JSONValue(failures.isEmpty),
    ])
    return failures.isEmpty ? .success : .someFailed
  }

  private func search(
    _ daemon: AuditedDaemon, _ filter: AuditFilter, _ cluster: ClusterConnection
  ) async -> AuditAnswer {
    var answer = AuditAnswer(name: daemon.name, role: daemon.role, node: daemon.node)
    do {
      let call = try await AuditCommand.open(
        AuditJournalMethods.searchAudit, filter, at: daemon, cluster, connection)
      defer { call.cancel() }
      while let reply = try await call.receiveMessage(), answer.add(reply) {}
    } catch {
      answer.failure = CommandFailure(error, during: "reading the audit of \(daemon.name)")
    }
    return answer
  }

  private func search(
    _ node: Identity, through last: UInt64, _ filter: AuditFilter, _ kept: KeptAudit
  ) async -> AuditAnswer {
    var answer = AuditAnswer(name: "\(node.node) on the slaves", role: node.role, node: node.node)
    do {
      let since = filter.sinceMilliseconds
      let isWhole = try await kept.search(node, through: last, filter, since: since) {
        answer.add($1)
      }
      if !isWhole { answer.addProblem("some entries are lost") }
    } catch {
      answer.failure = CommandFailure(error, during: "reading the audit of \(answer.name)")
    }
    return answer
  }

  static func line(of entry: AuditEntry) -> JSONObject {
    var line = JSONObject("entry", of: entry)
    line["method"] = .string(entry.action)
    line["action"] = .string(entry.refused ? "refused" : entry.verb(in: actions))
    line["file_ids"] = line["files"]
    line["files"] = nil
    line["trace"] = line["trace_id"]
    line["trace_id"] = nil
    return line
  }

  static func table(_ entries: [AuditEntry]) -> Table {
    func name(_ uri: String) -> String { Identity(uri: uri)?.node ?? (uri.isEmpty ? "-" : uri) }
    var table = Table([
      .init("time"), .init("who"), .init("action"), .init("files"), .init("outcome"),
      .init("recorded by"), .init("purpose"), .init("detail", isCut: true),
    ])
    for entry in entries {
      let files = entry.files
      let cells = [
        Units.time(milliseconds: entry.timeMilliseconds),
        name(entry.person.isEmpty ? entry.caller : entry.person),
        (entry.alarm ? "ALARM: " : "") + (entry.refused ? "refused: " : "")
          + entry.verb(in: actions),
        files.count > 1 ? "\(files.count) files" : files.first?.hex ?? "-",
        entry.outcome.lowercased().split(separator: "_").joined(separator: " "), name(entry.node),
        entry.purpose,
      ]
      table.add(cells.map { cutAtEnd($0, to: 48) } + [cutAtEnd(entry.detail, to: 200)])
    }
    return table
  }
}

extension AuditCommand {
  /// Names the journals that this auditor cannot ask.
  static func remarkOnGaps(_ cluster: ClusterConnection, _ output: Output) async {
    let calls = TrustCalls(cluster, output)
    let members =
      (try? await calls.list(
        TrustMethods.listMembers, MemberRequest(), during: "listing the members")) ?? []
    let nodes = members.filter { Role(rawValue: $0.roles)?.isPerson == false }
    let active = nodes.filter { $0.revokedAtMilliseconds == 0 }
    func remark(_ what: String, _ names: some Collection<String>) {
      if !names.isEmpty {
        output.remark("\(what): \(printable(names.sorted().joined(separator: ", ")))")
      }
    }
    remark(
      "revoked, so only the slaves can have their entries",
      Set(nodes.map(\.name)).subtracting(active.map(\.name)))
    remark(
      "not asked, because they serve other sites (the masters record their people too)",
      active.filter {
        [Role.imageOwner, .imageUser, .gateway].map(\.rawValue).contains($0.roles)
          && Identity.site(of: $0.name) != cluster.person.site
      }.map(\.name))
  }
}

private let actions = AuditSettings().forSite.actions
