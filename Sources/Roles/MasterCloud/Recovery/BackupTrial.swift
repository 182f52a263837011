import Base
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Fetches objects with the state and the keys of a backup, without any master. It only reads from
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

  /// The number of files, removed ones too, and up to `count` of them. Ids of objects are random,
  /// so those after a random one are a random sample. Small archives fill it with several files of
  /// an object.
  package func sample(_ count: Int) async throws -> (total: UInt64, ids: [[UInt8]]) {
    let counts = try await state.counts()
    let later = try await state.objectIDs(
      after: ObjectID(marking: Runtime.entropy.bytes(16)).bytes, limit: count)
    let first = try await state.objectIDs(after: [], limit: count - later.count)
    let files = try await state.read { machine in
      try Set(later + first).compactMap(machine.objectTable.entry).flatMap { entry in
        let kept = try machine.fileTable.files(of: entry).filter(\.isKept).map(\.fileID)
        return Array(zip(0..., kept.shuffled(using: &Runtime.random)))
      }
    }
    return (
      counts.files + counts.removedFiles, files.sorted { $0.0 < $1.0 }.prefix(count).map(\.1)
    )
  }

  package func files(_ ids: [[UInt8]], notErasedBy orders: [ErasureOrder]) async throws
    -> [[UInt8]]
  {
    try await state.read { machine in
      try ids.filter { id in
        guard let record = try Self.file(id, in: machine)?.record else { return true }
        return !orders.contains {
          $0.covers(id, of: record.site)
            && record.storedAtMilliseconds <= $0.orderedAtMilliseconds
        }
      }
    }
  }

  /// The latest copy of a file, and its record as an owner gets it.
  private static func file(_ id: [UInt8], in machine: StateMachine) throws -> (
    record: ObjectRecord, requested: RequestedFile
  )? {
    guard let copy = try machine.fileTable.copies(of: id).last(where: \.file.isKept),
      let entry = try machine.objectTable.entry(copy.objectID),
      let object = try machine.objectTable.object(entry.id)
    else { return nil }
    let reader = machine.reader(for: .owner(site: entry.site))
    return try (reader.bareRecord(of: entry), reader.requested(copy.file, of: object, entry))
  }

  /// Returns a record with this file, and a source for parts of its encrypted content.
  package func fetch(_ id: [UInt8]) async throws
    -> (record: ObjectRecord, source: @Sendable (Range<Int>) -> BulkReader)
  {
    guard let file = try await state.read({ try Self.file(id, in: $0) }) else {
      throw RPCError(.notStored, "the backup has no record of \(id.hex)")
    }
    var object = file.requested.object
    var record = file.record
    let sharing = try await OpenedSharing(object, keys: keys)
    // Shadows may have moved since the backup.
    for slave in slaves.slaves.keys where slaves.isReachable(slave) {
      let prefix = ShadowName(id: record.objectID, site: record.site, slave: slave)
      for name in (try? await slaves.find([prefix], on: slave)) ?? []
      where !object.placements.contains(where: { $0.name == name }) {
        let old = try? await reader.identify(
          name, on: slave, among: object.placements, sharing)
        guard let place = object.placements.firstIndex(where: { $0 == old }) else { continue }
        (object.placements[place].slave, object.placements[place].name) = (slave, name)
      }
    }
    let (found, fetches) = (object, FetchPipeline(reader: reader, state: state, keys: keys))
    @Sendable func context() -> CallContext {
      let deadline = Runtime.clock.monotonicNanoseconds() + Duration.seconds(120).wholeNanoseconds
      return CallContext(method: "", caller: nil, deadlineNanoseconds: deadline)
    }
    var files = [file.requested]
    try await fetches.describe(&files, of: found, mayBeOld: true, within: context())
    record.add(files[0], for: .owner(site: record.site))
    let offset = found.contentOffset(ofFile: files[0].file.number)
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
