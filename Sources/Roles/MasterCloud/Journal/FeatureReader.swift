import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Reads the features of objects from the slaves' journals (docs/design/archive.md#features).
struct FeatureReader: Sendable {
  let slaves: SlaveDirectory
  let keys: KeySource

  private enum Event: Sendable {
    case answer(String, Result<[Int: FeaturesFact], RPCError>)
    case late(String)
  }

  /// How long to wait for a slave before the next one is asked too.
  private static let hedgeDelay = Duration.seconds(1)

  /// Returns the features at each place, or nil for those that no slave has. Throws UNAVAILABLE if
  /// a slave that may have them does not answer.
  func read(_ places: [FeaturePlace]) async throws -> [FeaturesFact?] {
    var found = places.map { $0.unsent.flatMap($0.verified) }
    let wanted = places.indices.filter { found[$0] == nil }
    for first in stride(from: 0, to: wanted.count, by: BlockName.maximumCount) {
      let some = wanted[first...].prefix(BlockName.maximumCount).map { ($0, places[$0]) }
      for (at, features) in try await search(Dictionary(uniqueKeysWithValues: some)) {
        found[at] = features
      }
    }
    return found
  }

  /// All slaves that are not declared lost, the most promising one last.
  private var candidates: [String] {
    let nodes = slaves.slaves.keys.filter { slaves.decision(on: $0).condition != .lost }.shuffled(
      using: &Runtime.random)
    let ranks = nodes.map { node in
      [slaves.isReachable(node), !slaves.isLate(node), slaves.bucket(of: node) == nil].reduce(0) {
        2 * $0 + ($1 ? 1 : 0)
      }
    }
    return zip(ranks, nodes).sorted { $0.0 < $1.0 }.map(\.1)
  }

  private func search(_ places: [Int: FeaturePlace]) async throws -> [Int: FeaturesFact] {
    try await withThrowingTaskGroup(of: Event.self) { group in
      defer { group.cancelAll() }
      var rest = candidates
      var found: [Int: FeaturesFact] = [:]
      var running: Set<String> = []
      var failure = rest.isEmpty ? "the cluster has no slave" : nil
      while found.count < places.count {
        if let node = rest.popLast() {
          let missing = places.filter { found[$0.key] == nil }
          running.insert(node)
          group.addTask {
            do { return .answer(node, .success(try await ask(node, for: missing))) } catch {
              return .answer(node, .failure(RPCError(answering: error)))
            }
          }
          group.addTask {
            try await Runtime.clock.sleep(for: Self.hedgeDelay)
            return .late(node)
          }
        }
        guard !running.isEmpty, let event = try await group.next() else { break }
        switch event {
        case .late(let node): if running.contains(node) { slaves.reportLate([node]) }
        case .answer(let node, let result):
          running.remove(node)
          do { found.merge(try result.get()) { first, _ in first } } catch {
            failure = "\(node): \(RPCError(answering: error).message.shortened(toBytes: 200))"
          }
        }
      }
      if found.count < places.count, let failure {
        throw RPCError(
          .unavailable,
          "no slave gives the embeddings of an object (\(failure));"
            + " 'sfmedir status' shows which slaves fail")
      }
      return found
    }
  }

  private func ask(_ node: String, for places: [Int: FeaturePlace]) async throws -> [Int:
    FeaturesFact]
  {
    let ring = try await keys.ring(
      meeting: Set(places.values.map { .key(.threshold, version: $0.keyVersion) }))
    let ranges = places.values.map {
      BlockRange(
        key: $0.key ?? [], offset: UInt32(clamping: BlockCipher.textStart + $0.range.lowerBound),
        length: UInt32($0.range.count))
    }
    let count = places.values.reduce(0) { $0 + $1.range.count }
    let call = try await slaves.channel(to: node).open(
      SlaveCloudMethods.getBlock, CallOptions(timeout: .seconds(20)))
    try await call.sendLast(BlockRequest(ranges: ranges))
    _ = try await call.receiveMessage()
    let bytes = try await call.receiveBulk(count: UInt64(count), maximum: count)
    _ = try await call.receiveMessage()
    return try await compute(sizeBytes: count) {
      var rest = bytes[...]
      var found: [Int: FeaturesFact] = [:]
      for (at, place) in places {
        guard let key = ring.key(.threshold, version: place.keyVersion) else {
          throw RPCError(.noKey, "this master has no threshold key of version \(place.keyVersion)")
        }
        let part = Array(rest.prefix(place.range.count))
        rest.removeFirst(part.count)
        found[at] = place.verified(
          BlockCipher.decrypt(part, at: place.range.lowerBound, of: place.block, key: key))
      }
      return found
    }
  }
}
