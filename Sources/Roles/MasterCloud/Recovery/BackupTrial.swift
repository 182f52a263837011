import Base
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Fetches images with the state and the keys of a backup, without any master. It only reads from
/// the slaves.
package struct BackupTrial: Sendable {
  private let state: ClusterState
  private let keys: KeySource
  private let reader: ShadowReader
  private var slaves: SlaveDirectory { reader.slaves }

  /// - Parameter known: slaves that the backup may lack, or know at another address.
  package init(
    statePath: String, keys ring: KeyRing, known: [SlaveEntry], cluster: String, dialer: Dialer,
    logger: Logger
  ) async throws {
    state = try await blocking {
      try StateMachine(path: statePath).database.checkIntegrity()
      return try ClusterState(path: statePath)
    }
    keys = KeySource(ring) { $0 }
    let bad = BadShadows()
    let slaves = SlaveDirectory(
      known.compactMap(SlaveAddress.init), cluster: cluster, dialer: dialer,
      repairAfter: .seconds(3600), bad: bad, logger: logger)
    slaves.set(try await state.roster())
    await slaves.poll()
    reader = ShadowReader(
      slaves: slaves, state: state, bad: bad, hedgeAfter: .seconds(1), logger: logger)
  }

  package var silentSlaves: [String] {
    slaves.slaves.keys.filter { !slaves.isReachable($0) }.sorted()
  }

  package func missingKeys() async throws -> [KeyUsage] {
    try await state.read { [keys] in try $0.keyTable.missing(in: keys.ring) }
  }

  /// The number of images, removed ones too, and up to `count` of them. Ids are keyed hashes, so
  /// those after a random one are a random sample. Small archives fill it with several files of a
  /// pack.
  package func sample(_ count: Int) async throws -> (total: UInt64, ids: [[UInt8]]) {
    let counts = try await state.counts()
    let later = try await state.objectIDs(after: Runtime.entropy.bytes(16), limit: count)
    let first = try await state.objectIDs(after: [], limit: count - later.count)
    let files = try await state.read { machine in
      try Set(later + first).flatMap { id in
        let kept = try machine.packTable.members(of: id).filter { !$0.isGone }.map(\.file.objectID)
        return Array(
          (kept.isEmpty ? [id] : kept.shuffled(using: &Runtime.random)).enumerated().map {
            ($0, $1)
          })
      }
    }
    return (
      counts.images + counts.removedImages, files.sorted { $0.0 < $1.0 }.prefix(count).map(\.1)
    )
  }

  package func images(_ ids: [[UInt8]], notErasedBy orders: [ErasureOrder]) async throws
    -> [[UInt8]]
  {
    try await state.read { machine in
      try ids.filter { id in
        guard let record = try machine.packTable.file(id)?.record else { return true }
        return !orders.contains {
          ($0.covers(id, of: record.owner) || $0.covers(record.storedID, of: record.owner))
            && record.storedAtMilliseconds <= $0.orderedAtMilliseconds
        }
      }
    }
  }

  /// Returns the whole record and a source for parts of the encrypted image.
  package func fetch(_ id: [UInt8]) async throws
    -> (record: ObjectRecord, source: @Sendable (Range<Int>) -> BulkReader)
  {
    guard let file = try await state.read({ try $0.packTable.file(id) }) else {
      throw RPCError(.notStored, "the backup has no record of \(id.hex)")
    }
    var (image, record) = (file.image, file.record)
    record.sealedRemainder = try await state.read { try $0.imageTable.remainder(of: id) }
    let sharing = try await OpenedSharing(image, keys: keys)
    // Shadows may have moved since the backup.
    for slave in slaves.slaves.keys where slaves.isReachable(slave) {
      let prefix = ShadowName(objectID: record.storedID, owner: record.owner, slave: slave)
      for name in (try? await slaves.find([prefix], on: slave)) ?? []
      where !image.placements.contains(where: { $0.name == name }) {
        let old = try? await reader.identify(
          name, on: slave, among: image.placements, sharing)
        guard let place = image.placements.firstIndex(where: { $0 == old }) else { continue }
        (image.placements[place].slave, image.placements[place].name) = (slave, name)
      }
    }
    let (found, fetches) = (image, FetchPipeline(reader: reader, state: state, keys: keys))
    @Sendable func context() -> CallContext {
      let deadline = Runtime.clock.monotonicNanoseconds() + Duration.seconds(120).wholeNanoseconds
      return CallContext(method: "", caller: nil, deadlineNanoseconds: deadline)
    }
    var start = 0
    if let number = record.packedFile?.number {
      try await fetches.describe(&record.files, of: found, mayBeOld: true, within: context())
      start = found.record.partBytes[..<found.parts(ofFile: number).content].reduce(0) {
        $0 + Int($1)
      }
    }
    let offset = start
    @Sendable func source(_ range: Range<Int>) -> BulkReader {
      let rest = Locked(offset + range.lowerBound..<offset + range.upperBound)
      return BulkReader(count: range.count) {
        let window = rest.withLock { $0.prefix(StripeLayout.windowBytes) }
        rest.withLock { $0 = $0.dropFirst(window.count) }
        var bytes: [UInt8] = []
        try await fetches.fetch(found, range: window, mayBeOld: true, within: context()) {
          bytes += $0
        }
        return bytes
      }
    }
    return (record, source)
  }
}
