import Messages
import SiteMessages

/// The row of a data set's version (docs/formats/rows.md#data-sets).
extension Dataset: TypedValue {
  public static let rowType = RowType(DatasetRows.setType, of: Self.self, history: .none)
}

/// The row of a case in a data set. Its parent is the series, and it has no former versions, so an
/// erasure leaves nothing of it.
extension DatasetCase: TypedValue {
  public static let rowType = RowType(DatasetRows.caseType, of: Self.self, history: .none)
}
