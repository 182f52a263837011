import Base
import Cases
import Messages
import SiteMessages

extension StudyDoubts: TypedValue {
  /// The row is required, so that a daemon which cannot read it lets nothing of the study leave.
  public static let rowType = RowType(
    DatasetRows.doubtsType, of: Self.self, effect: .attached, history: .undoable, isRequired: true)

  /// The most open doubts of a study with one reason, and the most decided ones.
  package static let maximumCount = 32

  /// The token of each row with an open doubt that staff must decide.
  package static let openMark = rowType.mark(ofVersion: 0)

  /// The tokens of the row. An import ends its own doubts, and may have one for each study of an
  /// archive, so these give no token.
  package var tokens: [[UInt8]] {
    open.allSatisfy { $0.reason == .unfinishedImport } ? [] : [Self.openMark]
  }

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    let old = before?.open ?? []
    let new = after?.open ?? []
    if let raised = new.first(where: { !old.contains($0) }) {
      return "the study is in doubt: \(raised.reason.clause)"
    }
    guard let ended = old.first(where: { !new.contains($0) }) else { return nil }
    return "a doubt has ended: \(ended.reason.clause)"
  }

  /// Opens a doubt, unless it is open or staff have decided it.
  ///
  /// Beyond the limit, one doubt with the same reason stands for all further ones. It names no
  /// patient, so no move or merge ends it.
  package mutating func raise(_ doubt: StudyDoubt) {
    guard !open.contains(doubt), !decided.contains(doubt) else { return }
    let isFull = open.filter { $0.reason == doubt.reason }.count >= Self.maximumCount
    let opened = isFull ? StudyDoubt(reason: doubt.reason) : doubt
    if !open.contains(opened) { open.append(opened) }
  }

  /// Ends an open doubt for good, so that the same evidence does not raise it again.
  package mutating func confirm(_ doubt: StudyDoubt) {
    open.removeAll { $0 == doubt }
    // The decision must not cover a later import, which brings other files.
    guard doubt.reason != .unfinishedImport, !decided.contains(doubt) else { return }
    decided = (decided + [doubt]).suffix(Self.maximumCount)
  }
}

extension RowName {
  package static func doubts(_ study: StudyID) -> RowName {
    StudyDoubts.rowType.name(for: study.bytes)
  }
}
