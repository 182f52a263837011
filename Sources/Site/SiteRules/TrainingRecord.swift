import Messages
import SiteMessages

extension TrainingRecord: TypedValue {
  /// A part of what a campaign has learned from. It outlasts erasures, as the model does.
  public static let rowType = RowType(
    Learners.rowType, of: TrainingRecord.self, effect: .tombstone, history: .none)
}
