import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Reads the state for a call, in short steps. Log entries are applied between them.
struct StateQueries: Sendable {
  let state: ClusterState
  let keys: KeySource
  let gate: AdmissionGate
  /// Reads features from the slaves (see ``FeatureReader/read(_:)``).
  let readFeatures: @Sendable ([FeaturePlace]) async throws -> [FeaturesFact?]

  static let itemsAtOnce = 100
  static let batchBytes = 256 << 10
  private static let maximumSelected = 2_000_000

  func records(with features: RecordQueries.Features, _ context: CallContext) -> RecordQueries {
    RecordQueries(queries: self, features: features, context: context)
  }

  func audience(of context: CallContext) -> Audience {
    Audience(context.identity, grants: keys.ring.grants)
  }

  func read<Value: Sendable>(
    _ context: CallContext, _ query: @Sendable (RecordReader) throws -> Value
  )
    async throws -> Value
  {
    try Task.checkCancellation()
    let audience = audience(of: context)
    return try await gate.run(for: context.caller) {
      try await state.read { try query($0.reader(for: audience)) }
    }
  }

  /// Runs a query for each item, and joins the results, which must be small values.
  func flatMap<Item: Sendable, Value: Sendable>(
    _ items: [Item], _ context: CallContext,
    _ query: @Sendable (RecordReader, Item) throws -> [Value]
  ) async throws -> [Value] {
    var rest = items[...]
    var values: [Value] = []
    while !rest.isEmpty {
      let results = try await read(context) { [rest] reader in
        var results: [[Value]] = []
        var count = 0
        for item in rest.prefix(Self.itemsAtOnce) where count < 10 * Self.itemsAtOnce {
          results.append(try query(reader, item))
          count += results[results.count - 1].count
        }
        return results
      }
      rest.removeFirst(results.count)
      values += results.joined()
      try Self.checkSelection(values.count)
    }
    return values
  }

  /// Throws OUT_OF_RANGE if a call has selected too many items. That bounds the memory of one call.
  static func checkSelection(_ count: Int) throws(RPCError) {
    if count <= maximumSelected { return }
    throw RPCError(.outOfRange, "this selects too much for one command; select a part")
  }

  /// Removes the first items from `items`, and returns their values. These fit one message, and may
  /// be none.
  func nextBatch<Item: Sendable, Value: WireMessage>(
    of items: inout ArraySlice<Item>, _ context: CallContext,
    _ query: @Sendable (RecordReader, Item) throws -> Value?
  ) async throws -> [Value] {
    if items.isEmpty { return [] }
    let results = try await read(context) { [items] reader in
      var results: [Value?] = []
      var bytes = 0
      for item in items.prefix(Self.itemsAtOnce) {
        let value = try query(reader, item)
        bytes += value?.encodedByteCount ?? 0
        guard bytes <= Self.batchBytes || results.isEmpty else { break }
        results.append(value)
      }
      return results
    }
    items.removeFirst(results.count)
    return results.compactMap { $0 }
  }

  /// Passes on the values of all items, in batches that are not empty.
  func stream<Item: Sendable, Value: WireMessage>(
    _ items: [Item], _ context: CallContext,
    _ query: @Sendable (RecordReader, Item) throws -> Value?,
    send: ([Value]) async throws -> Void
  ) async throws {
    var rest = items[...]
    while !rest.isEmpty {
      let values = try await nextBatch(of: &rest, context, query)
      if !values.isEmpty { try await send(values) }
    }
  }

  /// Names the files that a commit removes or restores in the call's audit entry.
  ///
  /// - Returns: the ids of the removed ones.
  @discardableResult
  func audit(_ commit: RowCommit, _ context: CallContext) async throws -> [[UInt8]] {
    let site = context.identity.site
    let rows = commit.rows.filter { $0.kind == .object && $0.version > 1 }
    let files = try await flatMap(rows, context) {
      try $0.fileTable.files(changedBy: $1, at: site).map(\.file)
    }
    if files.isEmpty { return [] }
    let removed = files.filter(\.isVisible).map(\.fileID)
    context.audit(
      files: files.map(\.fileID),
      detail: "\(removed.count) removed, \(files.count - removed.count) restored")
    return removed
  }
}
