import ArgumentParser
import Base
import CommandLineTool
import Terminal

/// The exit code of a command, and its lines of JSON.
struct Outcome: CustomStringConvertible {
  let status: ExitStatus
  let lines: [JSONObject]

  var isSuccess: Bool { status == .success }

  /// Whether this attempt or an earlier one has removed the command's target.
  var isGone: Bool { isSuccess || status == .notFound }

  subscript(type: String) -> [JSONObject] { lines.filter { $0.string("type") == type } }

  var summary: JSONObject { self["summary"].last ?? JSONObject() }

  /// Whether the answer has `as_of_milliseconds`, which means that it comes from a state before an
  /// outage.
  var isStale: Bool { lines.contains { $0.integer("as_of_milliseconds") ?? 0 > 0 } }

  var description: String {
    let problems = lines.compactMap { line -> String? in
      let texts = ["error", "problem", "action", "detail", "placement_problem"].compactMap(
        line.string)
      guard texts.contains(where: { !$0.isEmpty }), line.string("type") != "acknowledged" else {
        return nil
      }
      return ([line.string("node")].compactMap { $0 } + texts).joined(separator: ": ")
    }
    return (["exit \(status.rawValue)"] + problems.prefix(6)).joined(separator: "; ")
  }
}

/// Runs the commands of `sfmedir` on a host.
struct Shell {
  static let configuration = "/simulated/cli.toml"

  let host: Host

  /// Runs one command with `--json` in a new process, and returns its outcome.
  ///
  /// - Parameter line: the words after `sfmedir`, separated by spaces.
  @discardableResult func callAsFunction(_ line: String) async -> Outcome {
    trace(host.name, "$ sfmedir \(line)")
    var words = line.split(separator: " ").map(String.init)
    // Parsing from the root would examine all commands each time.
    var type: any ParsableCommand.Type = SFMedIR.self
    var names: [String] = []
    var choices = type.configuration.subcommands + [ViewCommand.self]
    while let next = choices.first(where: { $0._commandName == words.first }) {
      type = next
      choices = next.configuration.subcommands
      names.append(words.removeFirst())
    }
    let name = names.drop { $0 == "admin" }.joined(separator: " ")
    trace.count("commands: \(name)")
    if !["restore", "check"].contains(name) { words += ["--config", Self.configuration] }
    let command = type
    let watchdog = Task {
      await eventually("sfmedir \(line)") {
        guard Task.isCancelled else { throw NotYet("it does not end") }
      }
    }
    defer { watchdog.cancel() }
    let finished = try? await host.run { [words] process in
      let status = await Self.execute(command, words + ["--json"])
      let lines = process.output.split(separator: 10).compactMap { JSONObject(parsing: Array($0)) }
      return Outcome(status: status, lines: lines)
    }
    let outcome = finished ?? Outcome(status: .interrupted, lines: [])
    trace(host.name, "  \(name): \(outcome)")
    return outcome
  }

  /// Runs a command once. An exit code other than `status` is a violation.
  @discardableResult func expect(_ line: String, _ status: ExitStatus = .success) async -> Outcome {
    let outcome = await self(line)
    trace.expect(outcome.status == status, .story, "sfmedir \(line): \(outcome)")
    return outcome
  }

  /// Repeats a command until it succeeds, as a person would after an outage.
  @discardableResult func insist(
    _ line: String, until isDone: (Outcome) -> Bool = \.isSuccess
  ) async -> Outcome {
    await eventually("sfmedir \(line)") {
      let outcome = await self(line)
      guard isDone(outcome) else { throw NotYet("\(outcome)") }
      return outcome
    }
  }

  private static func execute(_ type: any ParsableCommand.Type, _ words: [String]) async
    -> ExitStatus
  {
    let command: any ToolCommand
    do { command = try type.parseAsRoot(words) as! any ToolCommand } catch {
      fatalError(type.message(for: error))
    }
    let output = Output(json: true)
    do { return try await command.execute(output) } catch {
      let failure = CommandFailure(error)
      output.fail(failure)
      return failure.status
    }
  }
}

/// Why an attempt of ``eventually(_:_:)`` must be repeated.
struct NotYet: Error, CustomStringConvertible {
  let description: String

  init(_ reason: String) { description = reason }
}

/// Repeats an attempt until it throws no error. After 400 simulated seconds it reports a violation;
/// all faults end long before that.
func eventually<Value>(_ what: String, _ attempt: () async throws -> Value) async -> Value {
  let deadline = scheduler.runningTime + .seconds(400)
  var pause = Duration.milliseconds(500)
  while true {
    do { return try await attempt() } catch {
      trace.expect(scheduler.runningTime < deadline, .liveness, "\(what): \(error)")
    }
    await scheduler.sleep(for: pause)
    pause = min(pause * 1.5, .seconds(20))
  }
}
