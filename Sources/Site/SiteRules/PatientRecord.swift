import Messages

extension PatientRecord: TypedValue {
  public static let rowType = RowType(1, of: Self.self, effect: .attached, history: .undoable)
}
