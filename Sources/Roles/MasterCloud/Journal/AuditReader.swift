import Base
import Keys
import MasterState
import Messages
import RPC

/// Reads the sealed audit from the slaves' journals (docs/formats/kept-audit.md).
struct AuditReader: Sendable {
  let sender: BlockSender
  let keys: KeySource

  private static let blocksAtOnce = 16

  /// Returns the fact at each place. It has no value if no slave has it. Throws UNAVAILABLE if a
  /// slave that may have it does not answer.
  func read(_ places: [AuditTable.Place]) async throws -> [Fact] {
    var facts = places.map { $0.fact(in: nil) }
    var groups = Dictionary(grouping: places.indices) { places[$0].block.sequence }
      .sorted { $0.key < $1.key }.map(\.value)[...]
    while !groups.isEmpty {
      try await withThrowingTaskGroup(of: [(Int, Fact)].self) { group in
        for indices in groups.prefix(Self.blocksAtOnce) {
          group.addTask {
            let block = try await block(at: places[indices[0]])
            return indices.map { ($0, places[$0].fact(in: block)) }
          }
        }
        for try await found in group { for (index, fact) in found { facts[index] = fact } }
      }
      groups = groups.dropFirst(Self.blocksAtOnce)
    }
    return facts
  }

  private func block(at place: AuditTable.Place) async throws -> JournalBlock? {
    if let text = place.unsent { return try JournalBlock(decoding: text) }
    let holders = sender.holders.shuffled(using: &Runtime.random)
    var failure = holders.isEmpty ? "the cluster has no slave" : nil
    for slave in holders {
      do {
        guard sender.slaves.isReachable(slave.node) else {
          throw RPCError(.unavailable, "it does not answer")
        }
        guard let sealed = try await slave.block(place.blockKey ?? []) else { continue }
        let version = BlockCipher.keyVersion(of: sealed)
        let ring = try await keys.ring(meeting: [.key(.threshold, version: version)])
        let block = try await compute(sizeBytes: sealed.bytes.count) {
          guard let block = BlockCipher.open(sealed, keys: ring) else {
            throw RPCError(.noKey, "this master has no threshold key of version \(version)")
          }
          return block
        }
        return block
      } catch {
        failure = "\(slave.node): \(RPCError(answering: error).message.shortened(toBytes: 200))"
      }
    }
    guard let failure else { return nil }
    throw RPCError(
      .unavailable,
      "no slave gives a block of the audit (\(failure)); 'sfmedir status' shows which slaves fail")
  }
}
