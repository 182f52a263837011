import Base
import Enrollment
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@Suite(.calls, .teardown) struct UploadTests {
  private let network: TestNetwork

  init() throws { network = try TestNetwork() }

  /// A client whose owner reads the whole request, and then gives these answers.
  private func client(answering replies: [StoreReply], thenFailing error: RPCError? = nil)
    async throws -> Upload<String>
  {
    let owner = try network.serve(.imageOwner, "mo-1") { router in
      router.streaming(ImageOwnerMethods.store) { call in
        while try await call.receive() != nil {}
        for reply in replies { try await call.send(reply) }
        if let error { throw error }
      }
    }
    return Upload(try await owner.channel.open(ImageOwnerMethods.store, .generous))
  }

  private func sendThree(over client: Upload<String>) async -> RPCError? {
    await rpcError {
      try await client.run {
        for name in ["a", "b", "c"] { try await client.send(name, StoreHeader(), bytes: [1]) }
      } answered: { _, _ in
      }
    }
  }

  @Test func aFailureLeavesTheFilesWithoutTheirOwnAnswer() async throws {
    let client = try await client(
      answering: [StoreReply(index: 1), StoreReply(index: 0, innerPath: "x")],
      thenFailing: RPCError(.unavailable, "gone"))
    #expect(await sendThree(over: client)?.code == .unavailable)
    #expect(client.unanswered == ["a", "c"])
  }

  @Test(arguments: [
    ([2, 0, 1], true), ([0, 1], false), ([0, 1, 1, 2], false), ([0, 1, 2, 3], false),
  ])
  func eachFileNeedsExactlyOneAnswer(indices: [Int], isValid: Bool) async throws {
    let client = try await client(answering: indices.map { StoreReply(index: UInt32($0)) })
    #expect(await sendThree(over: client)?.code == (isValid ? nil : .internalError))
  }

  @Test func aFileThatShrinksCostsNoEarlierAnswer() async throws {
    let client = try await client(answering: [StoreReply(index: 0)])
    let answered = Locked<[String]>([])
    let error = await rpcError {
      try await client.run {
        try await client.send("a", StoreHeader(), bytes: [1])
        try await client.send("b", StoreHeader(fileBytes: 5)) { _ in [] }
      } answered: { name, _ in
        answered.withLock { $0.append(name) }
      }
    }
    #expect(error?.code == .invalidArgument)
    #expect(answered.withLock { $0 } == ["a"] && client.unanswered == ["b"])
  }
}
