import Messages
import SiteMessages

extension StudyDoubts: TypedValue {
  /// The row is required, so that a daemon which cannot read it lets nothing of the study leave.
  public static let rowType = RowType(
    20, of: Self.self, effect: .attached, history: .undoable, isRequired: true)

  /// The most open doubts of a study, and the most decided ones.
  package static let maximumCount = 32

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    let old = before?.open ?? []
    let new = after?.open ?? []
    if new.contains(where: { !old.contains($0) }) { return "the study is in doubt" }
    return old == new ? nil : "a doubt about the study has ended"
  }

  /// Opens a doubt, unless it is open or staff have decided it.
  package mutating func raise(_ doubt: StudyDoubt) {
    guard !open.contains(doubt), !decided.contains(doubt) else { return }
    open = (open + [doubt]).suffix(Self.maximumCount)
  }
}
