import Base
import Messages
import Tables

/// A statement about a case: the labels of a diagnosis with its source and date
/// (docs/formats/labels.md#statements).
struct Statement {
  let codes: [String]
  let source: String?
  /// The date as YYYYMMDD with or without hhmmss, or empty.
  let date: String
  /// The words of the label `diagnosis_withdrawn`: a yes, or the ``mark(of:)`` each withdrawn code.
  private let withdrawn: [String]

  static let keys = [
    Label.diagnosis, Label.words, Label.system, Label.source, Label.date, Label.withdrawn,
  ]
  /// The sources of a diagnosis, from the least to the most reliable.
  static let sources = ["report", "follow-up", "pathology"]
  /// The source of a diagnosis by which a person has replaced one with a source.
  static let correction = "correction"

  init(_ labels: [Label]) {
    codes = labels.values(of: Label.diagnosis).filter { !$0.isEmpty }
    source = labels[Label.source].flatMap { $0.isEmpty ? nil : $0 }
    date = labels[Label.date] ?? ""
    let answer = labels[Label.withdrawn] ?? ""
    withdrawn = Self.isYes(answer) == false ? [] : answer.split(separator: " ").map(String.init)
  }

  var isWithdrawal: Bool { !withdrawn.isEmpty }
  var isDiagnosis: Bool { !codes.isEmpty && !isWithdrawal }
  /// The reliability of the source, or nil for a person's statement.
  var rank: Int? { source.flatMap(Self.sources.firstIndex) }

  /// Returns a short hash that stands for a withdrawn code, which no search must find any more.
  static func mark(of code: String) -> String { String(sha256(Array(code.utf8)).hex.prefix(8)) }

  /// Reads a value of `diagnosis_withdrawn`. Returns nil if it is neither a clear yes nor a clear
  /// no. The marks that an export has are a yes.
  static func isYes(_ text: String) -> Bool? {
    let words = text.lowercased().split(separator: " ")
    if words.isEmpty { return false }
    return CellWords.isYes(text)
      ?? (words == ["withdrawn"] || words.allSatisfy(isMark) ? true : nil)
  }

  private static func isMark(_ word: some StringProtocol) -> Bool {
    word.count == 8 && word.allSatisfy(\.isHexDigit)
  }

  /// Whether this statement loses against the present one. A person's statement has no source, and
  /// always wins.
  func isOutdated(by present: Statement) -> Bool {
    guard let rank, present.source != nil else { return false }
    let count = min(date.count, present.date.count)
    let own = date.prefix(count)
    let other = present.date.prefix(count)
    // Otherwise a repeated import would undo the correction.
    if present.source == Self.correction { return own <= other && present.date >= date }
    if isDiagnosis, codes.map(Self.mark).allSatisfy(present.withdrawn.contains) {
      return own <= other
    }
    // A withdrawal is about its own source, and a mere text outranks no diagnosis.
    if present.codes.isEmpty, !codes.isEmpty, source != present.source || !present.isWithdrawal {
      return false
    }
    if own != other { return own < other }
    return !isWithdrawal && rank < present.rank ?? 0
  }

  /// Returns the codes of another statement that this one withdraws. A person's diagnosis and a
  /// later one stay.
  func withdrawnCodes(of other: Statement) -> [String] {
    guard isWithdrawal, other.isDiagnosis, other.rank != nil, !isOutdated(by: other) else {
      return []
    }
    let marks = codes.isEmpty ? withdrawn.filter(Self.isMark) : codes.map(Self.mark)
    if marks.isEmpty { return source == other.source ? other.codes : [] }
    return other.codes.filter { marks.contains(Self.mark(of: $0)) }
  }
}

extension [Label] {
  /// The labels of the diagnosis and its details.
  var statement: [Label] { filter { Statement.keys.contains($0.key) } }
  var withoutStatement: [Label] { filter { !Statement.keys.contains($0.key) } }

  /// Returns the labels without these values of `diagnosis`. With the last one, its details go too.
  func without(codes gone: [String]) -> [Label] {
    if gone.isEmpty { return self }
    let codes = values(of: Label.diagnosis)
    if codes.allSatisfy(gone.contains) { return withoutStatement }
    // The meanings belong to the codes only if there is one for each.
    let words = values(of: Label.words)
    let kept = words.count == codes.count ? zip(codes, words).filter { !gone.contains($0.0) } : []
    return filter { label in
      label.key == Label.words
        ? kept.contains { $0.1 == label.value }
        : label.key != Label.diagnosis || !gone.contains(label.value)
    }
  }

  /// Applies `changes` to these stored labels, and returns the result sorted by key. A change
  /// replaces all values of its key. A label without a value removes its key.
  ///
  /// A new diagnosis also replaces the coding system, the source and the date of the stored one. It
  /// is ignored, with these details, if the stored diagnosis outranks it by date or by source
  /// (docs/formats/labels.md#statements). A version of a report replaces only its own report. The
  /// other changes apply in any case.
  public func changed(by changes: [Label]) -> [Label] {
    let changes = changes.map { ($0.completed(by: self) ?? $0).at(.unspecified) }.filter {
      $0.key != Label.withdrawn || $0.value.isEmpty || Statement.isYes($0.value) != false
    }
    let plain = changes.withoutStatement.filter { !$0.isReport }
    let others = withoutStatement.filter { !$0.isReport }.replacingValues(by: plain)
    let stated: [Label] =
      switch standing(against: changes) {
      case .stays: statement
      case .yields: withoutStatement.statement(after: changes)
      case .ranked: statement(after: changes)
      }
    return (others + stated + reports(after: changes)).sorted { $0.key < $1.key }
  }

  private func statement(after changes: [Label]) -> [Label] {
    let new = Statement(changes)
    let present = Statement(self)
    if let joined = statement(joinedWithAddendumIn: changes) { return joined }
    if new.isOutdated(by: present) { return statement }
    if new.isWithdrawal { return statement(withdrawnBy: changes) }
    if let value = changes[Label.diagnosis],
      changes.values(of: Label.diagnosis) != values(of: Label.diagnosis) || value.isEmpty
    {
      let corrects = present.source != nil && new.source == nil && !value.isEmpty
      return (corrects ? Self.correction(asOf: present.date) : [])
        .replacingValues(by: changes.statement)
    }
    // The source of a mere text is not that of the diagnosis.
    let isText = new.codes.isEmpty && changes.contains(where: \.isReport)
    if isText, present.isDiagnosis || present.isWithdrawal { return statement }
    return statement.replacingValues(by: changes.statement)
  }

  private func statement(withdrawnBy changes: [Label]) -> [Label] {
    let new = Statement(changes)
    let present = Statement(self)
    let gone = present.codes.isEmpty ? new.codes : new.withdrawnCodes(of: present)
    guard present.codes.isEmpty ? !present.isWithdrawal : !gone.isEmpty else { return statement }
    let rest = present.codes.isEmpty ? [] : statement.without(codes: gone)
    // The later date keeps a repeated import from bringing the code back.
    guard rest.isEmpty else {
      return rest.replacingValues(by: changes.filter { $0.key == Label.date })
    }
    let marks = gone.isEmpty ? "yes" : gone.map(Statement.mark).joined(separator: " ")
    return changes.filter { [Label.source, Label.date].contains($0.key) && !$0.value.isEmpty }
      + [Label(key: Label.withdrawn, value: marks)]
  }

  /// Returns the codes of a report together with those of its addendum, if the changes bring one of
  /// the two, and the stored diagnosis is from the other. Returns nil otherwise.
  private func statement(joinedWithAddendumIn changes: [Label]) -> [Label]? {
    let new = Statement(changes)
    let present = Statement(self)
    let editions = changes.compactMap(\.edition)
    guard new.isDiagnosis, present.isDiagnosis, new.source == present.source,
      editions.count == 1, editions[0].status == .final
    else { return nil }
    let isJoined = compactMap(\.edition).contains {
      $0.date == present.date && $0.status != .withdrawn
        && (editions[0].isAddendum ? $0.reportID == editions[0].reportID : $0.adds(to: editions[0]))
    }
    guard isJoined, !compactMap(\.edition).contains(where: { $0.revokes(editions[0]) }) else {
      return nil
    }
    var joined = statement
    for label in changes where [Label.diagnosis, Label.words].contains(label.key) {
      if !joined.contains(label) { joined.append(label) }
    }
    let system = self[Label.system] == changes[Label.system] ? self[Label.system] : nil
    return joined.replacingValues(by: [
      Label(key: Label.date, value: Swift.max(new.date, present.date)),
      Label(key: Label.system, value: system ?? ""),
    ])
  }

  /// Returns the details of a person's diagnosis that replaces a statement of this date.
  static func correction(asOf date: String) -> [Label] {
    [Label(key: Label.source, value: Statement.correction), Label(key: Label.date, value: date)]
      .filter { !$0.value.isEmpty }
  }

  /// Returns the labels with the values of `changes` in place of all others of the same keys.
  func replacingValues(by changes: [Label]) -> [Label] {
    let keys = Set(changes.map(\.key))
    var labels = filter { !keys.contains($0.key) }
    for change in changes where !change.value.isEmpty && !labels.contains(change) {
      labels.append(change)
    }
    return labels
  }
}
