import Base
import Cases
import ImagePipeline
import Messages
import SQLite
import SiteMessages
import Words

/// The table `reports`. Each object of a study may carry the same report. It is stored once, and
/// belongs to all series of the study as long as one object has it.
final class StudyReports {
  private struct Row {
    let hash: Int64
    /// The hash of the SOP Instance UID of a structured report or a PDF, and else 0.
    let instance: Int64
    /// The instances that this report replaces.
    let replaced: [Int64]
  }

  private let engine: any IndexEngine
  /// The whole texts of the long reports in the records that are being added, by their keys.
  var longTexts: [[UInt8]: String] = [:]
  /// The studies that have gained or lost a report.
  var changedStudies: Set<Int64> = []

  /// The most reports of one series. This bounds the work for one change.
  private static let maximumReports = 256
  /// The number of a study's series that share its reports. Further series have only the reports of
  /// their own files.
  private static let sharingSeries = 256
  /// The hash that stands for the reports above the limit.
  private static let omitted: Int64 = 0

  init(_ engine: any IndexEngine) { self.engine = engine }

  /// Adds the reports of an object, and returns their hashes for its row.
  func add(_ view: CaseView, in study: Int64) throws -> String {
    let own = view.labelledFiles.map { FileID($0.fileID) }
    var hashes: [Int64] = []
    for label in ((own.count < view.visibleFiles ? [nil] : []) + own).flatMap(view.reports) {
      // A document that names another person must not pass for the report of this study.
      if label.isTextOfFile, view.misnaming == .values { continue }
      let whole = longTexts[label.textKey]
      let edition = label.edition ?? ReportEdition()
      let name = whole == nil ? label.value : label.textKey.hex
      let hash = engine.hash(["\(study)", name, edition.encoded().hex])
      if hashes.contains(hash) { continue }
      hashes.append(hash)
      let isKnown = try engine.first("SELECT 1 FROM reports WHERE hash = ?", [.integer(hash)]) {
        $0.integer(0)
      }
      if isKnown == nil {
        let text = whole ?? label.value + (label.mayBeCut ? " " + WordReader.cutMark : "")
        let instance = label.isTextOfFile && !edition.id.isEmpty ? engine.hash([edition.id]) : 0
        let date = Int64((edition.date + "00000000000000").prefix(14)) ?? 0
        var shown = edition
        shown.replaces = []
        try engine.run(
          "INSERT INTO reports VALUES (?, ?, 0, ?, ?, ?, ?, ?)",
          [hash, study, date, instance].map(DatabaseValue.integer)
            + [.text(Self.list(edition.replaces.map { engine.hash([$0]) })), .text(text)]
            + [.blob(shown.encoded())])
      }
      try count(hash, by: 1)
    }
    return Self.list(hashes)
  }

  /// Removes the reports of an object, given the result of ``add(_:in:)``.
  func remove(_ hashes: String) throws {
    for hash in Self.numbers(hashes) { try count(hash, by: -1) }
  }

  private func count(_ hash: Int64, by step: Int64) throws {
    try engine.run(
      "UPDATE reports SET files = files + ? WHERE hash = ?", [.integer(step), .integer(hash)])
    changedStudies.formUnion(
      try engine.all(
        "SELECT study FROM reports WHERE hash = ? AND files = ?",
        [.integer(hash), .integer(max(step, 0))]
      ) { $0.integer(0) })
  }

  /// Returns the numbers of the series that share the reports of a study.
  func series(sharingIn study: Int64) throws -> [Int64] {
    try engine.all(
      "SELECT number FROM series WHERE study = ? ORDER BY number LIMIT \(Self.sharingSeries)",
      [.integer(study)]
    ) { $0.integer(0) }
  }

  /// Returns the hashes of a series' reports, by their dates. A structured report is left out while
  /// the study has one that names it as a predecessor.
  ///
  /// - Parameter own: the hashes in the rows of the series' objects.
  func hashes(ofSeries number: Int64, own: [String]) throws -> String {
    var study: Int64?
    let rows = try engine.all(
      """
      SELECT hash, instance, replaced, study FROM series JOIN reports USING (study)
      WHERE number = ? AND files > 0 ORDER BY stated, hash
      """, [.integer(number)]
    ) { row in
      study = row.integer(3)
      return Row(
        hash: row.integer(0), instance: row.integer(1), replaced: Self.numbers(row.text(2)))
    }
    guard let study else { return "" }
    let shares = try series(sharingIn: study).contains(number)
    let own = Set(Set(own).flatMap(Self.numbers))
    let replaced = Set(rows.flatMap { row in row.replaced.filter { $0 != row.instance } })
    let valid = rows.filter { !replaced.contains($0.instance) }.map(\.hash)
    let found = shares ? valid : valid.filter(own.contains)
    let isWhole = found.count == valid.count && found.count <= Self.maximumReports
    if found.isEmpty { return "" }
    return Self.list(found.suffix(Self.maximumReports) + (isWhole ? [] : [Self.omitted]))
  }

  /// Returns the different ones of these reports, as the search reads them.
  func texts(_ hashes: String) throws -> [SectionedReport] { Self.texts(of: try labels(hashes)) }

  static func texts(of labels: [Label]) -> [SectionedReport] {
    var seen: Set<SectionedReport> = []
    return labels.map { SectionedReport(text: $0.value, edition: $0.edition) }
      .filter { seen.insert($0).inserted }
  }

  /// Returns these reports as labels with their whole texts.
  func labels(_ hashes: String) throws -> [Label] {
    try Self.numbers(hashes).compactMap { hash -> Label? in
      if hash == Self.omitted { return Label(key: Label.report, value: WordReader.cutMark) }
      let found = try engine.first(
        "SELECT text, edition FROM reports WHERE hash = ?", [.integer(hash)]
      ) { (text: $0.text(0), edition: $0.blob(1)) }
      guard let found else { return nil }
      let edition = found.edition.isEmpty ? nil : try ReportEdition(decoding: found.edition)
      return Label(key: Label.report, value: found.text, edition: edition)
    }
  }

  private static func list(_ hashes: [Int64]) -> String {
    hashes.map { String($0) }.joined(separator: " ")
  }

  private static func numbers(_ list: String) -> [Int64] {
    list.split(separator: " ").compactMap { Int64($0) }
  }
}
