import Base
import Cases
import ImagePipeline
import Messages

/// Makes the latest valid statement win across patient, study, series and file
/// (docs/formats/labels.md#levels).
///
/// Other sites get no dates, and take the narrowest diagnosis. So a statement removes what it
/// overrules at narrower levels, in the same command.
package struct Overruling {
  /// A patient, study, series or file, with one of its objects.
  package struct Holder {
    package let subject: Subject
    package let object: FoundObject
  }

  let draft: Draft
  /// The subjects to which the running command gives a diagnosis or a report of their own.
  package var stated: Set<Subject> = []
  /// The id of the running command, which may have set labels in earlier calls.
  let command: CommandID?

  package init(draft: Draft, command: CommandID? = nil) {
    self.draft = draft
    self.command = command
  }

  /// Returns the subjects below `subject` that have labels, the wider ones first.
  package func holders(below subject: Subject) -> [Holder] {
    guard subject.level != .file else { return [] }
    var seen: Set<Subject> = []
    return draft.found.objects(of: subject).filter { $0.view != nil }.flatMap { object in
      let levels = object.lineage.subjects.drop { $0 != subject }.dropFirst()
      let files = object.record.files.compactMap { Subject($0.fileID) }
      return (levels + files).filter { !draft.labels(of: $0).isEmpty && seen.insert($0).inserted }
        .map { Holder(subject: $0, object: object) }
    }
  }

  /// Returns the joined labels of the levels above a subject of this series.
  package func labels(above subject: Subject, in series: SeriesID) -> [Label] {
    (draft.lineage(of: series)?.subjects ?? []).prefix { $0.level != subject.level }
      .reduce([]) { $0.overridden(by: draft.labels(of: $1)) }
  }

  /// Removes the diagnoses and reports that a change of a wider subject overrules.
  ///
  /// - Parameter before: the labels of that subject before the change.
  /// - Returns: the subjects that have lost labels.
  func apply(_ changes: [Label], of subject: Subject, before: [Label], to holders: [Holder])
    throws -> [Subject]
  {
    let isSourced = changes.hasSourcedStatement
    // A person's repeated command, or a repeated table, must not remove what was set since.
    let hasEdition = changes.contains { $0.edition != nil }
    guard isSourced || hasEdition || draft.labels(of: subject) != before else { return [] }
    let isValid = changes.isWithdrawal || !before.outranks(changes)
    return try holders.filter { holder in
      let row = draft[.labels(holder.subject)]
      let isOfCommand = stated.contains(holder.subject) || command != nil && row.command == command
      guard changes[Label.date] != nil && isSourced || !isOfCommand else { return false }
      var labels = row.content.labels
      // A report on a patient says nothing about the report of one study.
      if subject.level != .patient { labels = labels.reports(yieldingTo: changes) }
      if isValid { labels = labels.diagnosis(yieldingTo: changes) }
      return try replace(labels, of: holder)
    }.map(\.subject)
  }

  /// Applies the rule to the stored labels of a patient, which an import or format 1 has written.
  package func examine(_ patient: Subject) throws {
    for holder in holders(below: patient) {
      let series = holder.object.lineage.series
      let wider = self.labels(above: holder.subject, in: series)
      let row = draft[.labels(holder.subject)]
      var labels = row.content.labels.valid(under: wider)
      // An upload's diagnosis has no date, so the order in which the rows were written decides. One
      // that a person has set stays, because any other label makes the wider row look newer.
      if row.content.action == .store, !labels.hasSourcedStatement, wider.hasSourcedStatement,
        labels.values(of: Label.diagnosis) != wider.values(of: Label.diagnosis),
        let statement = statementRow(above: holder), statement.command != row.command,
        statement.content.action != .rewrap, statement.writtenAt > row.writtenAt
      {
        labels = labels.diagnosis(yieldingTo: wider)
      }
      try replace(labels, of: holder)
    }
  }

  private func statementRow(above holder: Holder) -> PlainRow? {
    holder.object.lineage.subjects.prefix { $0 != holder.subject }.map { draft[.labels($0)] }
      .last { $0.content.labels.hasSourcedStatement }
  }

  @discardableResult
  private func replace(_ labels: [Label], of holder: Holder) throws -> Bool {
    guard labels != draft.labels(of: holder.subject) else { return false }
    try Labelling(draft: draft).write(
      labels, of: holder.subject, in: holder.object.lineage.series,
      describedBy: holder.object.common)
    return true
  }
}
