import Messages

extension ReportPart: TypedValue {
  /// A part of a long report. It has no parent, so that labels can move and return without it.
  public static let rowType = RowType(6, of: ReportPart.self, effect: .referenced, history: .none)
}

extension ReportsExamined: TypedValue {
  public static let rowType = RowType(
    60, of: ReportsExamined.self, history: .none)
}
