import Base
import Enrollment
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
  }

  let readBytes = Locked<UInt64>(0)
  private(set) var stores: [StoreCopy] = []
  /// The highest sequence number of each journal, by the identity of its store. A folder and its
  /// bucket count once.
  private(set) var journals: [[UInt8]: UInt64] = [:]
  private(set) var hasShadows = false
  private(set) var emptySources: [String] = []
  private let database: Database
  private let findings: Findings

  private static let markerPart = -1

  init(path: String, findings: Findings) throws {
    self.findings = findings
    for suffix in ["", "-wal", "-shm"] { try Runtime.disk.removeTree(path + suffix) }
    database = try Database(path: path)
    try database.execute(
      """
      PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;
      -- A tombstone has the size -1.
      CREATE TABLE records (
        is_block INTEGER, name BLOB, store INTEGER, part INTEGER, sequence INTEGER, file INTEGER,
        offset INTEGER, size INTEGER, PRIMARY KEY (is_block, name, store, part)) WITHOUT ROWID
      """)
  }

  /// Adds a store. One that cannot be read is reported, because the others may be enough.
  func add(_ origin: StoreCopy.Origin) throws {
    let store: StoreCopy?
    do { store = try StoreCopy(origin, counting: readBytes) } catch {
      return findings.report("\(error)", ["source": .string(origin.name)])
    }
    guard let store else {
      emptySources.append(origin.name)
      return findings.remark("\(origin.name) has no segments")
    }
    stores.append(store)
    if store.hasGaps {
      findings.report("\(origin.name) lacks segments", ["source": .string(origin.name)])
    }
    try index(stores.count - 1)
  }

  /// Reads the stores again in which a running slave has moved one of these copies. Returns whether
  /// there were any.
  func refresh(_ copies: [Copy]) throws -> Bool {
    var hasChanged = false
    for copy in copies where copy.parts.values.contains(where: { $0.store.hasReplaced($0.file) }) {
      guard let number = stores.firstIndex(where: { $0 === copy.store }),
        let store = try? StoreCopy(copy.store.origin, counting: readBytes)
      else { continue }
      stores[number] = store
      try database.query("DELETE FROM records WHERE store = ?", [.integer(Int64(number))])
      try index(number)
      hasChanged = true
    }
    return hasChanged
  }

  private func index(_ number: Int) throws {
    let store = stores[number]
    try database.begin()
    for (place, file) in store.files.enumerated() {
      try Task.checkCancellation()
      findings.progress.show(
        "listing \(printable(store.origin.name)): segment \(place + 1) of \(store.files.count)")
      var records: [StoreCopy.Record] = []
      do { records = try store.records(of: file) } catch {
        if !store.hasReplaced(file) {
          findings.report(
            "\(error)", ["source": .string(store.origin.name), "file": .string(file.name)])
        }
      }
      for record in records { try insert(record, store: number, file: place) }
    }
    try database.commit()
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
    let isBlock = BlockName(name) != nil
    if !isBlock { hasShadows = true }
    if let block = BlockName(name) {
      let identity = stores[store].identity
      journals[identity] = max(journals[identity] ?? 0, block.isRoot ? 0 : block.sequence)
    }
    let numbers = [
      store, part, Int(clamping: record.sequence), file, Int(record.payload?.lowerBound ?? 0),
      record.payload?.count ?? -1,
    ]
    try database.query(
      """
      INSERT INTO records VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE
      SET sequence = excluded.sequence, file = excluded.file, offset = excluded.offset,
        size = excluded.size WHERE excluded.sequence > sequence
      """, [.integer(isBlock ? 1 : 0), .blob(name)] + numbers.map { .integer(Int64($0)) })
  }

  func copies(of block: BlockName) throws -> [Copy] { try copies(block.bytes, isBlock: true) }

  func shadows(startingWith prefix: [UInt8]) throws -> [Copy] { try copies(prefix, isBlock: false) }

  private func copies(_ prefix: [UInt8], isBlock: Bool) throws -> [Copy] {
    var copies: [Copy] = []
    let end = prefix + repeatElement(0xff, count: BlockName.keyBytes)
    try database.query(
      """
      SELECT name, store, part, file, offset, size FROM records
      WHERE is_block = ? AND name BETWEEN ? AND ? AND size >= 0 ORDER BY name, store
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
      SELECT name FROM records WHERE is_block = 1 AND name < ? AND part = 0 AND size >= 0
      ORDER BY name DESC LIMIT 1
      """, [.blob(name?.bytes ?? [0xff])]
    ) { $0.blob(0) }.flatMap { BlockName($0) }
  }
}

/// All copies of a block or a root. Its seal proves its content; the dates of its arrival and
/// deletion are taken from the majority of the slaves.
struct BlockCopies {
  let name: BlockName
  let copies: [RecordIndex.Copy]
  /// The number of slaves that must confirm a date. If one were enough, an attacker could pick a
  /// slave with a wrong clock.
  private let witnesses: Int

  init(_ name: BlockName, in index: RecordIndex) throws {
    self.name = name
    copies = try index.copies(of: name)
    witnesses = index.journals.count > 2 ? 2 : 1
  }

  /// Tries the copies until one opens.
  func open<Value>(_ body: (SealedBlock) -> Value?) -> (value: Value, sealed: SealedBlock)? {
    for place in copies.compactMap({ $0.parts[0] }) {
      let count = place.bytes.count - StoredKey.dateBytes
      guard (0...BlockName.maximumBytes).contains(count),
        let bytes = place.read(StoredKey.dateBytes..<place.bytes.count)
      else { continue }
      let sealed = SealedBlock(name: name, bytes: bytes)
      if let value = body(sealed) { return (value, sealed) }
    }
    return nil
  }

  /// The copies, grouped by slave. An attacker can add copies under the same name, but cannot
  /// replace one.
  private var bySlave: [[RecordIndex.Copy]] {
    Array(Dictionary(grouping: copies, by: \.store.identity).values)
  }

  /// The median of the times at which the block arrived at the slaves, or nil if too few have it.
  var arrival: Timestamp? {
    let dates = bySlave.compactMap { $0.compactMap { $0.parts[0]?.date }.min() }.sorted()
    guard dates.count >= witnesses else { return nil }
    return Timestamp(milliseconds: dates[max(witnesses - 1, (dates.count - 1) / 2)])
  }

  func hasArrived(before time: Timestamp?) -> Bool {
    time.map { (arrival ?? .latest) < $0 } ?? true
  }

  /// Returns whether most slaves were told to delete the block, before `time` if that is given.
  func isDeleted(before time: Timestamp?) -> Bool {
    func isMarked(_ copy: RecordIndex.Copy) -> Bool {
      guard let marker = copy.deletion else { return false }
      return time.map { marker.date ?? 0 < $0.milliseconds } ?? true
    }
    let slaves = bySlave
    return 2 * slaves.count { $0.allSatisfy(isMarked) } > slaves.count
  }
}
