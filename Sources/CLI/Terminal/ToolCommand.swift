import ArgumentParser
import Base

/// Options for every command.
package struct OutputOptions: ParsableArguments, Sendable {
  package static let jsonHelp =
    "Print one JSON object per line, with stable keys (docs/reference/command-line.md)."

  @Flag(help: ArgumentHelp(jsonHelp))
  package var json = false

  package init() {}

  package init(json: Bool) { self.json = json }
}

/// A command that reports errors in the common format and ends with an exit code.
package protocol ToolCommand: AsyncParsableCommand, Sendable {
  var outputOptions: OutputOptions { get }
  /// Runs the command and returns its exit code. Throws errors that make the whole command fail. If
  /// single items fail, reports them and returns `someFailed`.
  func execute(_ output: Output) async throws -> ExitStatus
  /// Whether the command waits for events that may never come. If true, it does not report that it
  /// is still working.
  var waitsForEvents: Bool { get }
}

extension ToolCommand {
  package var waitsForEvents: Bool { false }

  package mutating func run() async throws {
    let output = Output(json: outputOptions.json)
    let command = self
    let status: ExitStatus
    do {
      status = try await Interruption.cancelling {
        let remarks = Task {
          if output.json || command.waitsForEvents { return }
          await output.idleMessages.run(say: { output.remark($0) })
        }
        defer { remarks.cancel() }
        // Run on a thread that may block, because commands read files and wait for terminals.
        return try await BlockingQueue.forProgram().host { try await command.execute(output) }
      }
    } catch {
      var failure = CommandFailure(error)
      if Interruption.happened { failure = CommandFailure(.interrupted, "interrupted") }
      output.fail(failure)
      throw ExitCode(failure.status.rawValue)
    }
    if Interruption.happened { throw ExitCode(ExitStatus.interrupted.rawValue) }
    if status != .success { throw ExitCode(status.rawValue) }
  }
}
