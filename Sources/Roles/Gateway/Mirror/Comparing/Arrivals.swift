import Base
import Dicom

/// Tells each running C-MOVE which of its objects have reached the spool. The status of a move
/// proves nothing.
final class Arrivals: Sendable {
  /// The objects of one C-MOVE.
  final class Watch: Sendable {
    fileprivate let remote: RemotePACS
    /// The UIDs of the expected instances, and of the series and studies that may have more.
    fileprivate let uids: Set<String>
    /// The UID of each arrived instance's series, or an empty text, by the instance's UID.
    let arrived = Locked<[String: String]>([:])

    init(_ uids: Set<String>, from remote: RemotePACS) {
      self.uids = uids
      self.remote = remote
    }
  }

  private let watches = Locked<[Watch]>([])

  /// The longest delay of a response. Orthanc gives up after 10 s.
  private static let longestDelay = Duration.seconds(3)

  func watching<Value>(_ watch: Watch, _ body: () async throws -> Value) async rethrows -> Value {
    watches.withLock { $0.append(watch) }
    defer { watches.withLock { $0.removeAll { $0 === watch } } }
    return try await body()
  }

  /// Notes an object in the spool, and returns whether a C-MOVE has asked for it.
  func note(_ instanceUID: String, header: DataSet?, sizeBytes: UInt64, from title: String) -> Bool
  {
    let all = watches.withLock { $0 }
    if all.isEmpty { return false }
    let series = header?.string(.seriesUID) ?? ""
    let uids = [instanceUID, series, header?.string(.studyUID) ?? ""]
    let own = all.filter { !$0.uids.isDisjoint(with: uids) }
    for watch in own { watch.arrived.withLock { $0[instanceUID] = series } }
    own.first?.remote.count(receivedBytes: sizeBytes)
    own.first?.remote.senders.withLock { _ = $0.insert(title) }
    return !own.isEmpty
  }

  /// Delays the response for a fetched object, which slows the PACS down to the allowed rate.
  func delayResponse(for instanceUID: String) async throws {
    let all = watches.withLock { $0 }
    guard let watch = all.first(where: { $0.arrived.withLock { $0[instanceUID] != nil } }) else {
      return
    }
    let end = Instant.now + Self.longestDelay
    while let pause = watch.remote.pause, Instant.now < end {
      try await Runtime.clock.sleep(for: min(pause, end - Instant.now))
    }
  }
}
