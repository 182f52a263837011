import Base
import Enrollment
import Glibc
import SQLite
import SegmentStore
import SlaveCloud
import Terminal

/// Finds shadows and blocks in the stores of all slaves. The index is a file, because an archive
/// has millions of records.
final class RecordIndex {
  /// The location of a record's payload in a store.
  struct Place: Sendable {
    let store: StoreCopy
    let file: StoreCopy.File
    let bytes: Range<UInt64>

    /// Reads a range of the payload, or returns nil if it cannot be read. The call blocks.
    func read(_ range: Range<Int>) -> [UInt8]? {
      guard range.upperBound <= bytes.count else { return nil }
      return try? store.read(bytes.dropFirst(range.lowerBound).prefix(range.count), of: file)
    }

    /// Whether a read has failed for a reason that says nothing about the bytes.
    var isUnreadable: Bool { store.isUnreadable(file) }

    /// The date with which a block or a deletion marker begins. Reading it blocks.
    var date: UInt64? { read(0..<StoredKey.dateBytes).flatMap { UInt64(bigEndian: $0, at: 0) } }
  }

  /// A shadow or a block in one store.
  struct Copy: Sendable {
    let name: [UInt8]
    let store: StoreCopy
    var parts: [Int: Place] = [:]
    /// The deletion marker, if the slave was told to delete this copy.
    var deletion: Place?

    /// Whether a running slave has compacted a segment with this copy since it was listed.
    fileprivate var hasMoved: Bool {
      (parts.values + [deletion].compactMap { $0 }).contains { store.hasReplaced($0.file) }
    }
  }

  let readBytes = Locked<UInt64>(0)
  private(set) var stores: [StoreCopy] = []
  /// The highest sequence number of each journal, by the identity of its store. A folder and its
  /// bucket count once.
  private(set) var journals: [[UInt8]: UInt64] = [:]
  private(set) var hasShadows = false
  private(set) var emptySources: [String] = []
  /// How often a store has been listed again.
  private(set) var refreshes = 0
  /// Whether missing segments count as a problem at once. A check first asks if they are needed.
  var reportsGaps = true
  /// The identities of the stores whose dates do not count.
  private var latecomers: Set<[UInt8]> = []
  private let database: Database
  private let findings: Findings

  /// How often a step is repeated if running slaves move what it reads.
  static let repetitions = 3
  private static let markerPart = -1

  init(path: String, findings: Findings) throws {
    self.findings = findings
    for suffix in ["", "-wal", "-shm"] { try Runtime.disk.removeTree(path + suffix) }
    database = try Database(path: path)
    try database.execute(
      """
      PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA locking_mode = EXCLUSIVE;
      PRAGMA secure_delete = OFF;
      CREATE TABLE records (
        is_block INTEGER, name BLOB, store INTEGER, part INTEGER, sequence INTEGER, file INTEGER,
        offset INTEGER, size INTEGER, PRIMARY KEY (is_block, name, store, part)) WITHOUT ROWID
      """)
  }

  /// Adds a store. One that cannot be read is reported, because the others may be enough.
  func add(_ origin: StoreCopy.Origin) throws {
    let store: StoreCopy?
    do { store = try list(origin) } catch {
      return findings.reportUnread(origin.name, error)
    }
    guard let store else {
      emptySources.append(origin.name)
      return findings.remark("\(origin.name) has no segments")
    }
    stores.append(store)
    if store.hasGaps, reportsGaps {
      findings.report("\(origin.name) lacks segments", ["source": .string(origin.name)])
    }
    if store.hiddenObjects > 0 {
      findings.remark(
        "somebody has deleted or overwritten \(Units.count(store.hiddenObjects, "object")) in"
          + " \(origin.name); the slave's own versions are read")
    }
    try index(stores.count - 1)
    reportFailedReads()
  }

  /// Reports the stores in which a read has failed, and returns whether any source cannot be read.
  /// Then nothing proves that the missing data is lost.
  @discardableResult
  func reportFailedReads() -> Bool {
    for store in stores {
      if let failure = store.readFailure { findings.reportUnread(store.origin.name, failure) }
    }
    return !findings.unreadSources.isEmpty
  }

  /// Runs `body`. If it finds no archive while a source cannot be read, throws that cause instead.
  func explainingAbsence<Value>(_ body: () throws -> Value) throws -> Value {
    do { return try body() } catch let failure as CommandFailure
      where [.notFound, .notPermitted].contains(failure.status) && reportFailedReads()
    {
      throw CommandFailure(
        .unavailable, "the archive cannot be read now; this does not show that it is lost",
        advice: "remove the causes above, and run the command again")
    }
  }

  /// Reads the stores again in which a running slave has moved one of these copies. Returns whether
  /// there were any.
  func refresh(_ copies: [Copy]) throws -> Bool {
    var hasChanged = false
    for copy in copies where copy.hasMoved {
      guard let number = stores.firstIndex(where: { $0 === copy.store }), try listAgain(number)
      else { continue }
      try index(number)
      hasChanged = true
    }
    return hasChanged
  }

  /// Lists the segments of a store. A running slave may remove one before its header is read.
  private func list(_ origin: StoreCopy.Origin) throws -> StoreCopy? {
    for _ in 0..<Self.repetitions {
      do { return try StoreCopy(origin, counting: readBytes) } catch let error as DiskError
        where error.code == ENOENT
      {}
    }
    return try StoreCopy(origin, counting: readBytes)
  }

  /// Lists the segments of a store again, and forgets its records. Returns false, and changes
  /// nothing, if the store cannot be read.
  private func listAgain(_ number: Int) throws -> Bool {
    guard let store = try? list(stores[number].origin) else { return false }
    reportFailedReads()
    stores[number] = store
    try database.query("DELETE FROM records WHERE store = ?", [.integer(Int64(number))])
    refreshes += 1
    return true
  }

  private func index(_ number: Int) throws {
    for _ in 0..<Self.repetitions {
      if try indexSegments(number) || !listAgain(number) { return }
    }
    _ = try indexSegments(number)
  }

  /// Returns false if a running slave has removed a segment, whose records are now in another one.
  private func indexSegments(_ number: Int) throws -> Bool {
    let store = stores[number]
    var isComplete = true
    try database.begin()
    let listings = store.results(for: store.files) { try store.records(of: $0) }
    for (place, (file, listing)) in listings.enumerated() {
      try Task.checkCancellation()
      findings.progress.show(
        "listing \(printable(store.origin.name)): segment \(place + 1) of \(store.files.count)")
      var records: [StoreCopy.Record] = []
      do { records = try listing.get() } catch {
        if store.hasReplaced(file) {
          isComplete = false
        } else if !store.isUnreadable(file) {
          findings.report(
            "\(error)", ["source": .string(store.origin.name), "file": .string(file.name)])
        }
      }
      for record in records { try insert(record, store: number, file: place) }
    }
    try database.commit()
    return isComplete
  }

  private func insert(_ record: StoreCopy.Record, store: Int, file: Int) throws {
    let name: [UInt8]
    var part = Self.markerPart
    switch StoredKey(record.key) {
    case .part(let number, let whole):
      name = whole
      part = number
    case .deletion(let whole, _): name = whole
    case nil: return
    }
    let block = BlockName(name)
    if let block {
      let identity = stores[store].identity
      journals[identity] = max(journals[identity] ?? 0, block.isRoot ? 0 : block.sequence)
    } else {
      hasShadows = true
    }
    let key: [DatabaseValue] = [
      .integer(block == nil ? 0 : 1), .blob(name), .integer(Int64(store)), .integer(Int64(part)),
      .integer(Int64(clamping: record.sequence)),
    ]
    // Segments are listed in the order of their records, so a tombstone need not be kept.
    guard let payload = record.payload else {
      return try database.query(
        """
        DELETE FROM records
        WHERE is_block = ? AND name = ? AND store = ? AND part = ? AND sequence < ?
        """, key)
    }
    let place: [DatabaseValue] = [
      .integer(Int64(file)), .integer(Int64(payload.lowerBound)), .integer(Int64(payload.count)),
    ]
    try database.query(
      """
      INSERT INTO records VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE
      SET sequence = excluded.sequence, file = excluded.file, offset = excluded.offset,
        size = excluded.size WHERE excluded.sequence > sequence
      """, key + place)
  }

  /// Tries the copies of a block or a root until `body` opens one.
  func open<Value>(_ name: BlockName, _ body: (SealedBlock) -> Value?) throws
    -> (value: Value, sealed: SealedBlock)?
  {
    for _ in 0...Self.repetitions {
      let copies = try copies(name.bytes, isBlock: true)
      for place in copies.compactMap({ $0.parts[0] }) {
        let count = place.bytes.count - StoredKey.dateBytes
        guard (0...BlockName.maximumBytes).contains(count),
          let bytes = place.read(StoredKey.dateBytes..<place.bytes.count)
        else { continue }
        let sealed = SealedBlock(name: name, bytes: bytes)
        if let value = body(sealed) { return (value, sealed) }
      }
      guard try refresh(copies) else { break }
    }
    return nil
  }

  /// Ignores the dates of the slaves that joined at `time` or later. Such a slave has copied all
  /// earlier blocks, and dates them to that day.
  func ignoreDates(ofSlavesSince time: Timestamp) throws {
    latecomers = Set(journals.keys)
    for number in stores.indices {
      guard let first = try firstDate(in: number), first < time.milliseconds else { continue }
      latecomers.remove(stores[number].identity)
    }
    for store in stores where latecomers.contains(store.identity) {
      findings.remark(
        "\(store.origin.name) has nothing from before that time; its dates are ignored")
    }
  }

  /// Returns the date of the block that a store has had longest, or nil if it cannot be read.
  private func firstDate(in number: Int) throws -> UInt64? {
    for _ in 0...Self.repetitions {
      let name = try database.first(
        """
        SELECT name FROM records WHERE is_block = 1 AND store = ? AND part = 0
        ORDER BY sequence LIMIT 1
        """, [.integer(Int64(number))]
      ) { $0.blob(0) }
      let own = try name.map { try copies($0, isBlock: true) }?.filter {
        $0.store === stores[number]
      }
      let date = own?.first?.parts[0]?.date
      guard try refresh(own ?? []) else { return date }
    }
    return nil
  }

  /// Reads when a block or a root arrived at the slaves, and when it was deleted there.
  func dates(of name: BlockName) throws -> BlockDates {
    var repetitions = Self.repetitions
    while true {
      let copies = try copies(name.bytes, isBlock: true)
      let dates = BlockDates(
        copies.filter { !latecomers.contains($0.store.identity) },
        slaves: journals.count - latecomers.count)
      // No seal proves a date, so only its segment shows that it was read at the right place.
      guard repetitions > 0, try refresh(copies) else { return dates }
      repetitions -= 1
    }
  }

  func shadows(startingWith prefix: [UInt8]) throws -> [Copy] { try copies(prefix, isBlock: false) }

  private func copies(_ prefix: [UInt8], isBlock: Bool) throws -> [Copy] {
    var copies: [Copy] = []
    let end = prefix + repeatElement(0xff, count: BlockName.keyBytes)
    try database.query(
      """
      SELECT name, store, part, file, offset, size FROM records
      WHERE is_block = ? AND name BETWEEN ? AND ? ORDER BY name, store
      """, [.integer(isBlock ? 1 : 0), .blob(prefix), .blob(end)]
    ) { row in
      let store = stores[Int(row.integer(1))]
      if copies.last?.name != row.blob(0) || copies.last?.store !== store {
        copies.append(Copy(name: row.blob(0), store: store))
      }
      let start = UInt64(row.integer(4))
      let place = Place(
        store: store, file: store.files[Int(row.integer(3))],
        bytes: start..<start + UInt64(row.integer(5)))
      if row.integer(2) == Self.markerPart {
        copies[copies.count - 1].deletion = place
      } else {
        copies[copies.count - 1].parts[Int(row.integer(2))] = place
      }
    }
    return copies.filter { !$0.parts.isEmpty }
  }

  /// Returns the block name that precedes `name`, or the last of all if `name` is nil. Roots come
  /// before all blocks.
  func name(before name: BlockName?) throws -> BlockName? {
    try database.first(
      """
      SELECT name FROM records WHERE is_block = 1 AND name < ? AND part = 0
      ORDER BY name DESC LIMIT 1
      """, [.blob(name?.bytes ?? [0xff])]
    ) { $0.blob(0) }.flatMap { BlockName($0) }
  }
}
