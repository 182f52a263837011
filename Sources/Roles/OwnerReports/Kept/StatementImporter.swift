import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Imports the statements that another cluster has kept apart, and the reports under its holds.
package struct StatementImporter: AttachmentImporter {
  package init() {}

  package var action: RowAction { .label }

  package func takes(_ item: Carried) -> Bool {
    if case .keptStatements? = item.value { true } else { false }
  }

  package func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws {
    guard case .keptStatements(var value)? = item.value, files.count == 1,
      let holder = Self.holder(value.labels.first?.level, of: files[0]), value.isImportable,
      holder.subject.level != .patient || value.state == .held
    else {
      throw RPCError(.invalidArgument, "kept statements need a state, valid labels and one file")
    }
    let lineage = files[0].object.lineage
    let anchor: Subject = holder.subject.level == .patient ? holder.subject : .study(lineage.study)
    let ledger = StatementLedger(draft: draft)
    var person = StatementLedger.Person(id: lineage.patient)
    if value.state != .held || !value.aliases.isEmpty {
      person = try await ledger.person(stating: value.aliases)
    }
    let stored = value.labels.map { $0.at(.unspecified) }.storedForm(draft.naming)
    value.labels = stored.labels
    value.holder = holder
    value.patientID = person.id.bytes
    value.command = []

    // The name follows from the statement, so a repeated import finds what staff have decided.
    var named = KeptStatements(state: value.state, labels: value.state == .held ? value.labels : [])
    named.holder = holder
    named.aliases = value.aliases
    let key = draft.naming.token(.waiting, sha256(named.encoded()).hex)
    var kept = KeptRow(value, at: anchor, key: key)
    try await draft.load(row: kept.name)
    if let present = KeptRow(draft[kept.name]) {
      kept = present
      let joined = present.value.labels.restoring(value.labels)
      if present.value.state == value.state { kept.value.labels = joined }
    }
    guard (try? kept.value.labels.fittingRow()) != nil else {
      throw RPCError(.invalidArgument, "the kept statements of one case exceed the size of labels")
    }
    if kept.value.state == value.state {
      try await draft.owner.store(stored.reports, draft.context)
      draft.write(kept)
    }
    try await ledger.settle([kept.anchor])
  }

  private static func holder(_ level: SubjectLevel?, of copy: FileCopy) -> StatementLedger.Holder? {
    if level == .file { return StatementLedger.Holder(copy) }
    let lineage = copy.object.lineage
    guard let subject = lineage.subjects.first(where: { $0.level == level }) else { return nil }
    return StatementLedger.Holder(subject: subject, series: level == .series ? lineage.series : nil)
  }
}

extension KeptStatements {
  /// Whether the value is one statement with its whole text, and fits a row.
  fileprivate var isImportable: Bool {
    var rest = self
    rest.labels = []
    let statements = labels.personalStatements
    return (isApart || state == .held) && statements.count == 1
      && statements[0].count == labels.count && !labels.contains(where: \.isLongReport)
      && (try? labels.check()) != nil && rest.encodedByteCount <= 10 << 10
      && aliases.count <= PatientRecord.Limits.aliases && accessions.count <= 64
  }
}
