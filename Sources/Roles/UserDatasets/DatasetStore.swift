import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules
import UserCore

/// The rows of a site's data sets at the masters (docs/formats/rows.md#data-sets).
struct DatasetStore: Sendable {
  let rows: TypedRows
  let context: CallContext

  /// The age at which unfinished work was given up. No call lasts that long.
  private static let abandonedAfter = Duration.hours(3)

  // MARK: Reads

  private func row(_ name: RowName) async throws -> PlainRow { try await rows.row(name, context) }

  /// Returns all versions of all sets by name and version, also deleted ones and unfinished work.
  func all() async throws -> [Dataset] {
    try await rows.values(Dataset.self, context).sorted {
      ($0.name, $0.version) < ($1.name, $1.version)
    }
  }

  func set(named name: String, version: UInt32) async throws -> Dataset? {
    try await row(DatasetRows.name(of: name, version: version)).value()
  }

  /// Calls `take` for each page of a set's cases, in the order of their numbers.
  func forEachPage(of set: Dataset, _ take: ([DatasetCase]) async throws -> Void) async throws {
    var after = DatasetRows.name(ofCase: 0, in: set.id).id
    while case let page = try await cases(DatasetRowSelection(after: after), of: set),
      let last = page.last,
      case let next = DatasetRows.name(ofCase: last.number, in: set.id).id,
      after.lexicographicallyPrecedes(next)
    {
      try await take(page)
      after = next
    }
  }

  func cases(_ numbers: [UInt32], of set: Dataset) async throws -> [DatasetCase] {
    let ids = numbers.map { DatasetRows.name(ofCase: $0, in: set.id).id }
    return try await cases(DatasetRowSelection(ids: ids), of: set)
  }

  private func cases(_ selection: DatasetRowSelection, of set: Dataset) async throws
    -> [DatasetCase]
  {
    try await rows.read(ReadRowsRequest(selection: .datasets(selection)), context).compactMap {
      row in
      guard var one: DatasetCase = row.value(), DatasetRows.set(of: row.name.id) == set.id
      else { return nil }
      one.files = row.facts.keptFiles
      return one
    }
  }

  /// Returns how many cases of these subjects each set has, by the set's id.
  func counts(of subjects: [[UInt8]]) async throws -> [[UInt8]: UInt32] {
    let request = ReadRowsRequest(selection: .datasets(DatasetRowSelection(subjects: subjects)))
    return try await rows.sealed(request, context).reduce(into: [:]) {
      $0[DatasetRows.set(of: $1.id), default: 0] += 1
    }
  }

  // MARK: Changes

  private func next(_ row: PlainRow) -> PlainRow {
    row.next(by: PlainRow.Command(.edit, by: "data sets"))
  }

  private func row(_ name: RowName, with set: Dataset) async throws -> PlainRow {
    var row = next(try await row(name))
    row.set(set, parent: nil)
    return row
  }

  private func mark(of id: [UInt8], since time: UInt64) async throws -> PlainRow {
    try await row(
      DatasetRows.name(ofCase: 0, in: id), with: Dataset(id: id, frozenAtMilliseconds: time))
  }

  /// Notes that cases with this id will follow, so that they are found if the daemon ends.
  func begin(_ id: [UInt8]) async throws {
    try await rows.commit([mark(of: id, since: Runtime.clock.wallMilliseconds())], context)
  }

  /// Writes cases, and returns the numbers of those that the masters have refused because a file
  /// was removed meanwhile.
  func write(_ cases: [DatasetCase], in id: [UInt8]) async throws -> Set<UInt32> {
    let all = cases.map { one in
      var value = one
      var row = next(PlainRow(DatasetRows.name(ofCase: one.number, in: id)))
      let files = exchange(&value.files, with: [])
      row.set(value, parent: Subject(one.seriesID))
      row.facts.keptFiles = files
      return row
    }
    var refused: Set<UInt32> = []
    var start = 0
    for part in all.parts(ofBytes: RowLimits.commitBytes, sizeBytes: RowCipher.maximumBytes) {
      let changed = try await rows.commitUnchanged(part[...], context)
      refused.formUnion(changed.map { cases[start + $0].number })
      start += part.count
    }
    return refused
  }

  /// Makes a set whose cases are written visible. Throws if its version is taken.
  func finish(_ set: Dataset) async throws {
    let name = DatasetRows.name(of: set.name, version: set.version)
    var own = next(PlainRow(name))
    own.set(set, parent: nil)
    var mark = try await row(DatasetRows.name(ofCase: 0, in: set.id))
    guard mark.value(Dataset.self)?.frozenAtMilliseconds ?? 0 > 0 else {
      throw RPCError(.deadlineExceeded, "the freezing has taken too long, and was given up")
    }
    mark = next(mark)
    mark.delete()
    do { try await rows.commit([own, mark], context) } catch let refusal as RPCError
      where refusal.reason == .rowChanged
    {
      throw RPCError(.alreadyExists, "\(set.reference) was frozen meanwhile; try again")
    }
  }

  /// Deletes a set. Its row stays, so that its name and version never mean other data.
  func delete(_ set: Dataset) async throws -> Dataset {
    var deleted = set
    deleted.deletedAtMilliseconds = Runtime.clock.wallMilliseconds()
    let own = try await row(DatasetRows.name(of: set.name, version: set.version), with: deleted)
    try await rows.commit([own, mark(of: set.id, since: 0)], context)
    try await discard(set.id)
    return deleted
  }

  /// Deletes the cases of unfinished work, and then its mark. A set that is complete has no mark.
  func discard(_ id: [UInt8]) async throws {
    let name = DatasetRows.name(ofCase: 0, in: id)
    var mark = try await row(name)
    guard let work: Dataset = mark.value() else { return }
    if work.frozenAtMilliseconds > 0 {
      // This commit and that of `finish` exclude each other.
      mark = next(mark)
      mark.set(Dataset(id: id), parent: nil)
      try await rows.commit([mark], context)
    }
    let request = ReadRowsRequest(selection: .datasets(DatasetRowSelection(after: name.id)))
    while case let page = try await rows.sealed(request, context), !page.isEmpty {
      let deletions = page.prefix(400).map { sealed in
        var row = PlainRow(sealed.name)
        row.version = sealed.version
        row.facts = DatasetCase.rowType.facts(parent: sealed.facts?.parent ?? [], tokens: [])
        row = next(row)
        row.delete()
        return row
      }
      _ = try await rows.commitUnchanged(deletions[...], context)
    }
    mark = next(try await row(name))
    guard mark.version > 1 else { return }
    mark.delete()
    _ = try await rows.commitUnchanged([mark], context)
  }

  /// Deletes what daemons have left behind that ended while they froze or deleted a set.
  func discardAbandoned() async throws {
    let limit = (Runtime.clock.wallTime() - Self.abandonedAfter).milliseconds
    for work in try await all() where work.version == 0 && work.frozenAtMilliseconds < limit {
      try await discard(work.id)
    }
  }
}
