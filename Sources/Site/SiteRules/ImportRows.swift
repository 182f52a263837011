import Messages
import SiteMessages

extension OpenImport: TypedValue {
  /// An import that has not finished. The row is named after the import's command.
  public static let rowType = RowType(40, of: OpenImport.self, history: .none)

  /// Whether changes of the import are stored that may still be undone.
  package var isPending: Bool { state != .undone }
}

extension ImportLease: TypedValue {
  /// The renewals of an import. They have their own row, because each change of the import depends
  /// on the version of the row of its `OpenImport`.
  public static let rowType = RowType(41, of: ImportLease.self, history: .none)
}
