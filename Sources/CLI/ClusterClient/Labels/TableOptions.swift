import ArgumentParser
import Base
import Cases
import SiteClient
import Tables
import Terminal

/// The options that say how a table is read.
package struct TableOptions: ParsableArguments, Sendable {
  @Option(help: TableOptions.encodingHelp) package var encoding: String?
  @Option(help: TableOptions.sheetHelp) package var sheet: String?

  static var encodingHelp: ArgumentHelp {
    ArgumentHelp("The file's character set, such as windows-1252.", valueName: "name")
  }
  static var sheetHelp: ArgumentHelp {
    ArgumentHelp("The sheet, if a workbook has several tables.", valueName: "name")
  }
  fileprivate static let maximumBytes = 256 << 20

  package init() {}

  package var options: InputTable.Options { InputTable.Options(encoding: encoding, sheet: sheet) }

  package func bytes(of path: String) throws -> [UInt8] {
    try Runtime.disk.read(path, maximumBytes: Self.maximumBytes)
  }
}

/// The option that takes a command's cases from a table.
package struct CaseTableOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "A CSV file or a workbook whose rows name the cases (docs/formats/tables.md).",
      valueName: "table"))
  package var from: String?
  // Not a nested group: in debug builds, each level multiplies the parser's checks by four.
  @Option(help: TableOptions.encodingHelp) var encoding: String?
  @Option(help: TableOptions.sheetHelp) var sheet: String?

  package init() {}

  /// Reads the table, or returns nil if none is given.
  ///
  /// - Parameters:
  ///   - readsDates: whether a date narrows a patient to one study.
  ///   - isForChange: whether the command changes the table's cases.
  package func table(readsDates: Bool = true, isForChange: Bool = false, _ output: Output) throws
    -> CaseTable?
  {
    guard let from else { return nil }
    let bytes = try Runtime.disk.read(from, maximumBytes: TableOptions.maximumBytes)
    var options = InputTable.Options(encoding: encoding, sheet: sheet)
    options.isForChange = isForChange
    do {
      let table = try CaseTable(bytes, options, readsDates: readsDates)
      for remark in table.remarks { output.remark(printable("\(from): \(remark)")) }
      return table
    } catch { throw CommandFailure(error, in: from) }
  }

  /// Returns the ids of the table's cases, and a failure for each row without any. Throws if a row
  /// is ambiguous, or if no row has a case.
  package func cohort(at site: Site, _ output: Output) async throws -> (
    ids: [[UInt8]], unmatched: [CommandFailure]
  )? {
    guard let from, let table = try table(output) else { return nil }
    let cohort: Cohort
    do { cohort = try await Cohort(table, at: site) } catch let error as TableError {
      throw CommandFailure(error, in: from)
    }
    let unmatched = cohort.unmatched.map {
      CommandFailure(.notFound, printable("\(from) line \($0.line): \($0.rule)"), code: "NOT_FOUND")
    }
    for (row, failure) in zip(cohort.unmatched, unmatched) {
      var line: JSONObject = ["type": "unmatched", "line": JSONValue(row.line)]
      failure.add(to: &line)
      output.emit(line)
    }
    guard cohort.ids.isEmpty else { return (cohort.ids, unmatched) }
    output.fail(items: unmatched)
    throw CommandFailure(
      .notFound, "\(printable(from)): no row names a stored case", code: "NOT_FOUND")
  }
}

extension CommandFailure {
  /// Creates the refusal of a table that has changed nothing.
  package init(_ error: TableError, in path: String) {
    self.init(
      .badInput, printable("\(path) line \(error.line): \(error.rule)"),
      advice: "nothing was changed; correct the file")
  }
}
