import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// The stored cases that the rows of a ``CaseTable`` name, as far as the caller may list them.
package struct Cohort: Sendable {
  /// The ids of the cases, in the order of the rows.
  package private(set) var ids: [[UInt8]] = []
  /// Says for each row that names nothing which name it has, and what may be the cause.
  package private(set) var unmatched: [TableError] = []

  /// What the catalogue has under a name.
  private struct Match {
    let patient: [UInt8]
    let study: [UInt8]
    let series: [UInt8]
    /// The id that selects it: that of the series, or of a named file.
    let id: [UInt8]
    let date: String
    /// The attributes by which the case is compared with its row.
    let file: FileMetadata
    let label: String?
    let person: PatientRecord?
  }

  /// The size of the names in one question. A filter may have 4 KiB.
  private static let bytesAtOnce = 3800

  /// Finds the cases. Throws a `TableError` if a row is ambiguous, or contradicts itself.
  package init(_ table: CaseTable, at site: Site) async throws {
    if let row = table.rows.first(where: \.cohortNames.isEmpty) {
      throw TableError(
        line: row.line, "a path names no case of a cohort; give an id, a UID or an accession number"
      )
    }
    let rows = table.rows.map { (line: $0.line, names: $0.cohortNames) }
    let found = try await Self.matches(of: Set(rows.flatMap(\.names)), at: site)
    let missing = rows.filter { found[$0.names[0]] == nil }
    let similar = missing.prefix(CaseName.explainedCount).flatMap { $0.names[0].similar }
    let stored = try await Self.matches(of: Set(similar), at: site)
    let withheld = site.purpose == .care ? "" : ", or the patient is withheld"
    unmatched = missing.map { line, names in
      let name = names[0]
      let hint = name.similar.first { stored[$0] != nil }.map { "; " + name.suggestion(of: $0) }
      return TableError(line: line, name.absence + (hint ?? withheld))
    }
    var seen: Set<[UInt8]> = []
    for row in table.rows {
      guard let matches = found[row.cohortNames[0]] else { continue }
      let rule = Self.ambiguity(of: row.cohortNames, found) ?? Self.contradiction(in: row, found)
      if let rule { throw TableError(line: row.line, rule) }
      ids += matches.map(\.id).filter { seen.insert($0).inserted }
    }
  }

  private static func ambiguity(of names: [CaseName], _ found: [CaseName: [Match]]) -> String? {
    let matches = found[names[0]] ?? []
    let patients = Set(matches.map(\.patient))
    guard patients.count == 1 else {
      let ids = patients.map(\.shortID).sorted().prefix(8).joined(separator: ", ")
      return "\(names[0].text) may mean several people: \(ids); give the id of one"
    }
    if case .day = names[0], case let studies = Set(matches.map(\.study)), studies.count > 1 {
      return "the patient \(names[0].text) has \(studies.count) studies; give an accession number"
    }
    return nil
  }

  private static func contradiction(in row: CaseTable.Row, _ found: [CaseName: [Match]]) -> String?
  {
    if row.cohortNames.count == 1, row.claims.isEmpty { return nil }
    let matches = found[row.cohortNames[0]] ?? []
    var facts = CaseFacts()
    for match in matches { facts.add(match.file, label: match.label, of: match.person) }
    let series = Set(matches.map(\.series))
    for name in row.cohortNames.dropFirst() {
      let others = found[name] ?? []
      if others.contains(where: { series.contains($0.series) }) { continue }
      let target = SubjectTarget(name: name.name)
      if let rule = facts.contradiction(of: target, isStored: !others.isEmpty) { return rule }
    }
    return row.claims.compactMap { facts.contradiction(of: $0) }.first
  }

  private static func matches(of names: Set<CaseName>, at site: Site) async throws
    -> [CaseName: [Match]]
  {
    var found: [CaseName: [Match]] = [:]
    let asked = Set(names.map(\.withoutDate)).sorted { $0.text < $1.text }
    for group in Dictionary(grouping: asked, by: \.kind).sorted(by: { $0.key < $1.key }).map(
      \.value)
    {
      for part in group.calls(ofBytes: bytesAtOnce, sizeBytes: { $0.text.utf8.count + 3 }) {
        found.merge(try await matches(ofOneKind: part, at: site)) { $1 }
      }
    }
    for name in names {
      guard case .day(_, let date) = name else { continue }
      let matches = found[name.withoutDate]?.filter { $0.date == date }
      found[name] = matches?.isEmpty == false ? matches : nil
    }
    return found
  }

  private static func matches(ofOneKind names: [CaseName], at site: Site) async throws
    -> [CaseName: [Match]]
  {
    if names.isEmpty { return [:] }
    if case .digest = names[0] { return try await matches(ofDigests: names, at: site) }
    var request = ListSeriesRequest()
    switch names[0] {
    case .id: request.ids = names.compactMap { [UInt8](hex: $0.text) }
    case .patient: request.filter = SeriesFilter(patients: names.map(\.text))
    default: request.filter = SeriesFilter(names: names.map(\.text))
    }
    let cases = try await site.list(request).series.map(CaseSummary.init)
    try site.requireCurrent()
    if cases.isEmpty { return [:] }
    if names.count == 1 { return [names[0]: cases.map { match($0, for: names[0]) }] }
    var found: [CaseName: [Match]] = [:]
    let byText = Dictionary(names.map { ($0.text, $0) }) { first, _ in first }
    var isExplained = true
    for one in cases {
      let named = one.texts(ofKind: names[0]).compactMap { byText[$0] }
      for name in Set(named) { found[name, default: []].append(match(one, for: name)) }
      isExplained = isExplained && !named.isEmpty
    }
    let rest = names.filter { found[$0] == nil }
    if isExplained { return try await found.merging(matches(ofOneKind: rest, at: site)) { $1 } }
    // A case does not state the former Patient IDs by which it is found.
    let half = names.count / 2
    let first = try await matches(ofOneKind: Array(names[..<half]), at: site)
    return try await first.merging(matches(ofOneKind: Array(names[half...]), at: site)) { $1 }
  }

  private static func matches(ofDigests names: [CaseName], at site: Site) async throws
    -> [CaseName: [Match]]
  {
    let request = CheckFilesRequest(fileDigests: names.compactMap { [UInt8](hex: $0.text) })
    let files = try await site.call(ImageOwnerMethods.checkFiles, request).files
    let ids = files.map { $0.existed ? Subject($0.fileID).map(CaseName.id) : nil }
    let found = try await matches(ofOneKind: ids.compactMap { $0 }, at: site)
    return zip(names, ids).reduce(into: [:]) { all, pair in
      all[pair.0] = pair.1.flatMap { found[$0] }
    }
  }

  private static func match(_ found: CaseSummary, for name: CaseName) -> Match {
    let file = found.file
    var id = file.seriesID
    if case .id(let subject) = name, subject.level == .file { id = subject.bytes }
    return Match(
      patient: file.patientID, study: file.studyID, series: file.seriesID, id: id,
      date: CalendarDay(found.dicom.studyDate)?.text ?? "", file: FileMetadata(dicom: found.dicom),
      label: found.metadata.labels[Label.patient], person: file.patient)
  }
}

extension CaseName {
  fileprivate var withoutDate: CaseName {
    guard case .day(let patient, _) = self else { return self }
    let subject = [UInt8](hex: patient).flatMap { Subject($0) }
    return subject?.level == .patient ? subject.map(Self.id) ?? self : .patient(patient)
  }
}

extension CaseSummary {
  /// Returns the case's names of one kind.
  fileprivate func texts(ofKind name: CaseName) -> [String] {
    switch name {
    case .id: file.subjectIDs.map(\.hex)
    case .patient: [patient]
    default: [dicom.studyUid, dicom.seriesUid, dicom.accession]
    }
  }
}
