import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// A row with reports or diagnoses that are kept apart (docs/formats/rows.md#kept-statements).
package struct KeptRow {
  package let name: RowName
  /// The row's parent: a study, or a patient.
  package var anchor: Subject
  package var value: KeptStatements

  /// Returns nil unless the row has such a value.
  package init?(_ row: PlainRow) {
    guard let value = row.value(KeptStatements.self), let anchor = Subject(row.facts.parent) else {
      return nil
    }
    name = row.name
    self.anchor = anchor
    self.value = value
    // The first version of a held report's row is written by the command that has replaced it.
    if value.state == .held, value.command.isEmpty { self.value.command = row.command?.bytes ?? [] }
  }

  /// Creates a row that is not stored yet.
  ///
  /// - Parameter key: what the row is named after. Nil gives a random name.
  package init(_ value: KeptStatements, at anchor: Subject, key: [UInt8]? = nil) {
    name = KeptStatements.rowType.name(for: key ?? Runtime.entropy.bytes(ObjectLimits.tokenBytes))
    self.anchor = anchor
    self.value = value
  }

  package var study: StudyID? { anchor.level == .study ? StudyID(anchor.bytes) : nil }
}

/// What a draft examines again after its commit, because a hold and the replacement of a report can
/// commit at the same time.
package struct HeldReportWork {
  /// The reports that the draft takes away, and over which it has found no hold.
  package var unheld: [KeptRow] = []
  /// The ids and tokens on which the draft places a hold.
  package var heldNames: Set<[UInt8]> = []
}

extension Draft {
  /// Returns the rows under these names as they will be after the commit, and loads them.
  ///
  /// - Parameter names: ids of anchors, or of the patients whom statements name; tokens of their
  ///   Patient IDs, or of accession numbers.
  package func keptRows(under names: [[UInt8]]) async throws -> [KeptRow] {
    let tokens = Set(names).subtracting([[]]).map(KeptStatements.token(for:))
    let new = tokens.filter { !typedNames.contains($0) }
    if !new.isEmpty { try await load([], .samples, typed: new) }
    var seen: Set<RowName> = []
    return tokens.flatMap(rows(withToken:)).filter { seen.insert($0.name).inserted }
      .compactMap { KeptRow($0) }.sorted { $0.name.id.lexicographicallyPrecedes($1.name.id) }
  }

  /// Drafts a row with its tokens.
  package func write(_ kept: KeptRow) {
    var names: [[UInt8]] = [kept.anchor.bytes, kept.value.patientID]
    names += kept.value.aliases.map { naming.tokens(of: $0).id }
    names += kept.value.accessions.map { naming.token(.accession, $0) }
    let tokens = names.filter { !$0.isEmpty }.map(KeptStatements.token(for:))
    self[kept.name].set(kept.value, parent: kept.anchor, tokens: tokens)
  }
}
