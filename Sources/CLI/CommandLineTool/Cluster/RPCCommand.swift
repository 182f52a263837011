import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct RPCCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "rpc", abstract: "Call a method of a daemon with JSON.",
    subcommands: [RPCCallCommand.self])

  /// The methods whose full name is this one, or ends with it after a dot or a slash.
  static func methods(named name: String) throws -> [any AnyMethod] {
    let found = (registeredMethods + registeredSiteMethods).filter { method in
      [".", "/"].contains { ".\(method.name)".hasSuffix($0 + name) }
    }
    guard found.isEmpty else { return found }
    throw CommandFailure(
      .notFound, "there is no method '\(name)'",
      advice: "the schemas in the folder Protos of the sources have all methods",
      code: "NO_SUCH_METHOD")
  }
}

struct RPCCallCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "call",
    abstract: "Call any method of any daemon with JSON.",
    discussion: """
      Fields have the names of the schema, and bytes are hexadecimal digits. Each reply is one \
      line. Raw bytes are separate from messages: the file of --bulk-in is sent after the \
      request, which must announce its size.

      EXAMPLE
        sfmedir admin rpc call Consensus/ConsensusStatus --node mcs-1
        sfmedir admin rpc call RotateKeys --node kce --json-in '{"kind": "image"}'
        sfmedir admin rpc call Health/Check --node mu

      JSON: a line {"type":"reply"} for each reply with message; then one {"type":"call"} with \
      replies, bulk_bytes.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var daemon: DaemonOptions
  @Argument(help: "The method's full name, or the end of it.") var method: String
  @Option(help: ArgumentHelp("The request, a JSON object.", valueName: "{...}")) var jsonIn = "{}"
  @Option(help: ArgumentHelp("Send this file after the request.", valueName: "file"))
  var bulkIn: String?
  @Option(help: ArgumentHelp("Write received raw bytes to this new file.", valueName: "file"))
  var bulkOut: String?

  var waitsForEvents: Bool { true }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let bulkOut, Runtime.disk.exists(bulkOut) { throw CommandFailure.taken(bulkOut) }
    try OutputPaths.check([bulkOut])
    let found = try RPCCommand.methods(named: method)
    guard found.count == 1 else {
      throw CommandFailure(
        .usage, "'\(method)' is ambiguous: \(found.map(\.name).joined(separator: " or "))")
    }
    try await call(found[0], output)
    return .success
  }

  private func call<Described: AnyMethod>(_ described: Described, _ output: Output) async throws {
    let method = Method<Described.Request, Described.Reply>(
      described.name, clientStreams: described.clientStreams, serverStreams: described.serverStreams
    )
    let json: JSONValue
    do { json = try JSONValue(parsing: jsonIn) } catch {
      throw CommandFailure(.badInput, "--json-in: \(error)")
    }
    let request: Described.Request
    do { request = try Described.Request(json: json) } catch {
      throw CommandFailure(
        .badInput, CommandFailure(error).message,
        advice: "the request has the fields {\(Described.Request.keys)}")
    }
    let size = try bulkIn.map { try UInt64(FileReader($0).sizeBytes) }
    let file = try bulkOut.map { try AtomicFile($0) }
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    let timeouts = connection.timeouts
    let channel = try await DaemonDirectory(cluster).channel(to: daemon)
    var replies = 0
    var bulkBytes = 0
    do throws(any Error) {
      let streams = method.clientStreams || method.serverStreams
      let call = try await channel.open(
        method,
        CallOptions(timeout: streams ? timeouts.transfer(sizeBytes: size ?? 0) : timeouts.small))
      if let bulkIn, let size {
        try await call.send(request)
        try await Bulk.file(bulkIn, sizeBytes: size).send(over: call)
      } else {
        try await call.sendLast(request)
      }
      while let part = try await call.receive() {
        switch part {
        case .bulk(let bytes):
          bulkBytes += bytes.count
          try file?.write(bytes)
        case .message(let reply):
          replies += 1
          output.emit(["type": "reply", "message": .object(JSONObject(of: reply))])
          output.print(JSONObject(of: reply).line)
        }
      }
    } catch { throw CommandFailure(error, during: "calling \(method.name)") }
    try file?.commit(replacing: false)
    output.emit(["type": "call", "replies": JSONValue(replies), "bulk_bytes": JSONValue(bulkBytes)])
    if bulkBytes > 0 { output.remark("\(Units.bytes(UInt64(bulkBytes))) of raw bytes") }
  }
}
