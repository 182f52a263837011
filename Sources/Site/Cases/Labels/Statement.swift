import Base
import Messages

/// A statement about a case: the labels of a diagnosis with its source and date
/// (docs/formats/labels.md#statements).
struct Statement {
  let code: String?
  let source: String?
  /// The date as YYYYMMDD with or without hhmmss, or empty.
  let date: String
  /// The ``mark(of:)`` a withdrawn code.
  private let withdrawn: String?
  var isWithdrawal: Bool { withdrawn != nil }

  static let keys = [
    Label.diagnosis, Label.words, Label.system, Label.source, Label.date, Label.withdrawn,
  ]
  /// The sources of a diagnosis, from the least to the most reliable.
  static let sources = ["report", "follow-up", "pathology"]
  /// The source of a diagnosis by which a person has replaced one with a source.
  static let correction = "correction"

  init(_ labels: [Label]) {
    code = labels[Label.diagnosis]
    source = labels[Label.source]
    date = labels[Label.date] ?? ""
    withdrawn = labels[Label.withdrawn]
  }

  /// Returns a short hash that stands for a withdrawn code, which no search must find any more.
  static func mark(of code: String) -> String { String(sha256(Array(code.utf8)).hex.prefix(8)) }

  /// Whether this statement loses against the present one. A person's statement has no source, and
  /// always wins.
  func isOutdated(by present: Statement) -> Bool {
    guard let rank = source.flatMap(Self.sources.firstIndex), present.source != nil else {
      return false
    }
    let count = min(date.count, present.date.count)
    let own = date.prefix(count)
    let other = present.date.prefix(count)
    // Otherwise a repeated import would undo the correction.
    if present.source == Self.correction { return own <= other && present.date >= date }
    if !isWithdrawal, let code, Self.mark(of: code) == present.withdrawn { return own <= other }
    // A withdrawal is about its own source, and a mere text outranks no diagnosis.
    if present.code == nil, code != nil, source != present.source || !present.isWithdrawal {
      return false
    }
    if own != other { return own < other }
    return !isWithdrawal && rank < present.source.flatMap(Self.sources.firstIndex) ?? 0
  }

  /// Whether this withdrawal is about the present diagnosis.
  func withdraws(_ present: Statement) -> Bool {
    guard let presentCode = present.code else { return !present.isWithdrawal }
    guard present.source != nil, present.source != Self.correction else { return false }
    return code.map { $0 == presentCode } ?? (source == present.source)
  }
}

extension [Label] {
  /// Applies `changes` to these stored labels, and returns the result sorted by key. A change
  /// replaces all values of its key. A label without a value removes its key.
  ///
  /// A new diagnosis also replaces the coding system, the source and the date of the stored one. It
  /// is ignored, with these details, if the stored diagnosis outranks it by date or by source
  /// (docs/formats/labels.md#statements). The changes that do not belong to the diagnosis still
  /// apply.
  public func changed(by changes: [Label]) -> [Label] {
    var labels = Dictionary(grouping: self, by: \.key)
    var changes = changes.map { $0.at(.unspecified) }
    let new = Statement(changes)
    let present = Statement(self)
    func dropStatement() { changes.removeAll { Statement.keys.contains($0.key) } }
    if new.isOutdated(by: present) {
      dropStatement()
      if labels[Label.report] != nil || present.isWithdrawal {
        changes.removeAll { $0.key == Label.report }
      }
    } else if new.isWithdrawal, !new.withdraws(present) {
      dropStatement()
      // The present report belongs to another diagnosis than the withdrawn one.
      if new.source == present.source {
        changes.removeAll { $0.key == Label.report && $0.value.isEmpty }
      }
    } else if new.isWithdrawal {
      for key in Statement.keys { labels[key] = nil }
      changes.removeAll { [Label.diagnosis, Label.words, Label.system].contains($0.key) }
      if let code = present.code ?? new.code,
        let at = changes.firstIndex(where: { $0.key == Label.withdrawn })
      {
        changes[at].value = Statement.mark(of: code)
      }
    } else if let change = changes.first(where: { $0.key == Label.diagnosis }),
      changes.values(of: Label.diagnosis) != values(of: Label.diagnosis)
    {
      for key in Statement.keys { labels[key] = nil }
      if present.source != nil, new.source == nil, !change.value.isEmpty {
        labels[Label.source] = [Label(key: Label.source, value: Statement.correction)]
        labels[Label.date] = filter { $0.key == Label.date }
      }
    } else if new.code == nil, changes[Label.report] != nil,
      present.code != nil || present.isWithdrawal
    {
      // The source of a mere text is not that of the diagnosis.
      dropStatement()
    }
    for change in changes { labels[change.key] = [] }
    for change in changes
    where !change.value.isEmpty && labels[change.key]?.contains(change) == false {
      labels[change.key]?.append(change)
    }
    return labels.sorted { $0.key < $1.key }.flatMap(\.value)
  }
}
