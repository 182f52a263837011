import Messages
import SiteMessages

extension ReportPart: TypedValue {
  /// A part of a long report. It has no parent, so that labels can move and return without it.
  public static let rowType = RowType(6, of: ReportPart.self, effect: .referenced, history: .none)
}

extension ReportsExamined: TypedValue {
  public static let rowType = RowType(
    60, of: ReportsExamined.self, history: .none)
}

extension WaitingPart: TypedValue {
  /// A part of a report that waits for its study. It names a patient and has no parent, so nothing
  /// of it may outlast its deletion.
  public static let rowType = RowType(16, of: WaitingPart.self, history: .untilDeleted)

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    guard action == .label, let after else { return nil }
    return after.number == 0 ? "a report waits for its study" : "a further part of a waiting report"
  }
}
