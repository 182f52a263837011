import Base
import Cases
import Messages
import SiteMessages

/// The table of the findings that a site's readers have saved or switched off
/// (docs/formats/export.md#the-tables-of-a-site).
package enum FindingTable {
  package static let fileName = "findings.csv"
  static let columns = ["name", "text", "author"]

  /// Writes the table into a folder. Without saved findings, the folder gets no table.
  ///
  /// - Parameter findings: any findings of the site. Those of starter lists are left out.
  package static func write(_ findings: [FindingDefinition], to folder: String) throws {
    let rows = findings.filter(\.source.isEmpty).sorted { $0.name < $1.name }
      .map { [$0.name, $0.words, $0.isOff ? "" : $0.author] }
    try SiteTables.write(rows, columns, to: "\(folder)/\(fileName)")
  }

  static func finding(in row: SiteExport.Row) -> FindingDefinition {
    FindingDefinition(name: row["name"], words: row["text"], author: row["author"])
  }
}
