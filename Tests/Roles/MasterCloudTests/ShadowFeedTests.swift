import Base
import RPC
import Shadows
import TestScheduling
import Testing

@testable import MasterCloud

@Suite(.calls) struct ShadowFeedTests {
  private let secret = SystemEntropy().bytes(9 << 20)
  private let codec: ShadowCodec

  init() throws {
    codec = ShadowCodec(
      try StripeLayout(secretByteCount: UInt64(secret.count), threshold: 2),
      objectID: try #require(ObjectID(SystemEntropy().bytes(16))), epoch: 1,
      macKey: SecretBytes(randomCount: ShadowCodec.macKeyBytes, entropy: SystemEntropy()))
  }

  private func feed(isDispensable: Bool) -> ShadowFeed {
    ShadowFeed(
      codec, shadowCount: 3, stallTimeouts: .init(ifDispensable: .zero, atMost: .seconds(300)),
      read: { secret[$0] }, isDispensable: { _ in isDispensable })
  }

  private func read(_ feed: ShadowFeed, _ offset: Int) async throws -> Shadow? {
    let body = feed.body(offset)
    var bytes = [UInt8]()
    while bytes.count < body.byteCount {
      bytes += try await body.next()
      #expect(await feed.waiting.allSatisfy { $0?.count ?? 0 <= 6 })
    }
    return codec.verify(bytes, index: offset + 1, stripes: codec.layout.stripes)
  }

  @Test func aStalledSlaveIsDroppedIfTheObjectCanDoWithoutIt() async throws {
    let feed = feed(isDispensable: true)
    await feed.close(1)
    #expect(try await read(feed, 0) != nil)
    #expect(await feed.dropped.first { _ in true } == 2)
    await #expect(throws: RPCError.slowSlave) { try await feed.body(2).next() }
  }

  @Test func theFastestSlaveWaitsForOneThatIsNeeded() async throws {
    let feed = feed(isDispensable: false)
    await feed.close(1)
    async let fast = read(feed, 0)
    await eventually { await feed.waiting[2]?.count ?? 6 >= 6 }
    let shadows = try await [read(feed, 2), fast].compactMap { $0 }
    #expect(try codec.join(shadows) == secret)
  }
}
