import ArgumentParser
import Base
import Cases
import ClusterClient
import Dicom
import Messages
import RPC
import Terminal

struct PacsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "pacs",
    abstract: "Inspect the DICOM gateway, and catch up with a PACS.",
    subcommands: [
      PacsStatusCommand.self, PacsSyncCommand.self, PacsRetryCommand.self, PacsDiscardCommand.self,
    ])
}

struct PacsStatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the gateway's waiting and refused objects.",
    discussion: """
      EXAMPLE
        sfmedir admin pacs status

      JSON: a line {"type":"refused"} for each of the oldest 100 refused objects, \
      {"type":"waiting"} for each of the oldest 100 waiting ones, and {"type":"dropped"} for each \
      of the latest 100 dropped ones, with number, calling_title, file_bytes, reason; then \
      one {"type":"gateway"} with node, title, purpose, \
      associations, waiting, oldest_waiting_seconds, waiting_queries, refused, spool_bytes, \
      quota_bytes, received, stored, answers, dropped, dropped_by_reason, problems.

      Exit codes: 0; 1 there are problems or refused objects.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let status = try await connection.remote(.gateway, output).call(
      PacsGatewayMethods.gatewayStatus, Empty())
    let oldest = Units.duration(seconds: Double(status.oldestWaitingSeconds))
    let lines = [
      "gateway      \(status.node), title \(status.title), \(status.associations) associations",
      "backlog      \(status.waitingObjects) waiting"
        + (status.waitingObjects > 0 ? " for up to \(oldest)" : "")
        + ", \(status.refusedObjects) refused",
      "spool        \(Units.bytes(status.spoolBytes)) of \(Units.bytes(status.quotaBytes))",
      "queries      "
        + (status.purpose.isEmpty
          ? "off" : "for \(status.purpose), \(status.waitingQueries) waiting"),
      "since start  \(status.receivedObjects) received, \(status.storedObjects) stored, "
        + (status.droppedObjects > 0
          ? "\(status.droppedObjects) dropped (\(DropCounts(status.droppedCounts))), " : "")
        + "\(status.answers) answered",
    ]
    for line in lines + status.problems.map({ "problem      \($0)" }) {
      output.print(printable(line))
    }
    list(
      status.refused, as: "refused",
      next: "'sfmedir admin pacs retry' or 'sfmedir admin pacs discard'", output)
    list(
      status.waiting, as: "waiting", next: "wait, or 'sfmedir admin pacs discard NUMBER'", output)
    list(status.dropped.reversed(), as: "dropped", next: nil, output)
    output.emit([
      "type": "gateway", "node": .string(status.node), "title": .string(status.title),
      "purpose": .string(status.purpose), "associations": JSONValue(status.associations),
      "waiting": JSONValue(status.waitingObjects),
      "oldest_waiting_seconds": JSONValue(status.oldestWaitingSeconds),
      "waiting_queries": JSONValue(status.waitingQueries),
      "refused": JSONValue(status.refusedObjects), "spool_bytes": JSONValue(status.spoolBytes),
      "quota_bytes": JSONValue(status.quotaBytes), "received": JSONValue(status.receivedObjects),
      "stored": JSONValue(status.storedObjects), "answers": JSONValue(status.answers),
      "dropped": JSONValue(status.droppedObjects), "problems": JSONValue(status.problems),
      "dropped_by_reason": DropCounts(status.droppedCounts).json,
    ])
    return status.problems.isEmpty && status.refused.isEmpty ? .success : .someFailed
  }

  private func list(_ objects: [SpooledObject], as state: String, next: String?, _ output: Output) {
    var table = Table([.init(state), .init("from"), .init("size", .right), .init("reason")])
    for (index, object) in objects.enumerated() {
      // A healthy backlog needs no long list.
      if index < 10 || !object.reason.isEmpty && next != nil {
        table.add([
          "\(object.number)", object.callingTitle, Units.bytes(object.fileBytes), object.reason,
        ])
      }
      output.emit(state, object)
    }
    guard !objects.isEmpty else { return }
    output.print()
    output.print(table)
    if let next { output.print("next: \(next)") }
  }
}

struct RefusedOptions: ParsableArguments, Sendable {
  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "Numbers from 'sfmedir admin pacs status'.") var numbers: [UInt64] = []
  @Flag(help: "All refused objects.") var all = false

  func validate() throws {
    guard all == numbers.isEmpty else { throw ValidationError("give either numbers or --all") }
  }

  func apply(
    _ method: Method<RefusedSelection, RefusedCount>, done: String, _ output: Output
  ) async throws -> ExitStatus {
    let reply = try await connection.remote(.gateway, output).call(
      method, RefusedSelection(numbers: numbers))
    output.emit(["type": "summary", done: JSONValue(reply.objects)])
    output.print("\(Units.count(reply.objects, "object")) \(done)")
    return reply.objects < Set(numbers).count ? .notFound : .success
  }
}

struct PacsRetryCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "retry",
    abstract: "Hand refused objects to the owner's daemon again.",
    discussion: """
      EXAMPLE
        sfmedir admin pacs retry --all

      JSON: one line {"type":"summary"} with queued.
      """)

  @OptionGroup var objects: RefusedOptions
  var connection: ConnectionOptions { objects.connection }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await objects.apply(PacsGatewayMethods.retryRefused, done: "queued", output)
  }
}

struct PacsDiscardCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "discard",
    abstract: "Delete refused or waiting objects from the spool.",
    discussion: """
      This cannot be undone. The senders were told that the objects are stored, so the spool may \
      have the only copy.

      EXAMPLE
        sfmedir admin pacs discard 1798173600123

      JSON: one line {"type":"summary"} with discarded.
      """)

  @OptionGroup var objects: RefusedOptions
  var connection: ConnectionOptions { objects.connection }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await objects.apply(PacsGatewayMethods.discardRefused, done: "discarded", output)
  }
}

struct PacsSyncCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "sync",
    abstract: "Fetch the instances that a PACS has and SFMedIR lacks.",
    discussion: """
      Asks the PACS for each study date. Fetched instances go through the gateway's spool. Files \
      that were removed or erased here are counted, and stay out. So do further instances of a \
      removed study or series. Nothing is ever deleted.

      EXAMPLE
        sfmedir admin pacs sync --since 2026-03-01

      JSON: a line {"type":"study"} for each study that differs with study_uid, study_date, \
      in_pacs, missing, fetched, erased, removed, problem, and with --compare not_in_pacs (file \
      ids); then one {"type":"summary"} with in_pacs, missing, fetched, erased, removed, and with \
      --compare not_in_pacs.

      Exit codes: 0; 1 differences remain, or the PACS has cut a list.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Option(help: ArgumentHelp("The first study date.", valueName: "date")) var since: String
  @Option(help: ArgumentHelp("The last study date (default: today).", valueName: "date"))
  var until: String?
  @Option(help: ArgumentHelp("The PACS (default: the gateway's first).", valueName: "title"))
  var from: String?
  @Flag(help: "Fetch nothing, and also list what the PACS no longer has.") var compare = false

  private struct Difference {
    var inPacs = 0
    var missing = 0
    var fetched = 0
    var erased = 0
    var removed = 0
    var problem = ""
    var isCut = false
    var notInPacs: [String] = []

    mutating func add(_ part: SyncedInstances) {
      inPacs += Int(part.instances)
      missing += Int(part.missing)
      fetched += Int(part.fetched)
      erased += Int(part.erased)
      removed += Int(part.removed)
      isCut = isCut || part.isCut
      if !part.problem.isEmpty { problem = part.problem }
    }
  }

  /// Study UID and image id by instance UID.
  private typealias Instances = [String: (study: String, id: String)]

  func validate() throws { _ = try days() }

  private func days() throws -> ClosedRange<Int> {
    // The hospital's today may be tomorrow in UTC.
    let today = Int(Runtime.clock.wallMilliseconds() / 86_400_000) + 1
    let first = try validated { try TimeRange(since, of: "--since").days.lowerBound }
    let last = try validated { try until.map { try TimeRange($0, of: "--until").days.upperBound } }
    guard first <= last ?? today else { throw ValidationError("--since is after the last date") }
    // The PACS is asked for each day.
    guard CalendarDay(CalendarDay(number: first).text) != nil else {
      throw ValidationError("--since must be in the years 1850 to 2199")
    }
    return first...max(first, min(last ?? today, today + 366))
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let gateway = try cluster.remote(.gateway)
    let days = try days()
    let stored = compare ? try await instances(on: days, cluster) : [:]
    var total = Difference()
    for day in days {
      let date = CalendarDay(number: day).text
      var studies = [String: Difference]()
      var unseen = stored[day] ?? [:]
      let earlierDays = total
      try await gateway.stream(
        PacsGatewayMethods.syncDay, SyncDayRequest(pacs: from ?? "", date: date, compare: compare),
        during: "stopped; continue with --since \(date)",
        timeout: .seconds(connection.timeout ?? 3600)
      ) { call in
        studies = [:]
        total = earlierDays
        while let part = try await call.receiveMessage() {
          studies[part.studyUid, default: Difference()].add(part)
          total.add(part)
          for uid in part.instanceUids { unseen[uid] = nil }
        }
      }
      // A truncated list does not prove that the PACS lacks an instance.
      unseen = unseen.filter { studies[""] == nil && studies[$1.study]?.isCut != true }
      for (study, id) in unseen.values {
        studies[study, default: Difference()].notInPacs.append(id)
      }
      total.notInPacs += unseen.values.map(\.id)
      for (uid, study) in studies.sorted(by: { $0.key < $1.key })
      where study.missing > 0 || study.erased + study.removed > 0 || study.isCut
        || !study.notInPacs.isEmpty
      {
        var line: JSONObject = [
          "type": "study", "study_uid": .string(uid), "study_date": .string(date),
          "problem": .string(study.problem),
        ]
        if compare { line["not_in_pacs"] = .array(study.notInPacs.sorted().map { .string($0) }) }
        show(study, uid.isEmpty ? date : "\(date) \(uid)", line, output)
      }
    }
    var line: JSONObject = ["type": "summary"]
    if compare { line["not_in_pacs"] = JSONValue(total.notInPacs.count) }
    show(total, "total", line, output)
    let isEqual = total.fetched == total.missing && total.notInPacs.isEmpty && !total.isCut
    return isEqual ? .success : .someFailed
  }

  private func instances(
    on days: ClosedRange<Int>, _ cluster: ClusterConnection
  ) async throws -> [Int: Instances] {
    var found: [Int: Instances] = [:]
    try await cluster.site(.imageOwner).listFiles { page in
      for image in page {
        guard let tags = image.metadata?.dicom, let day = CalendarDay(tags.studyDate)?.number,
          days.contains(day)
        else { continue }
        found[day, default: [:]][tags.instanceUid] = (tags.studyUid, image.fileID.hex)
      }
    }
    return found
  }

  private func show(_ found: Difference, _ name: String, _ start: JSONObject, _ output: Output) {
    var line = start
    line["in_pacs"] = JSONValue(found.inPacs)
    line["missing"] = JSONValue(found.missing)
    line["fetched"] = JSONValue(found.fetched)
    line["erased"] = JSONValue(found.erased)
    line["removed"] = JSONValue(found.removed)
    output.emit(line)
    var text = "\(name): \(found.inPacs) in the PACS, \(found.missing) missing here, "
    text += compare ? "\(found.notInPacs.count) only here" : "\(found.fetched) fetched"
    if found.erased > 0 { text += ", \(found.erased) erased by officers" }
    if found.removed > 0 { text += ", \(found.removed) removed here" }
    if found.isCut, found.inPacs == 0 { text = name }
    output.print(printable(found.problem.isEmpty ? text : "\(text); \(found.problem)"))
  }
}
