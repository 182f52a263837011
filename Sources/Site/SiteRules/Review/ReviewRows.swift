import Base
import Messages
import SiteMessages

extension ReviewDecision: TypedValue {
  public static let rowType = RowType(10, of: Self.self, history: .undoable)

  /// The most boxes that one decision adds, and the most that it clears.
  package static let maximumBoxes = 256

  package var isRelease: Bool { verdict == .release || verdict == .releaseUnpainted }

  /// Whether the decision says nothing, so that it needs no row.
  package var isEmpty: Bool { verdict == .unspecified && added.isEmpty && cleared.isEmpty }

  /// The part that also holds for another copy of the same instance. Its pixels may differ, so it
  /// gets only what protects.
  package var forOtherCopy: ReviewDecision {
    ReviewDecision(
      scope: scope, subject: subject, verdict: verdict == .block ? .block : .unspecified,
      added: added)
  }

  /// Returns the decision after a change. A repeated change has no further effect.
  package func applying(_ change: ReviewChange) -> ReviewDecision {
    func joined(_ present: [ReviewBox], _ new: [ReviewBox]) -> [ReviewBox] {
      new.reduce(present.filter { !change.remove.contains($0) }) {
        $0.contains($1) ? $0 : $0 + [$1]
      }
    }
    var next = change.resets ? ReviewDecision(scope: scope, subject: subject, title: title) : self
    if change.setsVerdict { next.verdict = change.verdict }
    next.added = joined(next.added, change.add)
    next.cleared = joined(next.cleared, change.clear)
    return next
  }

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    guard let named = after ?? before else { return nil }
    let old = before ?? ReviewDecision()
    let new = after ?? ReviewDecision()
    var parts = old.verdict == new.verdict ? [] : [named.text(of: new.verdict)]
    let lists = [
      ("added", new.added, old.added), ("removed", old.added, new.added),
      ("cleared", new.cleared, old.cleared), ("restored", old.cleared, new.cleared),
    ]
    for (verb, boxes, others) in lists {
      let count = boxes.count { !others.contains($0) }
      if count > 0 { parts.append("\(verb) \(count == 1 ? "a box" : "\(count) boxes")") }
    }
    if parts.isEmpty, old.subject != new.subject { parts = ["decided for the present copy"] }
    guard !parts.isEmpty else { return nil }
    return "\(named.subjectText(titled: new.title.isEmpty ? old.title : new.title)): "
      + parts.joined(separator: ", ")
  }

  private func subjectText(titled title: String) -> String {
    switch scope {
    case .file: "picture \(subject.hex.prefix(IDPrefix.shownDigits))"
    case .series: "pictures of series \(subject.hex.prefix(IDPrefix.shownDigits))"
    case .device: "device \(title)"
    default: title.isEmpty ? "a diagnosis" : "diagnosis '\(title)'"
    }
  }

  private func text(of verdict: ReviewVerdict) -> String {
    switch verdict {
    case .release: scope == .diagnosis ? "approved" : "released"
    case .releaseUnpainted: "released unpainted"
    case .block: "blocked"
    default: "no longer decided"
    }
  }
}

extension ReviewWork: TypedValue {
  public static let rowType = RowType(11, of: Self.self, history: .none)
}

extension UnknownDiagnoses: TypedValue {
  public static let rowType = RowType(12, of: Self.self, history: .none)
}
