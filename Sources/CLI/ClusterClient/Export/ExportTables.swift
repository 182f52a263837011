import Base
import Cases
import SiteClient
import Terminal

/// Tells the tables that an export has written from a person's files of the same names.
package enum ExportTables {
  /// The names of the tables that only the export of a whole site has.
  package static let ofSite: [String] =
    Set(StudyAttachment.allCases.compactMap(\.exportTable)).sorted() + [
      PatientTable.fileName, KeptOutTable.fileName, FindingTable.fileName, RetentionTables.ruleFile,
    ]

  private static let columns = [
    ExportManifest.fileName: ExportManifest.columns, OmissionTable.fileName: OmissionTable.columns,
    SiteTables.labelFile: LabelTable.exactColumns,
    SiteTables.objectionFile: SiteTables.objectionColumns,
    SiteTables.listFile: SiteTables.listColumns, PatientTable.fileName: PatientTable.columns,
    KeptOutTable.fileName: KeptOutTable.columns, FindingTable.fileName: FindingTable.columns,
    RetentionTables.holdFile: RetentionTables.holdColumns,
    RetentionTables.ruleFile: RetentionTables.ruleColumns,
    AttachmentTable.fileName: AttachmentTable.columns,
  ]

  /// Whether the folder has a table of this name that an export has written.
  package static func isOwn(_ name: String, in folder: String) -> Bool {
    // Later versions have added columns.
    let titles = Array((columns[name] ?? []).prefix(3).joined(separator: ",").utf8)
    return (try? FileReader("\(folder)/\(name)").next(titles.count)) == titles
  }

  /// Throws if the sites' folders in this one cannot take originals. An export in one of them may
  /// be pseudonymised, and one in the folder itself would not describe them.
  package static func requireRoom(forSitesIn folder: String) throws {
    let sites = ((try? Runtime.disk.names(in: folder)) ?? []).map { "\(folder)/\($0)" }
    let tables = [(ExportManifest.fileName, folder)] + sites.map { (OmissionTable.fileName, $0) }
    guard let (name, place) = tables.first(where: { isOwn($0, in: $1) }) else { return }
    throw CommandFailure(
      .inputOutput, "\(printable(place)) has another export, with the table \(name)",
      advice: "nothing was written; use an empty folder")
  }

  /// Throws if an export would replace a file that no export has written.
  package static func requireRoom(in folder: String, forSite: Bool) throws {
    for name in [ExportManifest.fileName, OmissionTable.fileName] + (forSite ? ofSite : []) {
      let status = try Runtime.disk.status(of: "\(folder)/\(name)", followingLinks: true)
      guard status?.kind == .file, !isOwn(name, in: folder) else { continue }
      throw CommandFailure(
        .inputOutput,
        "\(printable(folder))/\(name) is no table of an export, and would be replaced",
        advice: "nothing was written; rename the file, or use an empty folder")
    }
  }
}
