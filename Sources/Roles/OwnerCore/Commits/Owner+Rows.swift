import ImagePipeline
import Messages
import RPC
import SiteRules

extension Owner {
  /// Reads all values of a type from the leader. It leaves out rows that do not open.
  package func forEach<Value: TypedValue>(
    _: Value.Type, _ context: CallContext, _ take: (Value) -> Void
  ) async throws {
    try await forEachPage(ofType: Value.rowType, context) { rows, cipher in
      for row in rows { (try? cipher.open(row))?.value(Value.self).map(take) }
    }
  }

  /// Reads the rows of a type that are not deleted.
  package func forEachPage(
    ofType type: RowType, withVersions: Bool = false, _ context: CallContext,
    _ take: ([SealedRow], RowCipher) -> Void
  ) async throws {
    var request = ReadRowsRequest(selection: .type(type.number))
    request.withVersions = withVersions
    while true {
      let page = try await rows.read(request, context)
      take(page.rows, page.cipher)
      guard let last = page.rows.last?.id, request.id.lexicographicallyPrecedes(last) else {
        return
      }
      request.id = last
    }
  }
}
