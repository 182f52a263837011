import Base
import Raft
import SegmentStore

/// The durable state of a voter at its start: its term, its vote and its log.
public struct StoredLog: Sendable, Equatable {
  public var hardState = HardState()
  public var base = LogBase()
  public var entries: [Entry] = []
  /// For each voter, the index of the last committed log entry that it has confirmed storing, as
  /// far as this node knew. A voter whose log ends before that index has lost data.
  public var acknowledged: [NodeID: Index] = [:]

  public init(
    hardState: HardState = HardState(), base: LogBase = LogBase(), entries: [Entry] = [],
    acknowledged: [NodeID: Index] = [:]
  ) {
    self.hardState = hardState
    self.base = base
    self.entries = entries
    self.acknowledged = acknowledged
  }

  var lastIndex: Index { base.position.index + UInt64(entries.count) }
}

/// A voter's write-ahead log: stores its Raft term, vote and log entries in append-only files
/// (`docs/formats/raft-log.md`).
///
/// Each write puts all changes since the previous one into a single record of a `SegmentStore`, and
/// flushes it. So after a crash, a write is complete or missing, and never present without the
/// earlier ones. Several records in one batch could not guarantee that.
///
/// Not thread-safe: call it from one serial queue. Only completion handlers run on another thread.
public final class WriteAheadLog {
  /// The result of a completed write to a voter's write-ahead log.
  public struct Written: Sendable {
    /// The highest number of a ``Persist`` (one of Raft's numbered changes of term, vote and log)
    /// that the write has made durable; nil if the write contained no such change.
    public var number: UInt64?
    var lastIndex: Index
    var dropThrough: UInt64?
    var sequence: UInt64 = 0
    /// The index of the base, if the write contains the whole log.
    var rewrittenBase: Index?
  }

  private let store: SegmentStore
  private let identity: WriteAheadRecord.Identity
  private var hardState: HardState
  private var acknowledged: [NodeID: Index]
  /// The durable records, with their sequence numbers in the store and their last log index.
  /// Invariant: the sequence numbers ascend.
  private var records: [(sequence: UInt64, lastIndex: Index)] = []
  private var queue: [WriteAheadRecord] = []
  private var next = Written(number: nil, lastIndex: 0, dropThrough: nil)
  public private(set) var isWriting = false
  private let purged = Locked<Index>(0)

  /// The index up to which log entries are purged: no file of the voter's write-ahead log contains
  /// them. It is 0 until a ``rewrite(_:_:)`` has ended.
  public var purgedThrough: Index { purged.withLock { $0 } }

  /// The key of all records in the store. They share one, because none is ever looked up.
  private static let key: [UInt8] = Array("journal".utf8)

  /// Returns the settings of the segment store that holds a voter's write-ahead log.
  ///
  /// - Parameter isStepped: true for simulations. The store then has no threads, and writes wait
  ///   for ``performWaitingWrites()``.
  public static func configuration(isStepped: Bool = false) -> SegmentStoreConfiguration {
    var configuration = SegmentStoreConfiguration()
    // Write-ahead logs are short, and every record matters.
    configuration.verifiesAtOpen = true
    configuration.maximumSegmentSizeBytes = 16 << 20
    configuration.isStepped = isStepped
    return configuration
  }

  private init(
    store: SegmentStore, identity: WriteAheadRecord.Identity, stored: StoredLog,
    records: [(UInt64, Index)]
  ) {
    self.store = store
    self.identity = identity
    hardState = stored.hardState
    acknowledged = stored.acknowledged
    self.records = records
  }

  // MARK: creating and opening

  /// Creates the write-ahead log of a new voter, in a folder that has none. Returns it with its
  /// initial content. Blocks until it is durable.
  ///
  /// - Parameter membership: the voters with which the log begins. It is empty for a node that
  ///   joins an existing cluster, which learns the voters from the leader.
  public static func create(
    directory: String, disk: any Disk, cluster: String, node: NodeID, membership: Membership,
    configuration: SegmentStoreConfiguration = configuration()
  ) throws -> (WriteAheadLog, StoredLog) {
    let stored = StoredLog(base: LogBase(membership: membership))
    let writeAheadLog = try create(
      stored, directory: directory, disk: disk, cluster: cluster, node: node,
      configuration: configuration)
    return (writeAheadLog, stored)
  }

  /// Creates a voter's write-ahead log that contains `stored`, the content of another write-ahead
  /// log of the same node. Blocks.
  public static func create(
    _ stored: StoredLog, directory: String, disk: any Disk, cluster: String, node: NodeID,
    configuration: SegmentStoreConfiguration = configuration()
  ) throws -> WriteAheadLog {
    let (store, report) = try SegmentStore.open(
      directory: directory, disk: disk, configuration: configuration)
    guard report.valueRecords == 0, report.damages.isEmpty else {
      throw WriteAheadDamage(
        "\(directory) is not empty: a new node cannot use the write-ahead log of another one")
    }
    var record = WriteAheadRecord()
    record.identity = .init(cluster: cluster, node: node)
    record.hardState = stored.hardState
    record.base = .reset(stored.base)
    record.acknowledged = stored.acknowledged.isEmpty ? nil : stored.acknowledged
    var records: [(UInt64, Index)] = []
    var entries = stored.entries[...]
    // The log of a witness may exceed the maximum size of a record.
    repeat {
      var bytes = 0
      let part = entries.prefix { entry in
        defer { bytes += EntryCodec.encode([entry]).count }
        return bytes < bytesARecord
      }
      let last = stored.lastIndex - UInt64(entries.count - part.count)
      if !part.isEmpty {
        record.first = last + 1 - UInt64(part.count)
        record.entries = Array(part)
      }
      let location = try store.appendBlocking(
        key: key, payload: WriteAheadRecord.encode([record]))
      records.append((location.sequence, part.isEmpty ? 0 : last))
      entries = entries.dropFirst(part.count)
      record = WriteAheadRecord()
    } while !entries.isEmpty
    return WriteAheadLog(
      store: store, identity: .init(cluster: cluster, node: node), stored: stored, records: records)
  }

  private static let bytesARecord = 8 << 20

  /// Opens a voter's write-ahead log, and returns it with the term, the vote and the log that it
  /// has stored. Blocks.
  ///
  /// Throws ``WriteAheadDamage`` if the write-ahead log is damaged, missing, or belongs to another
  /// node or cluster. A torn last write is no damage.
  ///
  /// - Parameter node: nil accepts the write-ahead log of any node, for a recovery from another
  ///   one's log.
  public static func open(
    directory: String, disk: any Disk, cluster: String, node: NodeID?,
    configuration: SegmentStoreConfiguration = configuration()
  ) throws -> (WriteAheadLog, StoredLog) {
    var configuration = configuration
    configuration.refusesDamage = true
    let store: SegmentStore
    do {
      store = try SegmentStore.open(directory: directory, disk: disk, configuration: configuration)
        .0
    } catch {
      guard case .damaged(let damage) = error else { throw error }
      throw WriteAheadDamage(
        "the write-ahead log \(directory) is damaged (\(damage)), and was not changed;"
          + " see the runbook voter-restored")
    }
    var replay = WriteAheadReplay(cluster: cluster, node: node)
    var failure: WriteAheadDamage?
    try store.forEachRecordBlocking { record in
      do throws(WriteAheadDamage) {
        try replay.add(record.payload ?? [], sequence: record.location.sequence)
        return true
      } catch {
        failure = error
        return false
      }
    }
    if let failure { throw WriteAheadDamage("\(directory): \(failure.description)") }
    let stored: StoredLog
    do throws(WriteAheadDamage) { stored = try replay.finish() } catch {
      throw WriteAheadDamage("\(directory): \(error.description)")
    }
    let writeAheadLog = WriteAheadLog(
      store: store, identity: replay.expected, stored: stored, records: replay.records)
    return (writeAheadLog, stored)
  }

  // MARK: writing

  /// Adds a change of the term, the vote or the log to the next write of the voter's write-ahead
  /// log. ``flush(completion:)`` starts that write.
  public func write(_ persist: Persist) {
    if let new = persist.hardState { hardState = new }
    if let new = persist.acknowledged { acknowledged = new }
    var record = WriteAheadRecord()
    record.hardState = persist.hardState
    record.acknowledged = persist.acknowledged
    if let base = persist.reset {
      record.base = .reset(base)
      carryOver(into: &record)
    }
    record.first = persist.first
    record.entries = persist.entries
    queue.append(record)
    next.number = persist.number
    if persist.first > 0 {
      next.lastIndex = max(next.lastIndex, persist.first + UInt64(persist.entries.count) - 1)
    }
  }

  /// Frees the disk space of the Raft log entries up to `base`. The next write of the voter's
  /// write-ahead log drops the oldest records that have no later entries, and stores again what is
  /// still needed from them, such as the term and the vote.
  public func compact(to base: LogBase) {
    let count = records.prefix { $0.lastIndex <= base.position.index }.count
    guard count > 0 else { return }
    next.dropThrough = records[count - 1].sequence
    records.removeFirst(count)
    var record = WriteAheadRecord()
    carryOver(into: &record)
    record.base = .compacted(base)
    queue.append(record)
  }

  /// Puts the whole Raft log into a new segment file with the next write, and then drops all other
  /// segment files. So no file keeps the entries up to `base`.
  ///
  /// - Parameter entries: all entries after the base, including those of queued changes.
  public func rewrite(_ base: LogBase, _ entries: [Entry]) {
    var record = WriteAheadRecord()
    carryOver(into: &record)
    record.base = .reset(base)
    record.first = base.position.index + 1
    record.entries = entries
    queue = [record]
    next.lastIndex = base.position.index + UInt64(entries.count)
    next.rewrittenBase = base.position.index
  }

  /// Repeats the state that earlier records may contain, so that these can be dropped.
  private func carryOver(into record: inout WriteAheadRecord) {
    record.identity = identity
    record.hardState = hardState
    record.acknowledged = acknowledged.isEmpty ? nil : acknowledged
  }

  /// Starts to write the queued changes, unless a write is in progress or nothing is queued.
  ///
  /// `completion` runs on the store's writer thread. Pass its result to ``wrote(_:)``, and then
  /// flush again.
  public func flush(
    completion: @escaping @Sendable (Result<Written, SegmentStoreError>) -> Void
  ) {
    guard !isWriting, !queue.isEmpty else { return }
    isWriting = true
    let payload = WriteAheadRecord.encode(queue)
    queue.removeAll(keepingCapacity: true)
    let written = next
    next = Written(number: nil, lastIndex: 0, dropThrough: nil)
    // The error of the roll is ignored: if it fails, the append fails too.
    if written.rewrittenBase != nil { store.roll { _ in } }
    store.append(key: Self.key, payload: payload) { result in
      completion(
        result.map { location in
          var written = written
          written.sequence = location.sequence
          return written
        })
    }
  }

  /// Tells the voter's write-ahead log that the write which ``flush(completion:)`` started has
  /// succeeded, so that the next one can start. Drops the segment files that the write has made
  /// obsolete. Call it after each successful write.
  public func wrote(_ written: Written) {
    assert(isWriting, "record \(written.sequence) was written, but no write was in progress")
    assert(
      records.isEmpty || records[records.count - 1].sequence < written.sequence,
      "record \(written.sequence) after record \(records[records.count - 1].sequence)")
    isWriting = false
    records.append((written.sequence, written.lastIndex))
    // If this fails, the store becomes read-only, and the next write reports it.
    if let base = written.rewrittenBase {
      records.removeFirst(records.count - 1)
      store.dropSegments(throughSequence: written.sequence - 1) { [purged] result in
        if case .success = result { purged.withLock { $0 = base } }
      }
    } else if let sequence = written.dropThrough {
      store.dropSegments(throughSequence: sequence) { _ in }
    }
  }

  /// Makes the stored Raft log agree with the state machine when a voter starts, and returns the
  /// log to start with. Blocks.
  ///
  /// After a crash during the installation of a snapshot, the log may lack the last entry that the
  /// state has applied. Then all entries are dropped, and the log begins after that entry. Throws
  /// if entries are missing between the state and the start of the log.
  ///
  /// - Parameters:
  ///   - stored: the content that was read when this write-ahead log was opened.
  ///   - state: the position of the state machine's last applied entry, with the voters at that
  ///     position; nil for a witness, whose log is returned unchanged.
  public func reconcile(_ stored: StoredLog, with state: LogBase?) throws -> StoredLog {
    guard let state else { return stored }
    let base = stored.base.position
    let index = state.position.index
    guard index >= base.index else {
      throw WriteAheadDamage(
        "the state ends at \(index), but the log begins after \(base.index): the entries between "
          + "them are lost"
      )
    }
    if index == base.index && state.position.term == base.term { return stored }
    if index > base.index && index <= stored.lastIndex
      && stored.entries[Int(index - base.index) - 1].term == state.position.term
    {
      return stored
    }
    var result = stored
    result.base = state
    result.entries = []
    result.hardState.term = max(stored.hardState.term, state.position.term)
    if result.hardState.term != stored.hardState.term { result.hardState.vote = nil }
    hardState = result.hardState
    var record = WriteAheadRecord()
    carryOver(into: &record)
    record.base = .reset(state)
    let location = try store.appendBlocking(
      key: Self.key, payload: WriteAheadRecord.encode([record]))
    records.append((location.sequence, 0))
    return result
  }

  /// Performs the queued writes of the voter's write-ahead log on the calling thread, for
  /// simulations.
  public func performWaitingWrites() { store.performWaitingWrites() }

  public func close() async { await store.close() }
}

/// Restores a node's state from the records of its write-ahead log.
struct WriteAheadReplay {
  private(set) var expected: WriteAheadRecord.Identity
  /// Whether the first record decides which node's write-ahead log this is.
  private var acceptsAnyNode = false
  private(set) var records: [(sequence: UInt64, lastIndex: Index)] = []
  private var hardState: HardState?
  private var acknowledged: [NodeID: Index] = [:]
  private var isIdentified = false
  private var base: LogBase?
  /// The index of the first element of `entries`.
  private var start: Index = 1
  private var entries: [Entry] = []

  init(expecting identity: WriteAheadRecord.Identity) { expected = identity }

  init(cluster: String, node: NodeID?) {
    expected = .init(cluster: cluster, node: node ?? "")
    acceptsAnyNode = node == nil
  }

  mutating func add(_ payload: [UInt8], sequence: UInt64) throws(WriteAheadDamage) {
    if let last = records.last, sequence != last.sequence + 1 {
      throw WriteAheadDamage("records \(last.sequence + 1) to \(sequence - 1) are missing")
    }
    var last: Index = 0
    for record in try WriteAheadRecord.decode(payload) {
      try add(record)
      if record.first > 0 { last = max(last, record.first + UInt64(record.entries.count) - 1) }
    }
    records.append((sequence, last))
  }

  private mutating func add(_ record: WriteAheadRecord) throws(WriteAheadDamage) {
    if let identity = record.identity {
      if acceptsAnyNode, identity.cluster == expected.cluster {
        expected = identity
        acceptsAnyNode = false
      }
      guard identity == expected else {
        throw WriteAheadDamage(
          "it is the log of node \(identity.node) in cluster \(identity.cluster), not of "
            + "\(expected.node) in \(expected.cluster)")
      }
      isIdentified = true
    }
    if let new = record.hardState {
      guard new.term >= hardState?.term ?? 0 else {
        throw WriteAheadDamage("term \(new.term) after \(hardState?.term ?? 0)")
      }
      hardState = new
    }
    if let new = record.acknowledged { acknowledged = new }
    switch record.base {
    case .reset(let new):
      base = new
      entries = []
      start = new.position.index + 1
    case .compacted(let new):
      base = new
      let next = new.position.index + 1
      if next > start {
        entries.removeFirst(min(Int(clamping: next - start), entries.count))
        start = next
      }
    case nil: break
    }
    if record.first > 0 { add(record.entries, first: record.first) }
  }

  private mutating func add(_ new: [Entry], first: Index) {
    let end = start + UInt64(entries.count)
    if first >= start && first <= end {
      entries.removeLast(Int(end - first))
      entries += new
    } else {
      // Entries before `first` were compacted. A later base confirms that; otherwise `finish` finds
      // the gap.
      start = first
      entries = new
    }
  }

  func finish() throws(WriteAheadDamage) -> StoredLog {
    guard let base, let hardState, isIdentified else {
      throw WriteAheadDamage(
        "there is no node: it was never created here, or its write-ahead log is lost")
    }
    guard base.position.term <= hardState.term else {
      throw WriteAheadDamage("the log begins after \(base.position) in term \(hardState.term)")
    }
    var term = base.position.term
    let next = base.position.index + 1
    guard entries.isEmpty || start <= next else {
      throw WriteAheadDamage("entries \(next) to \(start - 1) are missing")
    }
    let entries = entries.isEmpty ? [] : Array(entries.dropFirst(Int(next - start)))
    for entry in entries {
      guard entry.term >= term, entry.term <= hardState.term else {
        throw WriteAheadDamage("an entry of term \(entry.term) after one of \(term)")
      }
      term = entry.term
    }
    return StoredLog(
      hardState: hardState, base: base, entries: entries, acknowledged: acknowledged)
  }
}
