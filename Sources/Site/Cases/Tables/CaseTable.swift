import Base
import SiteMessages
import Tables

/// A cohort or a list of patients: a table of which only the columns that name cases count.
package struct CaseTable: Sendable {
  package struct Row: Sendable {
    package let line: Int
    /// The names of the case. The first name selects it.
    package let names: [CaseName]
    /// The names that a cohort uses. An id comes first, and paths are left out.
    package let cohortNames: [CaseName]
    /// What else the row says about its case.
    package let claims: [CaseClaim]
  }

  package let rows: [Row]
  /// What a person should know about how the file was read.
  package let remarks: [String]

  package static let maximumRows = 1_000_000

  /// Parses a table. Throws if a row is malformed, or if there is none.
  ///
  /// - Parameter readsDates: whether a date narrows a patient to one study.
  package init(_ file: [UInt8], _ options: InputTable.Options, readsDates: Bool = true)
    throws(TableError)
  {
    let limit = min(Self.maximumRows, options.maximumCells)
    let table = try InputTable(
      file, options, wanted: CaseColumns.wanted, maximumCells: { limit * $0.count },
      isHeader: CaseColumns.isHeader)
    let columns = try CaseColumns(table, readsDates: readsDates)
    // A manifest describes a case as it was exported, perhaps with a pseudonym and shifted dates.
    let isManifest = ExportManifest.layouts.contains(table.titles)
    let claims = isManifest ? nil : ClaimColumns(table, readsDates: readsDates)
    remarks = table.remarks
    var rows: [Row] = []
    for row in table {
      guard rows.count < limit else {
        throw TableError(line: row.line, "a list may have \(rows.count) rows; split it")
      }
      let names = try columns.names(in: row)
      if readsDates { try columns.refuseWidening(to: names[0], in: row) }
      // Exported tables also have the id of a series' middle file, and digests, which only an
      // uploader can look up.
      let id = names.first { $0.kind == .id } ?? names.first { $0.kind == .fileID }
      var listed = names.filter { $0.kind != .path }
      if let id { listed = [id] + (isManifest ? [] : names.filter { !$0.kind.isOfFile }) }
      // No catalogue finds an instance UID, so it cannot be compared.
      listed = Array(listed.prefix(1)) + listed.dropFirst().filter { $0.kind != .instanceUID }
      rows.append(
        Row(
          line: row.line, names: names.map(\.name), cohortNames: listed.map(\.name),
          claims: claims?.claims(in: row, about: names[0]) ?? []))
    }
    guard !rows.isEmpty else { throw TableError(line: table.line, "the table has only its titles") }
    self.rows = rows
  }
}
