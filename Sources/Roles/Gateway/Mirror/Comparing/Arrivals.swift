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
    /// The SHA-256 of the stored file of each instance that is fetched only to be compared.
    fileprivate let digests: [String: [UInt8]]
    /// The instances that have arrived with just these bytes.
    let identical = Locked<Set<String>>([])

    init(_ uids: Set<String>, digests: [String: [UInt8]], from remote: RemotePACS) {
      self.uids = uids
      self.digests = digests
      self.remote = remote
    }
  }

  private let running = Locked<[Watch]>([])

  /// The longest delay of a response. Orthanc gives up after 10 s.
  private static let longestDelay = Duration.seconds(3)

  func watching<Value>(_ watch: Watch, _ body: () async throws -> Value) async rethrows -> Value {
    running.withLock { $0.append(watch) }
    defer { running.withLock { $0.removeAll { $0 === watch } } }
    return try await body()
  }

  private func watches(of instanceUID: String, _ header: DataSet?) -> [Watch] {
    let all = running.withLock { $0 }
    if all.isEmpty { return [] }
    let uids = [instanceUID, header?.string(.seriesUID) ?? "", header?.string(.studyUID) ?? ""]
    return all.filter { !$0.uids.isDisjoint(with: uids) }
  }

  /// Whether a C-MOVE has asked for an object.
  func expects(_ instanceUID: String, header: DataSet?) -> Bool {
    !watches(of: instanceUID, header).isEmpty
  }

  /// Notes an object that a proof has asked for, if the archive has the same bytes. Returns whether
  /// it has, so that the object need not be spooled. Blocks on the disk.
  func takesStoredCopy(
    _ instanceUID: String, _ file: SpoolFile, header: DataSet?, from title: String
  ) throws -> Bool {
    let own = watches(of: instanceUID, header)
    // Another comparison may want the object because its stored file is lost.
    guard !own.isEmpty, own.allSatisfy({ $0.digests[instanceUID] != nil }) else { return false }
    let digest = try file.digest()
    guard own.allSatisfy({ $0.digests[instanceUID] == digest }) else { return false }
    for watch in own { watch.identical.withLock { _ = $0.insert(instanceUID) } }
    return note(instanceUID, header: header, sizeBytes: file.sizeBytes, from: title)
  }

  /// Notes an object in the spool, and returns whether a C-MOVE has asked for it.
  func note(_ instanceUID: String, header: DataSet?, sizeBytes: UInt64, from title: String) -> Bool
  {
    let own = watches(of: instanceUID, header)
    let series = header?.string(.seriesUID) ?? ""
    for watch in own { watch.arrived.withLock { $0[instanceUID] = series } }
    own.first?.remote.count(receivedBytes: sizeBytes)
    own.first?.remote.senders.withLock { _ = $0.insert(title) }
    return !own.isEmpty
  }

  /// Delays the response for a fetched object, which slows the PACS down to the allowed rate.
  func delayResponse(for instanceUID: String) async throws {
    let all = running.withLock { $0 }
    guard let watch = all.first(where: { $0.arrived.withLock { $0[instanceUID] != nil } }) else {
      return
    }
    let end = Instant.now + Self.longestDelay
    while let pause = watch.remote.pause, Instant.now < end {
      try await Runtime.clock.sleep(for: min(pause, end - Instant.now))
    }
  }
}
