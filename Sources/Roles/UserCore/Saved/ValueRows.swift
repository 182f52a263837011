import Base
import ImagePipeline
import Logging
import Messages
import RPC

/// The lists or the settings of a site: rows at the masters that have one value each.
package struct ValueRows: Sendable {
  let kind: RowKind
  let rows: SiteRows
  let resources: UserResources

  /// The most attempts at one write. In each round, one of the concurrent writers succeeds.
  private static let maximumAttempts = 100

  /// Returns the present rows, including deleted ones. A row that does not open is returned without
  /// a value, so that it affects no other row and can be overwritten.
  package func all(_ context: CallContext) async throws -> [PlainRow] {
    let found = try await rows.read(ReadRowsRequest(selection: .kind(kind)), context)
    return try await compute(sizeBytes: found.rows.reduce(0) { $0 + $1.sealed.count }) {
      try found.rows.filter { $0.kind == kind }.map { sealed in
        do throws(PipelineError) { return try found.cipher.open(sealed) } catch {
          resources.logger.error(
            "a row cannot be opened", metadata: ["row": "\(sealed.name)", "reason": "\(error)"])
          resources.damage.note(error, of: "the row '\(sealed.name)'")
          // The key may arrive soon, and a caller must not take the row for deleted meanwhile.
          if case .keyMissing = error { throw error }
          var row = PlainRow(sealed.name)
          row.version = sealed.version
          return row
        }
      }
    }
  }

  /// Returns one row, without a value if it does not exist. Throws if the row does not open.
  package func row(_ id: [UInt8], _ context: CallContext) async throws -> PlainRow {
    let name = RowName(kind, id)
    guard id.count == ObjectLimits.tokenBytes else { return PlainRow(name) }
    let found = try await rows.read(ReadRowsRequest(selection: .kind(kind), id: id), context)
    return try found.rows.first { $0.name == name }.map(found.cipher.open) ?? PlainRow(name)
  }

  /// Throws `LevelTooLow` while the cluster is below the level of this version.
  package func requireLevel(_ context: CallContext) async throws {
    try await rows.requireLevel(as: .imageUser, context)
  }

  /// Commits new values. An empty one deletes its row.
  @discardableResult
  package func write(
    _ changes: [(row: PlainRow, value: [UInt8])], by person: String, command id: CommandID? = nil,
    _ context: CallContext
  ) async throws -> CommitReply {
    let command = PlainRow.Command(.edit, by: person, id: id)
    let next = changes.map { change in
      var row = change.row.next(by: command)
      row.content.value = change.value
      row.facts.deleted = change.value.isEmpty
      return row
    }
    return try await rows.commit(next, context)
  }

  /// Raises the alarm that a master has sent an older version of a row, which is now in use.
  package func noteReplay(of row: RowName) {
    resources.alarms.noteReplay(of: row, isAccepted: true)
  }

  /// Repeats a read and its write if another commit came between them.
  package func retryingConflicts<Value>(_ body: () async throws -> Value) async throws -> Value {
    for _ in 1..<Self.maximumAttempts {
      do { return try await body() } catch let error as RPCError where error.reason == .rowChanged {
        continue
      }
    }
    return try await body()
  }
}
