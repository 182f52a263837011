import Base
import Tables

/// A cohort or a list of patients: a table of which only the columns that name cases count.
package struct CaseTable: Sendable {
  package struct Row: Sendable {
    package let line: Int
    /// The names of the case. The first name selects it.
    package let names: [CaseName]
    /// The names that a cohort uses. An id comes first, and paths are left out.
    package let cohortNames: [CaseName]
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
    let table = try InputTable(
      file, options, wanted: CaseColumns.wanted, isHeader: CaseColumns.isHeader)
    let columns = try CaseColumns(table, readsDates: readsDates)
    remarks = table.remarks
    var rows: [Row] = []
    for row in table {
      guard rows.count < min(Self.maximumRows, options.maximumCells) else {
        throw TableError(line: row.line, "a list may have \(rows.count) rows; split it")
      }
      let names = try columns.names(in: row)
      if readsDates { try columns.refuseWidening(to: names[0], in: row) }
      // Exported tables also have the id of a series' middle file, and digests, which only an
      // uploader can look up.
      let id = names.first { $0.kind == .id } ?? names.first { $0.kind == .fileID }
      let hidden: [CaseColumns.Kind] = id == nil ? [.path] : [.path, .digest, .fileID, .id]
      let listed = (id.map { [$0] } ?? []) + names.filter { !hidden.contains($0.kind) }
      rows.append(Row(line: row.line, names: names.map(\.name), cohortNames: listed.map(\.name)))
    }
    guard !rows.isEmpty else { throw TableError(line: table.line, "the table has only its titles") }
    self.rows = rows
  }
}
