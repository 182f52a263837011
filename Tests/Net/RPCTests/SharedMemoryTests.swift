import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

@Suite(.calls, .stopsServers) struct SharedMemoryTests {
  private func rings() throws -> (writer: SharedRing, reader: SharedRing) {
    let mailbox = try #require(Mailbox())
    let reader = try #require(SharedRing(sendingTo: mailbox.name, token: mailbox.token))
    return (try #require(mailbox.ring()), reader)
  }

  @Test(arguments: [true, false]) func bulkUsesSharedMemoryIfTheServerAllowsIt(allows: Bool)
    async throws
  {
    let used = Locked<[Bool]>([])
    let harness = try Harness(limits: ConnectionLimits { $0.sharesMemory = allows }) { router in
      CallTests.echoRoutes(&router)
      router.unary(SlaveCloudMethods.slaveStatus) { _, context in
        let memory = try #require(context.origin).connection.memory
        var written: UInt64 = 0
        if case .shared(let ring) = memory.sending, ring.discard() { written = ring.readCount }
        used.withLock { [written] in $0 = [written > 0, memory.receiving?.readCount ?? 0 > 0] }
        return SlaveStatusReply()
      }
    }
    let channel = try harness.channel()
    // The memory arrives in the background, while bulk goes on through TLS.
    repeat {
      try await CallTests.checkBulk(channel, uploadBytes: 9_000_001)
      _ = try await channel.unary(SlaveCloudMethods.slaveStatus, .init())
    } while allows && used.withLock({ $0 }) != [true, true] && !Task.isCancelled
    #expect(used.withLock { $0 } == [allows, allows])
  }

  @Test func noPieceOverwritesOneThatIsNotRead() throws {
    let entropy = SeededEntropy.announced()
    let (writer, reader) = try rings()
    var unread: [(offset: Int, count: Int, byte: UInt8)] = []
    var refusals = 0
    for round in 0..<300 {
      if entropy.uniform(below: 5) < 3 {
        let byte = UInt8(truncatingIfNeeded: round)
        let piece = [UInt8](repeating: byte, count: 1 + Int(entropy.uniform(below: 1 << 20)))
        if let offset = piece.withUnsafeBytes(writer.write) {
          unread.append((offset, piece.count, byte))
        } else {
          #expect(!unread.isEmpty && !writer.discard())
          refusals += 1
        }
      } else if !unread.isEmpty {
        let (offset, count, byte) = unread.removeFirst()
        let bytes = try #require(reader.piece(at: offset, count: count))
        #expect(sha256(Array(bytes)) == sha256([UInt8](repeating: byte, count: count)))
        reader.finishPiece()
      }
    }
    #expect(refusals > 0)
  }

  @Test func discardedMemoryHasNoBytes() throws {
    let (writer, reader) = try rings()
    let offset = try #require([UInt8]([7, 7]).withUnsafeBytes(writer.write))
    let piece = try #require(reader.piece(at: offset, count: 2))
    #expect(!writer.discard() && Array(piece) == [7, 7])
    reader.finishPiece()
    #expect(writer.discard() && Array(piece) == [0, 0])
    #expect(reader.piece(at: SharedRing.capacityBytes - 1, count: 2) == nil)
  }

  @Test func memoryWithAnotherTokenIsNotTaken() throws {
    let mailbox = try #require(Mailbox())
    #expect(SharedRing(sendingTo: mailbox.name, token: mailbox.name) != nil)
    #expect(mailbox.ring() == nil)
  }

  @Test func anotherMachineOrAProxyIsNotTheOtherEnd() {
    let own = LocalPlace(client: "127.0.0.1:5", network: 1, bootNanoseconds: 1 << 40)
    var others = [own, own, own]
    others[0].client = "127.0.0.1:6"
    others[1].network = 2
    others[2].bootNanoseconds += 1_000_000
    #expect(own.isOtherEnd(of: own) && !others.contains(where: own.isOtherEnd))
  }
}
