import Messages

/// The labels that are statements about a person: reports and diagnoses
/// (docs/formats/labels.md#when-a-study-goes-to-another-person).
extension [Label] {
  /// The statements among the labels of one subject: each report alone, and the diagnosis with its
  /// details. The text of a file stays with that file, and a marked finding with its picture.
  package var personalStatements: [[Label]] {
    let reports: [[Label]] = filter { $0.isReport && !$0.isTextOfFile }.map { [$0] }
    let diagnosis = unplacedDiagnosis
    return diagnosis.isEmpty ? reports : reports + [diagnosis]
  }

  /// The reports that have a text, and are no files.
  package var writtenReports: [Label] {
    filter { $0.isReport && !$0.isTextOfFile && !$0.value.isEmpty }
  }

  /// Whether the labels say something about a person. The record of a withdrawal says nothing.
  package var statesAnything: Bool {
    contains { label in
      !label.value.isEmpty && [Label.report, Label.diagnosis, Label.words].contains(label.key)
    }
  }

  private var unplacedDiagnosis: [Label] { filter { $0.attachment == .diagnosis } }

  /// Whether the labels have one of the ``personalStatements`` of other labels.
  package func has(statement: [Label]) -> Bool {
    if let report = statement.first, report.isReport { return contains(report) }
    let own = unplacedDiagnosis
    let values = [own, statement].map { labels -> [String] in
      let stated = Statement(labels)
      return stated.codes + [stated.source ?? "", stated.date, labels[Label.withdrawn] ?? ""]
    }
    return !own.isEmpty && values[0] == values[1]
  }

  /// Returns the labels without the statements of `others`.
  package func without(statementsOf others: [Label]) -> [Label] {
    var labels = self
    for statement in others.personalStatements where has(statement: statement) {
      labels.removeAll { statement[0].isReport ? $0 == statement[0] : $0.attachment == .diagnosis }
    }
    return labels
  }

  /// Returns the labels with statements that were kept apart from them. Versions of a report and
  /// diagnoses with a source are ranked as if they arrived now. Other ones are added.
  package func restoring(_ kept: [Label]) -> [Label] {
    if kept.personalStatements.allSatisfy({ has(statement: $0) }) { return self }
    var joined = reports(after: kept.filter { !$0.isUnnamedReport })
    for report in kept where report.isUnnamedReport && !joined.contains(report) {
      joined.append(report)
    }
    let others = filter { !$0.isReport && $0.attachment != .diagnosis }
    let diagnosis = unplacedDiagnosis.restoring(diagnosis: kept.unplacedDiagnosis)
    return (others + diagnosis + joined).sorted { $0.key < $1.key }
  }

  private func restoring(diagnosis kept: [Label]) -> [Label] {
    let own = Statement(self)
    let old = Statement(kept)
    guard old.isDiagnosis || old.isWithdrawal else { return isEmpty ? kept : self }
    guard own.isDiagnosis || own.isWithdrawal else { return kept }
    if old.rank != nil { return changed(by: kept) }
    guard own.rank == nil, own.isDiagnosis, old.isDiagnosis else {
      return own.isDiagnosis ? self : kept
    }
    return self + kept.filter { !Label.singleValued.contains($0.key) && !contains($0) }
  }

  /// Whether these changes are a further version of a result that the kept labels have.
  ///
  /// - Parameter isOfPerson: whether the changes are known to name the same patient. Otherwise only
  ///   the id of a report can show it.
  package func continues(_ kept: [Label], isOfPerson: Bool) -> Bool {
    let editions = compactMap(\.edition)
    let keptIDs = Set(kept.compactMap { $0.edition?.reportID })
    if editions.contains(where: { keptIDs.contains($0.reportID) }) { return true }
    // A result with another id is another report.
    guard isOfPerson, editions.isEmpty || keptIDs.isEmpty else { return false }
    return isWithdrawal || editions.contains { [.corrected, .withdrawn].contains($0.status) }
      || editions.isEmpty && hasSourcedStatement && self[Label.source] == kept[Label.source]
  }

  /// The values of one key for people, or those of a diagnosis and its details, such as
  /// "M23.2, Meniscal tear, report of 2026-03-01".
  package var shownValues: String {
    let details = [Label.words, Label.system, Label.source, Label.date, Label.withdrawn]
    var parts = filter { !details.contains($0.key) }.map(\.shownValue)
    let origin = [self[Label.source] ?? "", shownDate].filter { !$0.isEmpty }
    if self[Label.withdrawn] != nil { parts.append("withdrawn") }
    if parts.isEmpty, !origin.isEmpty { parts.append("no code") }
    parts += values(of: Label.words) + values(of: Label.system)
    return (parts + [origin.joined(separator: " of ")]).filter { !$0.isEmpty }
      .joined(separator: ", ")
  }

  private var shownDate: String {
    let date = self[Label.date] ?? ""
    guard Label.isDate(date) else { return date }
    let day = "\(date.prefix(4))-\(date.dropFirst(4).prefix(2))-\(date.dropFirst(6).prefix(2))"
    guard date.count > 8 else { return day }
    return "\(day) \(date.dropFirst(8).prefix(2)):\(date.dropFirst(10).prefix(2))"
  }
}

extension Label {
  fileprivate var shownValue: String {
    if edition?.status == .withdrawn { return "withdrawn" }
    return value + (frameNumber > 0 ? " in frame \(frameNumber)" : "")
      + (box.map { " at \($0.x),\($0.y),\($0.width),\($0.height)" } ?? "")
  }
}
