import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct RPCCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "rpc",
    abstract: "Inspect daemons: methods, types, metrics and health. Call any method with JSON.",
    discussion: """
      Each daemon describes its own methods, so the commands also work with daemons that are newer \
      than this program.

      EXAMPLE
        sfmedir rpc list --node mcs
        sfmedir rpc describe MasterCloud/ClusterStatus
        sfmedir rpc call MasterCloud/ClusterStatus
        sfmedir rpc health --watch
      """,
    subcommands: [
      RPCListCommand.self, RPCDescribeCommand.self, RPCCallCommand.self, RPCMetricsCommand.self,
      RPCHealthCommand.self,
    ])
}

/// A command that asks the chosen daemons.
protocol DaemonCommand: ToolCommand {
  var connection: ConnectionOptions { get }
  var daemon: DaemonOptions { get }
}

extension DaemonCommand {
  var timeout: Duration { connection.timeouts.small }

  func targets(_ output: Output, everySlave: Bool) async throws -> [DaemonTarget] {
    let cluster = try await connection.connect(output)
    let directory = DaemonDirectory(cluster: cluster, timeout: timeout)
    var targets = try await directory.targets(daemon, everySlave: everySlave)
    for index in targets.indices { targets[index].connection = cluster }
    return targets
  }

  func methods(
    _ output: Output, everySlave: Bool
  ) async throws -> [DaemonAnswer<[MethodDescription]>] {
    let targets = try await targets(output, everySlave: everySlave)
    // One silent slave of many must not delay the result for long.
    let timeout = everySlave ? min(timeout, DaemonDirectory.longestSearch) : timeout
    return await DaemonDirectory.ask(targets) { (target) async throws(RPCError) in
      try await target.methods(timeout: timeout)
    }
  }
}

extension Output {
  /// Shows a JSON line for each item and for each daemon that did not reply, then the table.
  ///
  /// - Parameter describe: Adds an item to the table and returns its JSON line.
  /// - Throws: The first failure if no daemon replied.
  func show<Item: Sendable>(
    _ answers: [DaemonAnswer<[Item]>], in table: Table,
    _ describe: (Item, DaemonTarget, inout Table) -> JSONObject
  ) throws(CommandFailure) -> ExitStatus {
    var table = table
    var failures: [CommandFailure] = []
    for answer in answers {
      switch answer.result {
      case .failure(let error):
        let failure = CommandFailure(error, during: answer.target.title)
        failures.append(failure)
        var line: JSONObject = ["type": "daemon"]
        answer.target.add(to: &line)
        failure.add(to: &line)
        emit(line)
      case .success(let items):
        for item in items {
          var line = describe(item, answer.target, &table)
          answer.target.add(to: &line)
          emit(line)
        }
      }
    }
    if !table.rows.isEmpty { print(table) }
    if failures.count == answers.count, let first = failures.first { throw first }
    fail(items: failures)
    return failures.isEmpty ? .success : .someFailed
  }
}

struct RPCListCommand: DaemonCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the methods of daemons and the roles that may call them.",
    discussion: """
      Without --node or --address, queries one daemon of each role.

      EXAMPLE
        sfmedir rpc list
        sfmedir rpc list --address 10.0.0.7:7103 --role scs

      JSON: a line {"type":"method"} for each method with role, node, address, method, request, \
      reply, client_streams, server_streams, idempotency (unknown, idempotent, no_side_effects), \
      roles, open; {"type":"daemon"} with error for each daemon that does not reply.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var daemon: DaemonOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let answers = try await methods(output, everySlave: false)
    let table = Table([
      .init("daemon"), .init("method"), .init("shape"), .init("request"), .init("reply"),
      .init("callers"),
    ])
    return try output.show(answers, in: table) { method, target, table in
      table.add([
        target.role.rawValue, method.fullName, method.shape, method.requestType, method.replyType,
        method.callers,
      ])
      return SchemaText.json(of: method)
    }
  }
}

struct RPCDescribeCommand: DaemonCommand {
  static let configuration = CommandConfiguration(
    commandName: "describe",
    abstract: "Show a method or type with all types that it uses.",
    discussion: """
      Give a method's full name or the end of it ("HasImages"), and a type's name with or without \
      "sfmedir.v1.".

      EXAMPLE
        sfmedir rpc describe MasterCloud/HasImages
        sfmedir rpc describe ImageRecord

      JSON: for a method a line {"type":"method"} with the keys of 'rpc list'; a line \
      {"type":"message"} for each message with name, fields (name, json_name, number, repeated, \
      field_type, and oneof if the field belongs to one); a line {"type":"enum"} for each enum \
      with name, values (name, number).
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var daemon: DaemonOptions

  @Argument(help: "The method or type.") var name: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let answers = try await methods(output, everySlave: false)
    if let (target, method) = try DaemonDirectory.find(name, in: answers, mustBeOne: false) {
      let schema = try await target.schema(
        of: [method.requestType, method.replyType], timeout: timeout)
      var line = SchemaText.json(of: method)
      target.add(to: &line)
      output.emit(line)
      output.print(SchemaText.line(of: method))
      output.print("  \(method.shape), \(method.repeating), for \(method.callers)")
      print(schema, first: [method.requestType, method.replyType], output)
      return .success
    }
    let type = name.contains(".") ? name : "sfmedir.v1.\(name)"
    for answer in answers {
      guard case .success = answer.result else { continue }
      do {
        print(
          try await answer.target.schema(of: [type], timeout: timeout), first: [type], output)
        return .success
      } catch let error as RPCError where error.code == .notFound { continue }
    }
    throw DaemonDirectory.nothing(named: name, "method or type", answers)
  }

  /// Prints the requested types first, then the types that they use.
  private func print(_ schema: Schema, first names: [String], _ output: Output) {
    func rank(_ name: String) -> Int { names.firstIndex(of: name) ?? names.count }
    for message in schema.messages.values.sorted(by: {
      (rank($0.name), $0.name) < (rank($1.name), $1.name)
    }) {
      output.emit(SchemaText.json(of: message))
      output.print()
      for line in SchemaText.lines(of: message) { output.print(printable(line)) }
    }
    for enumeration in schema.enumerations.values.sorted(by: { $0.name < $1.name }) {
      output.emit(SchemaText.json(of: enumeration))
      output.print()
      for line in SchemaText.lines(of: enumeration) { output.print(printable(line)) }
    }
  }
}
