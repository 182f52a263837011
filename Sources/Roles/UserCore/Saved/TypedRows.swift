import Base
import ImagePipeline
import Messages
import RPC
import SiteRules

/// The site's rows of some types at the masters. Rows of other types are left out.
package struct TypedRows: Sendable {
  private let rows: SiteRows
  private let types: Set<UInt32>

  init(_ rows: SiteRows, types: [RowType]) {
    self.rows = rows
    self.types = Set(types.map(\.number))
  }

  package func read(_ request: ReadRowsRequest, _ context: CallContext) async throws -> [PlainRow] {
    let found = try await rows.read(request, context)
    return try await compute(sizeBytes: found.rows.count << 13) {
      try found.rows.map(found.cipher.open).filter { types.contains($0.facts.type) }
    }
  }

  package func sealed(_ request: ReadRowsRequest, _ context: CallContext) async throws
    -> [SealedRow]
  {
    try await rows.read(request, context).rows
  }

  /// Returns one row, without a value if it does not exist.
  package func row(_ name: RowName, _ context: CallContext) async throws -> PlainRow {
    let found = try await read(ReadRowsRequest(selection: .kind(.typed), id: name.id), context)
    return found.first { $0.name == name } ?? PlainRow(name)
  }

  /// Returns the values of all rows of a type.
  package func values<Value: TypedValue>(_: Value.Type, _ context: CallContext) async throws
    -> [Value]
  {
    var values: [Value] = []
    var request = ReadRowsRequest(selection: .type(Value.rowType.number))
    while case let page = try await read(request, context), let last = page.last,
      request.id.lexicographicallyPrecedes(last.name.id)
    {
      values += page.compactMap { $0.value() }
      request.id = last.name.id
    }
    return values
  }

  /// Commits new versions of rows. Throws `RowChanged` if another commit came first.
  package func commit(_ changed: [PlainRow], _ context: CallContext) async throws {
    try await rows.commit(changed, context)
  }

  /// Commits all rows without a version conflict, and returns the indices of the others.
  package func commitUnchanged(_ changed: ArraySlice<PlainRow>, _ context: CallContext) async throws
    -> [Int]
  {
    try await rows.commitUnchanged(changed, context)
  }
}
