import Base
import Cases
import Messages
import SQLite
import Similarity
import SiteMessages
import SiteRules
import Words

/// A series as the head of findings sees it: its kind, its labels, and which reports it has
/// (docs/design/search.md#learning-from-reports).
package struct FindingCase: Sendable {
  /// What a series must keep, so that a head that has learned from it may stay in use.
  package struct Mark: Sendable {
    package let number: UInt32
    /// The hash of the series' id. It differs between indexes, whose numbers mean other series.
    let name: Int64
    let files: UInt64
  }

  package let mark: Mark
  package let position: Int64
  package let patient: UInt64
  package let kind: PictureKind
  /// The device, the projection and the site, or nil if the attributes have not been read yet.
  package let setup: [String]?
  package let labels: [Label]
  /// A name that is equal for equal reports of a study, or empty if the series has no report.
  package let reports: String

  fileprivate static let columns =
    "number, name, series.position, series.entry, series.reports, objects.entry"

  /// Returns nil for a series from which the gate lets no head learn.
  fileprivate init?(_ row: any SQLRow) {
    guard let series = try? SeriesEntry(decoding: row.blob(3)),
      let file = try? FileEntry(decoding: row.blob(5)),
      case .success = Gate.decide(Gate.Case(listed: file), for: .site)
    else { return nil }
    mark = Mark(number: UInt32(clamping: row.integer(0)), name: row.integer(1), files: series.files)
    position = row.integer(2)
    patient = UInt64(bigEndian: file.patientID, at: 8) ?? 0
    kind = PictureKind(file.metadata?.dicom)
    labels = series.applyingLabels
    setup = PictureSetup.values(of: file, labels: labels)
    reports = row.text(4)
  }
}

extension CatalogueIndex {
  /// The most objects of a series whose pictures a head may take.
  private static let learnedObjects = 128

  /// The version of all cases. Its revision counts the changes, and its `withdrawals` change when a
  /// file is lost or a patient is withheld.
  package var caseStamp: LabelLedger.Stamp { progress.labels.cases ?? LabelLedger.Stamp() }

  /// Returns a page of the searchable series of patients who are not withheld, the latest first.
  ///
  /// - Parameter keys: a series must have a label with one of these keys. Reports count as labels.
  package func findingCases(withAnyOf keys: [String], after position: Int64, limit: Int) throws
    -> [FindingCase]
  {
    let condition = try Condition(SeriesFilter(consented: true, searchable: true))
      .narrowed(toAny: keys.map { Facet(.labelKey, $0) })
    guard let range = SeriesPosition.all(meeting: condition, after: position) else { return [] }
    let engine = try committed().engine
    let (sql, values) = try engine.matching(condition, in: range, limit: limit)
    return try engine.all(
      """
      SELECT \(FindingCase.columns) FROM (\(sql)) found
      JOIN series ON number = (~found.place) & \(UInt32.max)
      JOIN objects ON objects.rowid = central ORDER BY found.place
      """, values, FindingCase.init
    ).compactMap { $0 }
  }

  /// Returns the series with these numbers, as far as a head may still learn from them.
  package func findingCases(_ numbers: [UInt32]) throws -> [UInt32: FindingCase] {
    // The gate sees only the central object, and the facet covers the others.
    let token = try committed().engine.token(Facet(.consented))
    let found = try rows(
      """
      SELECT \(FindingCase.columns)
      FROM (SELECT * FROM series WHERE facets LIKE '%\(token)%') series
      JOIN objects ON objects.rowid = central
      """, of: numbers, FindingCase.init)
    return Dictionary(found.compactMap { $0.map { ($0.mark.number, $0) } }) { $1 }
  }

  /// Returns whether each of these series still has all its files, and the gate still lets a head
  /// learn from it.
  ///
  /// - Parameter withdrawals: those of ``caseStamp`` at a time when that was so.
  package func keeps(_ all: [FindingCase.Mark], since withdrawals: UInt64) throws -> Bool {
    let log = progress.labels.lostSeries ?? []
    let count = caseStamp.withdrawals &- withdrawals
    let lost = count <= log.count ? Set(log.suffix(Int(count))) : nil
    let marks = all.filter { lost?.contains($0.number) ?? true }

    let present = try findingCases(marks.map(\.number)).values.map(\.mark)
    let files = Dictionary(present.map { ($0.name, $0.files) }) { $1 }
    return marks.allSatisfy { files[$0.name, default: 0] >= max(1, $0.files) }
  }

  private func rows<Value>(_ select: String, of numbers: [UInt32], _ read: (any SQLRow) -> Value)
    throws -> [Value]
  {
    // No series has the number 0, and lists of one length share their prepared statement.
    let count = 64
    let sql =
      "\(select) WHERE number IN (\(repeatElement("?", count: count).joined(separator: ",")))"
    let engine = try committed().engine
    return try stride(from: 0, to: numbers.count, by: count).flatMap { first in
      let padded = (numbers[first...].prefix(count) + repeatElement(0, count: count)).prefix(count)
      return try engine.all(sql, padded.map { .integer(Int64($0)) }, read)
    }
  }

  /// Returns the texts for each of these ``FindingCase/reports``.
  package func reportTexts(_ names: [String]) throws -> [[SectionedReport]] {
    try names.map(committed().reports.texts)
  }

  /// Returns a clause of the reports with this ``FindingCase/reports`` as a reader is shown it.
  package func marking(clause: String, inReports name: String) throws -> String {
    try committed().reports.labels(name).marking(clause: clause)
  }

  /// Returns the embedded pictures from which a head learns, for each of these series: its middle
  /// key slice, and then those after a quarter and after three quarters.
  package func learnedPictures(ofSeries numbers: [UInt32]) throws -> [[DescriptorSet.Entry]] {
    let catalogue = try committed()
    return try numbers.map { number in
      let objects = try catalogue.objects(ofSeries: number)
      let middle = objects.dropFirst(max(0, objects.count - Self.learnedObjects) / 2)
      let all = try middle.prefix(Self.learnedObjects).flatMap { object in
        try catalogue.engine.pictures(of: object).filter { $0.embedding != nil }
          .sorted { ($0.file, $0.frame) < ($1.file, $1.frame) }
      }
      var seen: Set<Int> = []
      return [2, 1, 3].map { $0 * all.count / 4 }
        .filter { $0 < all.count && seen.insert($0).inserted }.map { all[$0] }
    }
  }

  /// Returns the series that have a report.
  ///
  /// - Parameter text: words that the series must also match, or an empty text.
  package func seriesWithReport(affirming text: String = "") throws -> SeriesSet {
    let condition = try Condition(SeriesFilter(text: text))
    return try committed().engine.numbers(
      meeting: condition.narrowed(toAny: [Facet(.labelKey, Label.report)]))
  }
}
