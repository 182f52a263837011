import Base
import Cases
import Messages
import SiteMessages

extension ReviewDecision: TypedValue {
  public static let rowType = RowType(10, of: Self.self, history: .undoable)

  /// The most boxes that one decision adds, and the most that it clears.
  package static let maximumBoxes = 256

  package var isRelease: Bool { verdict == .release || verdict == .releaseUnpainted }

  /// Whether the decision says nothing, so that it needs no row.
  package var isEmpty: Bool {
    verdict == .unspecified && added.isEmpty && cleared.isEmpty && overruled.isEmpty
  }

  /// Whether the decision keeps pixels from leaving.
  package var protects: Bool { verdict == .block || !added.isEmpty }

  /// The part that also holds for another copy of the same picture.
  package var forOtherCopy: ReviewDecision {
    func follows(_ attachment: StudyAttachment) -> Bool {
      attachment.fate(at: .correction) == .follows
    }
    var other = ReviewDecision(scope: scope, subject: subject)
    if follows(verdict == .block ? .block : .release) { other.verdict = verdict }
    if follows(.box) { other.added = added }
    if follows(.release) { other.cleared = cleared }
    other.overruled = overruled
    return other
  }

  /// The name by which another decision overrules this one. It changes with what protects.
  package var stamp: [UInt8] { Array(sha256(forOtherCopy.encoded()).prefix(12)) }

  /// Returns the decision with the blocks and boxes of decisions about other copies, which it then
  /// overrules. So a person can change what a picture has borrowed.
  package func takingOver(_ others: [ReviewDecision]) -> ReviewDecision {
    var whole = self
    for other in others {
      if other.verdict == .block { whole.verdict = .block }
      whole.added += other.added.filter { !whole.added.contains($0) }
    }
    whole.overrule(others)
    return whole
  }

  /// Ends these decisions about other copies for the pictures of this one.
  package mutating func overrule(_ others: [ReviewDecision]) {
    for stamp in others.map(\.stamp) where !overruled.contains(stamp) { overruled.append(stamp) }
    overruled = overruled.suffix(Self.maximumBoxes)
  }

  /// Returns the decision after a change. A repeated change has no further effect.
  package func applying(_ change: ReviewChange) -> ReviewDecision {
    func joined(_ present: [ReviewBox], _ new: [ReviewBox]) -> [ReviewBox] {
      new.reduce(present.filter { !change.remove.contains($0) }) {
        $0.contains($1) ? $0 : $0 + [$1]
      }
    }
    var next = change.resets ? ReviewDecision(scope: scope, subject: subject, title: title) : self
    next.overruled = overruled
    next.device = device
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
    if parts.isEmpty, old.seenUntilMilliseconds != new.seenUntilMilliseconds {
      parts = ["decided for the present files"]
    }
    if parts.isEmpty, old.overruled != new.overruled {
      let ends = new.overruled.contains { !old.overruled.contains($0) }
      parts = ["the decisions about other copies \(ends ? "no longer hold" : "hold again")"]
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

extension RowName {
  /// Returns the row that follows the decisions about a device, or with an empty id about
  /// diagnoses.
  package static func reviewWork(_ device: [UInt8]) -> RowName {
    ReviewWork.rowType.name(for: device)
  }

  /// Returns the row of the decision about a series, a device or a diagnosis.
  package static func decision(_ subject: [UInt8]) -> RowName {
    ReviewDecision.rowType.name(for: subject)
  }

  /// Returns the row of the decision about a file. It is named after the instance, so that the
  /// copies in one series share it.
  package static func decision(about file: ObjectFile, in series: SeriesID) -> RowName {
    decision(series.bytes + PictureName(file, nil).instance)
  }
}

extension ReviewWork: TypedValue {
  public static let rowType = RowType(11, of: Self.self, history: .none)
}

extension UnknownDiagnoses: TypedValue {
  public static let rowType = RowType(12, of: Self.self, history: .none)
}
