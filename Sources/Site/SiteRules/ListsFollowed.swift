import Messages
import SiteMessages

extension ListsFollowed: TypedValue {
  public static let rowType = RowType(21, of: Self.self, history: .none)
  /// The name of a site's only row of this type.
  package static let row = rowType.name(for: [])
}
