import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteMessages
import Terminal

struct PacsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "pacs",
    abstract: "Inspect the gateway for DICOM and HL7, and compare the archive with a PACS.",
    subcommands: [
      PacsStatusCommand.self, PacsSyncCommand.self, PacsProofCommand.self, PacsRetryCommand.self,
      PacsDiscardCommand.self,
    ])
}

struct PacsStatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the gateway's mirrors, and its waiting and refused objects and messages.",
    discussion: """
      EXAMPLE
        sfmedir admin pacs status

      JSON: a line {"type":"refused"} for each of the oldest 100 refused objects, \
      {"type":"waiting"} for each of the oldest 100 waiting ones, and {"type":"dropped"} for each \
      of the latest 100 dropped ones, with number, calling_title, file_bytes, reason; a line \
      {"type":"mirror"} for each PACS with pacs, state (off, copying, complete, incomplete, \
      failing, behind), hours, paused, problem, lag_seconds, compared_at_milliseconds, rounds, \
      studies, waiting_studies, missing_objects, incomplete_days, bytes_per_second, \
      studies_per_hour, expected_end_milliseconds, undated, undated_studies, calendar (year, \
      days); {"type":"refused_message"} and {"type":"waiting_message"} for up to 100 such HL7 \
      messages, with number, sender, message_type, control_id, received_at_milliseconds, reason; \
      then one {"type":"gateway"} with node, title, purpose, \
      associations, waiting, oldest_waiting_seconds, waiting_queries, refused, spool_bytes, \
      quota_bytes, received, stored, answers, dropped, dropped_by_reason, problems, \
      hl7_connections, rejected_hl7_connections, waiting_messages, refused_messages, \
      received_messages, applied_messages, turned_away_messages, unused_messages.

      Exit codes: 0; 1 there are problems, refused objects or refused messages, or a mirror is \
      incomplete, failing or behind.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let status = try await connection.remote(.gateway, output).call(
      PacsGatewayMethods.gatewayStatus, Empty())
    let oldest = Units.duration(seconds: Double(status.oldestWaitingSeconds))
    let messages = status.messages ?? MessageStatus()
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
    let mirrors = status.mirrors.flatMap(\.lines)
    for line in lines + messages.lines + mirrors + status.problems.map({ "problem      \($0)" }) {
      output.print(printable(line))
    }
    list(
      status.refused, as: "refused",
      next: "'sfmedir admin pacs retry' or 'sfmedir admin pacs discard'", output)
    list(
      status.waiting, as: "waiting", next: "wait, or 'sfmedir admin pacs discard NUMBER'", output)
    list(status.dropped.reversed(), as: "dropped", next: nil, output)
    messages.list(to: output)
    for mirror in status.mirrors { output.emit(JSONObject(type: "mirror", mirror.json)) }
    var summary: JSONObject = [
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
    ]
    for member in messages.json.members { summary[member.key] = member.value }
    output.emit(summary)
    let areWell = status.mirrors.allSatisfy {
      [.off, .copying, .complete].contains($0.state) && $0.incompleteDays == 0
    }
    let hasRefused = !status.refused.isEmpty || messages.refusedCount > 0
    return status.problems.isEmpty && !hasRefused && areWell ? .success : .someFailed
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

extension MessageStatus {
  fileprivate var lines: [String] {
    guard isOn || waitingCount + refusedCount > 0 else { return [] }
    let oldest = Units.duration(seconds: Double(oldestWaitingSeconds))
    let types = unused.map { "\($0.messages) \($0.messageType)" }.joined(separator: ", ")
    return [
      "HL7          \(isOn ? Units.count(connections, "connection") : "off"), "
        + "\(waitingCount) waiting\(waitingCount > 0 ? " for up to \(oldest)" : ""), "
        + "\(refusedCount) refused",
      "since start  \(received) received, \(applied) applied, \(turnedAway) turned away, "
        + "\(Units.count(rejectedConnections, "connection")) rejected",
    ] + (unused.isEmpty ? [] : ["unused       \(types)"])
  }

  fileprivate var json: JSONObject {
    var types: JSONObject = [:]
    for one in unused { types[one.messageType] = JSONValue(one.messages) }
    return [
      "hl7_connections": JSONValue(connections),
      "rejected_hl7_connections": JSONValue(rejectedConnections),
      "waiting_messages": JSONValue(waitingCount), "refused_messages": JSONValue(refusedCount),
      "received_messages": JSONValue(received), "applied_messages": JSONValue(applied),
      "turned_away_messages": JSONValue(turnedAway), "unused_messages": .object(types),
    ]
  }

  fileprivate func list(to output: Output) {
    for (state, messages) in [("refused", refused), ("waiting", waiting)] {
      for message in messages { output.emit(JSONObject(type: "\(state)_message", message.json)) }
      // A healthy backlog needs no list.
      let failed = messages.filter { !$0.reason.isEmpty }
      if failed.isEmpty { continue }
      var table = Table([
        .init(state), .init("received"), .init("from"), .init("type"), .init("control id"),
        .init("reason"),
      ])
      for message in failed {
        table.add([
          "\(message.number)", Units.time(milliseconds: message.number), message.sender,
          message.messageType, message.controlID, message.reason,
        ])
      }
      output.print()
      output.print(table)
      if state == "refused" {
        output.print("next: 'sfmedir admin pacs retry' or 'sfmedir admin pacs discard'")
      }
    }
  }
}

extension MirrorStatus {
  fileprivate var lines: [String] {
    if state == .off { return ["mirror       \(pacs): not mirrored; see 'mirror' in pacs.toml"] }
    var text = "\(pacs): \(state.rawValue); \(Units.count(studies, "study", "studies"))"
    if comparedAtMilliseconds > 0 {
      text += ", recent days compared at \(Units.time(milliseconds: comparedAtMilliseconds))"
    }
    var details = [problem, isPaused ? "paused outside the hours \(hours)" : ""]
    if waitingStudies > 0 {
      let end = Units.time(milliseconds: expectedEndMilliseconds)
      let speed = "; \(Units.rate(bytesPerSecond: Double(bytesPerSecond))), ends about \(end)"
      details.append("\(waitingStudies) to copy" + (expectedEndMilliseconds > 0 ? speed : ""))
    }
    if incompleteDays > 0 {
      details.append(
        "\(Units.count(incompleteDays, "incomplete day")), "
          + "\(Units.count(missingObjects, "missing object")); 'sfmedir admin pacs proof' says why")
    }
    return ["mirror       " + text] + details.filter { !$0.isEmpty }.map { "             " + $0 }
  }
}

struct RefusedOptions: ParsableArguments, Sendable {
  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "Numbers from 'sfmedir admin pacs status'.") var numbers: [UInt64] = []

  func apply(
    _ method: Method<RefusedSelection, RefusedCount>, done: String, _ output: Output
  ) async throws -> ExitStatus {
    let reply = try await connection.remote(.gateway, output).call(
      method, RefusedSelection(numbers: numbers))
    reply.print(as: done, to: output)
    return reply.objects + reply.messages < Set(numbers).count ? .notFound : .success
  }
}

extension RefusedCount {
  fileprivate func print(as done: String, to output: Output) {
    output.emit(["type": "summary", done: JSONValue(objects + messages)])
    if objects > 0 || messages == 0 { output.print("\(Units.count(objects, "object")) \(done)") }
    if messages > 0 { output.print("\(Units.count(messages, "message")) \(done)") }
  }
}

struct PacsRetryCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "retry",
    abstract: "Hand refused objects and HL7 messages to the owner's daemon again.",
    discussion: """
      EXAMPLE
        sfmedir admin pacs retry --all

      JSON: one line {"type":"summary"} with queued.
      """)

  @OptionGroup var objects: RefusedOptions
  @Flag(help: "All refused objects and messages.") var all = false
  var connection: ConnectionOptions { objects.connection }

  func validate() throws {
    if all != objects.numbers.isEmpty { throw ValidationError("give either numbers or --all") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await objects.apply(PacsGatewayMethods.retryRefused, done: "queued", output)
  }
}

struct PacsDiscardCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "discard",
    abstract: "Delete refused or waiting objects and HL7 messages from the spool.",
    discussion: """
      This cannot be undone. The senders were told that the objects are stored, so the spool may \
      have the only copy.

      EXAMPLE
        sfmedir admin pacs discard 1798173600123

      JSON: one line {"type":"summary"} with discarded.
      """)

  @OptionGroup var objects: RefusedOptions
  @Flag(help: "All refused objects, and no message.") var all = false
  @Option(help: ArgumentHelp("All refused messages of this HL7 sender.", valueName: "name"))
  var sender: String?
  var connection: ConnectionOptions { objects.connection }

  func validate() throws {
    guard [!objects.numbers.isEmpty, all, sender != nil].count(where: { $0 }) == 1 else {
      throw ValidationError("give either numbers or --all or --sender")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let method = PacsGatewayMethods.discardRefused
    guard let sender else { return try await objects.apply(method, done: "discarded", output) }
    let gateway = try await connection.remote(.gateway, output)
    var count = RefusedCount()
    // The status lists only the oldest messages of each sender.
    while true {
      let status = try await gateway.call(PacsGatewayMethods.gatewayStatus, Empty())
      let numbers = (status.messages?.refused ?? []).filter { $0.sender == sender }.map(\.number)
      if numbers.isEmpty { break }
      count.messages += try await gateway.call(method, RefusedSelection(numbers: numbers)).messages
    }
    count.print(as: "discarded", to: output)
    return count.messages > 0 ? .success : .notFound
  }
}
