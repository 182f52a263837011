import ArgumentParser
import Base
import ClusterClient
import Glibc
import Messages
import RPC
import Terminal

struct RPCCallCommand: DaemonCommand {
  static let configuration = CommandConfiguration(
    commandName: "call",
    abstract: "Call any method of any daemon with JSON.",
    discussion: """
      The JSON follows protobuf's mapping: field names in lowerCamelCase or as in the schema, \
      64-bit integers as strings, bytes as base64, and enum values by name. Each reply is one \
      line. Without --node or --address, the command calls the daemon that offers the method.

      Raw bytes are separate from messages. The file of --bulk-in is sent after the messages, \
      which must announce its size. Received raw bytes are written to --bulk-out, or only counted.

      EXAMPLE
        sfmedir rpc call MasterCloud/ClusterStatus --node mcs-1
        sfmedir rpc call KeyControl/RotateKeys --json-in '{"kind": "KEY_KIND_IMAGE"}'
        sfmedir rpc call Health/Watch --node mcs --timeout 60

      JSON: a line {"type":"reply"} for each reply with message; {"type":"bulk"} with bytes for \
      the raw bytes after it; at the end one {"type":"call"} with role, node, address, method, \
      replies, bulk_bytes, milliseconds.

      Exit codes: 0; 64 several daemons offer the method; 65 the JSON does not match the method; \
      66 no such method; otherwise the code for the call's status; see docs/command-line.md.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var daemon: DaemonOptions

  @Argument(help: "The method's full name, or the end of it.") var method: String

  @Option(
    help: ArgumentHelp(
      "The request: a file, - for standard input, or a JSON object. If the request streams, "
        + "also several objects, one per line (default: {}).",
      valueName: "file|-|{...}"))
  var jsonIn: String?

  @Option(help: ArgumentHelp("Send this file after the messages.", valueName: "file"))
  var bulkIn: String?

  @Option(help: ArgumentHelp("Write received raw bytes to this new file.", valueName: "file"))
  var bulkOut: String?

  @Option(
    name: .customLong("metadata"),
    help: ArgumentHelp("Metadata of the call; repeatable.", valueName: "key=value"))
  var metadataTexts: [String] = []

  @Flag(help: "Print zero and empty fields as well.") var zeros = false

  func validate() throws {
    _ = try Self.metadata(metadataTexts)
  }

  static func metadata(_ texts: [String]) throws -> [MetadataEntry] {
    try texts.map { text in
      guard let (key, value) = keyAndValue(text) else {
        throw ValidationError("--metadata must be key=value, not '\(text)'")
      }
      return MetadataEntry(key: key, value: Array(value.utf8))
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let bulkOut, Files.exists(bulkOut) {
      throw CommandFailure(
        .inputOutput, "\(bulkOut) already exists",
        advice: "move it, or choose another file", code: "FILE_EXISTS")
    }
    try OutputPaths.check([bulkOut])
    let input = try Self.input(jsonIn)
    let answers = try await methods(output, everySlave: true)
    guard
      let (target, description) = try DaemonDirectory.find(method, in: answers, mustBeOne: true)
    else { throw DaemonDirectory.nothing(named: method, "method", answers) }
    let schema = try await target.schema(
      of: [description.requestType, description.replyType], timeout: timeout)
    var call = DynamicCall(
      method: description, schema: schema,
      requests: try JSONInput.messages(input, several: description.clientStreams))
    call.bulkPath = bulkIn
    call.givesZeros = zeros
    try await perform(call, on: target, output)
    return .success
  }

  private func perform(
    _ call: DynamicCall, on target: DaemonTarget, _ output: Output
  ) async throws {
    let streams = call.method.clientStreams || call.method.serverStreams
    let size = try bulkIn.map { path in try FileReader(path).sizeBytes } ?? 0
    var options = CallOptions(
      timeout: streams
        ? connection.timeouts.transfer(sizeBytes: size) : timeout)
    options.metadata = try Self.metadata(metadataTexts)
    let start = SystemClock().monotonicNanoseconds()
    var printer = AnswerPrinter(output: output)
    let file = try bulkOut.map { path in try FileWriter(path) }
    do {
      try await call.perform(on: target.channel, options) { answer in
        if case .bulk(let bytes) = answer { try file?.write(bytes) }
        printer.take(answer)
      }
    } catch {
      printer.finishBulk()
      throw Self.failure(error, call.method, target)
    }
    printer.finishBulk()
    try file?.commit(replacing: false)
    let elapsed = SystemClock().monotonicNanoseconds() - start
    var line: JSONObject = ["type": "call", "method": .string(call.method.fullName)]
    target.add(to: &line)
    line["replies"] = JSONValue(printer.replies)
    line["bulk_bytes"] = JSONValue(printer.bulkBytes)
    line["milliseconds"] = JSONValue(Double(elapsed) / 1e6)
    output.emit(line)
  }

  private static func failure(
    _ error: any Error, _ method: MethodDescription, _ target: DaemonTarget
  ) -> CommandFailure {
    var failure = CommandFailure(error, during: "calling \(method.fullName) at \(target.title)")
    // The usual advice concerns images, not arbitrary calls.
    switch (error as? RPCError)?.code {
    case .notFound: failure.advice = ""
    case .permissionDenied: failure.advice = "allowed roles: \(method.callers)"
    default: break
    }
    return failure
  }

  private static func input(_ source: String?) throws -> [UInt8] {
    guard let source else { return Array("{}".utf8) }
    if source.drop(while: \.isWhitespace).hasPrefix("{") { return Array(source.utf8) }
    if source != "-" { return try Files.contents(of: source, limitBytes: JSONInput.limitBytes) }
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 64 << 10)
    while true {
      let count = read(STDIN_FILENO, &buffer, buffer.count)
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else { throw FileError("read", "standard input") }
      if count == 0 { return bytes }
      bytes += buffer[..<count]
      guard bytes.count <= JSONInput.limitBytes else {
        throw FileError("read", "standard input", number: EFBIG)
      }
    }
  }
}

/// Prints messages as they arrive, and the number of raw bytes after each message.
struct AnswerPrinter {
  let output: Output
  private(set) var replies = 0
  private(set) var bulkBytes: UInt64 = 0
  private var unreportedBytes: UInt64 = 0

  init(output: Output) { self.output = output }

  mutating func take(_ answer: DynamicCall.Answer) {
    switch answer {
    case .bulk(let bytes):
      bulkBytes += UInt64(bytes.count)
      unreportedBytes += UInt64(bytes.count)
    case .message(let message):
      finishBulk()
      replies += 1
      output.emit(["type": "reply", "message": .object(message)])
      output.print(message.line)
    }
  }

  mutating func finishBulk() {
    guard unreportedBytes > 0 else { return }
    output.emit(["type": "bulk", "bytes": JSONValue(unreportedBytes)])
    output.remark("\(Units.bytes(unreportedBytes)) of raw bytes after reply \(replies)")
    unreportedBytes = 0
  }
}
