import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

@testable import CommandLineTool
@testable import Terminal

/// Checks that commands make before they call a daemon.
@Suite(.computes) struct EarlyChecksTests {
  private let folder: TemporaryDirectory
  private let image: String

  init() throws {
    folder = try TemporaryDirectory()
    image = "\(folder.path)/a.jpg"
    try Runtime.disk.write([0xFF, 0xD8, 0xFF, 0xE0, 1], to: image)
  }

  /// The failure of a command without a configuration file.
  private func failure(_ arguments: [String]) async throws -> CommandFailure {
    let words = arguments + ["--config", "\(folder.path)/none.toml"]
    let command = try #require(try SFMedIR.parseAsRoot(words) as? any ToolCommand)
    do {
      _ = try await command.execute(Output(json: true))
    } catch {
      return CommandFailure(error)
    }
    throw CommandFailure(.internalError, "\(arguments) did not need a configuration")
  }

  @Test func outputsThatCannotBeWrittenAreReported() async throws {
    let id = String(repeating: "0", count: 32)
    for command in [
      ["query", image, "--montage"], ["get", id, "-o"],
      ["admin", "rpc", "call", "A/B", "--node", "mo", "--bulk-out"],
    ] {
      let path = "\(folder.path)/none/x.png"
      let error = try await failure(command + [path])
      #expect(error == CommandFailure(DiskError(.create, path, code: ENOENT)))
    }
    // With a writable output, the command fails because of the missing configuration.
    let error = try await failure(["get", id, "-o", "\(folder.path)/x.png"])
    #expect(error.message.contains("none.toml"))
    #expect(try Runtime.disk.names(in: folder.path) == ["a.jpg"])
  }

  @Test func theMontageCannotReplaceTheQuery() async throws {
    #expect(try await failure(["query", image, "--montage", image]).status == .usage)
  }

  @Test func queriesThatAreNotImagesAreNotSent() async throws {
    try folder.write("setup.exe", text: "MZ a program")
    let error = try await failure(["query", "\(folder.path)/setup.exe"])
    #expect(error.status == .badInput && error.reason == .noPicture)
  }
}
