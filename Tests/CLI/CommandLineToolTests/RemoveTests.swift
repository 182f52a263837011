import Base
import Messages
import RPC
import TestScheduling
import Testing

@testable import ClusterClient
@testable import CommandLineTool
@testable import Terminal

@Suite(.computes) struct RemoveTests {
  /// Removes three images.
  /// - Parameter answers: The owner's status codes in order; nil for success.
  private func remove(
    _ answers: [StatusCode?]
  ) async throws -> (tried: Int, status: Base.ExitStatus) {
    let ids = (1...3).map { String(repeating: "\($0)", count: 32) }
    let command = try #require(try SFMedIR.parseAsRoot(["rm"] + ids) as? RemoveCommand)
    var tried = 0
    // Complete ids need no daemon.
    let complete = IDCompletion { _ in throw RPCError(.internalError, "asked") }
    let status = try await ImageBatch.remove.run(command.ids, complete, Output(json: true)) { _ in
      defer { tried += 1 }
      let answer = tried < answers.count ? answers[tried] : nil
      if let answer { throw RPCError(answer, "why") }
      return 1
    }
    return (tried, status)
  }

  @Test func imagesFailIndependently() async throws {
    #expect(try await remove([nil, nil, nil]) == (3, .success))
    #expect(try await remove([.notFound, nil, .notFound]) == (3, .someFailed))
  }

  /// Otherwise each call would wait half a minute for a leader.
  @Test func unreachableOwnersStopTheCommand() async throws {
    #expect(try await remove([nil, .unavailable]) == (2, .someFailed))
    #expect(try await remove([.unavailable]) == (1, .unavailable))
    #expect(try await remove([.deadlineExceeded]) == (1, .temporary))
  }
}
