import Base
import Cases
import Catalogue
import Messages
import RPC
import SiteMessages
import SiteRules
import UserCore

/// Finds the priors of series and their common levels in the catalogue, for one call. It asks the
/// masters nothing.
final class PriorFinder {
  private struct Source: Sendable {
    let series: ComparedSeries
    let pictures: SeriesPictures
  }

  private let view: CatalogueView
  /// The series of the patient who was read last, with their numbers by their ids.
  private var patient: (id: PatientID, series: [ComparedSeries], numbers: [[UInt8]: UInt32])?
  private var pictures: [UInt32: SeriesPictures] = [:]

  /// The most series of one patient that are considered, the latest first.
  private static let maximumSeries = 5000
  /// The most series whose pictures stay in memory.
  private static let maximumPictured = 256
  /// The most series of a study that are searched for the sources of a map, and the most sources.
  private static let maximumSiblings = 64
  private static let maximumSources = 4

  init(_ view: CatalogueView) { self.view = view }

  func choice(for series: SeriesEntry, number: UInt32) async throws -> PriorChoice {
    let others = try await self.series(of: PatientID(series.central?.patientID ?? []))
    // The entry of a named file has no row of its patient.
    let current =
      others.first { $0.file.seriesID == series.central?.seriesID } ?? ComparedSeries(series)
    return try await PriorRule.choose(for: current, among: others, at: view.access.site) {
      guard let other = patient?.numbers[$0.file.seriesID] else { return false }
      let both = try await [pictures(of: number), pictures(of: other)]
      return try await compute { both[0].showsSame(as: both[1]) }
    }
  }

  /// Returns the catalogue's numbers of a series' priors, the best one first.
  func numbers(ofPriorsOf id: SeriesID) async throws -> [UInt32] {
    guard let row = try await row(of: id) else { return [] }
    return try await choice(for: row.entry, number: row.number).priors.compactMap {
      patient?.numbers[$0.seriesID]
    }
  }

  /// Returns where a series shows what the series `id` does. Throws unless both are of one person.
  func level(of series: SeriesEntry, number: UInt32, against id: SeriesID) async throws
    -> LevelMatch
  {
    guard let anchor = try await row(of: id) else { throw CaseAccess.unavailable }
    if anchor.number == number { return LevelMatch(.positions, millimetres: 0, isSure: true) }
    let all = try await self.series(of: PatientID(anchor.entry.central?.patientID ?? []))
    let current = ComparedSeries(anchor.entry)
    guard let other = all.first(where: { $0.file.seriesID == series.central?.seriesID }),
      current.isOfSamePerson(as: other)
    else {
      throw RPCError(
        .invalidArgument,
        "the series are of different patients, or staff have yet to decide whether they are")
    }
    let own = try await pictures(of: anchor.number)
    let theirs = try await pictures(of: number)
    var match = try await compute { own.level(in: theirs) }
    let isOneKind = current.file.metadata?.dicom?.modality == other.file.metadata?.dicom?.modality
    match.isSure = match.isSure && isOneKind
    let isOneStudy = current.file.studyID == other.file.studyID
    guard current.sharesFrame(with: other), own.hasAngles(of: theirs) else {
      guard own.isEmpty || theirs.isEmpty else { return match }
      let ownSources = try await sources(of: current, own, among: all)
      let theirSources = try await sources(of: other, theirs, among: all)
      return try await compute { PriorFinder.level(between: ownSources, theirSources) }
    }
    // The pictures win, because a patient can move, and copies of a study keep its frame.
    let differs = abs(match.millimetres) > LevelMatcher.toleranceMillimetres
    if match.isSure, differs || !isOneStudy { return match }
    return LevelMatch(.positions, millimetres: 0, isSure: isOneStudy || !differs)
  }

  /// Returns the series with descriptors whose levels are those of a series, such as the pictures
  /// from which a map was computed.
  private func sources(
    of series: ComparedSeries, _ own: SeriesPictures, among all: [ComparedSeries]
  )
    async throws -> [Source]
  {
    guard own.isEmpty else { return [Source(series: series, pictures: own)] }
    let siblings = all.filter {
      $0.file.studyID == series.file.studyID && $0.sharesFrame(with: series)
    }
    var found: [Source] = []
    for sibling in siblings.prefix(Self.maximumSiblings) where found.count < Self.maximumSources {
      guard let number = patient?.numbers[sibling.file.seriesID] else { continue }
      let theirs = try await pictures(of: number)
      if !theirs.isEmpty, theirs.hasAngles(of: own) {
        found.append(Source(series: sibling, pictures: theirs))
      }
    }
    return found
  }

  /// Returns the first sure match of two sources with one sequence, or else the first unsure one.
  private static func level(between own: [Source], _ theirs: [Source]) -> LevelMatch {
    var first: LevelMatch?
    for one in own {
      for other in theirs where one.series.hasSequence(of: other.series) {
        let match = one.pictures.level(in: other.pictures)
        if match.isSure { return match }
        if first == nil { first = match }
      }
    }
    return first ?? LevelMatch()
  }

  private func rows(of subject: Subject, limit: Int) async throws -> [SeriesRow] {
    let condition = try await view.index.narrowed(Condition(SeriesFilter()), to: [subject])
    var rows: [SeriesRow] = []
    while rows.count < limit {
      let page = try await view.index.series(
        meeting: condition, after: rows.last?.position ?? 0, limit: CatalogueView.pageRows)
      rows += page
      if page.count < CatalogueView.pageRows { break }
    }
    return rows
  }

  private func row(of id: SeriesID) async throws -> SeriesRow? {
    try await rows(of: .series(id), limit: 1).first
  }

  private func series(of id: PatientID?) async throws -> [ComparedSeries] {
    guard let id else { return [] }
    if let patient, patient.id == id { return patient.series }
    let rows = try await rows(of: .patient(id), limit: Self.maximumSeries)
    let series = try await compute { rows.map { ComparedSeries($0.entry) } }
    let numbers = rows.map { ($0.entry.central?.seriesID ?? [], $0.number) }
    patient = (id, series, Dictionary(numbers) { first, _ in first })
    return series
  }

  private func pictures(of number: UInt32) async throws -> SeriesPictures {
    if let known = pictures[number] { return known }
    var found: [SeriesPictures.Picture] = []
    var normals: Set<[Double]> = []
    try await view.forEachObject(ofSeries: [number]) { [index = view.index] in
      try await index.pictures(of: $0)
    } _: { object, entries in
      let levels = object.sliceLevels
      for case let level? in levels { normals.insert(level.normal) }
      found += entries.map { entry in
        let at = object.isPartial ? Int(entry.file) : Int(entry.frame)
        return SeriesPictures.Picture(entry, at: at < levels.count ? levels[at] : nil)
      }
      return object.visibleFiles
    }
    if pictures.count >= Self.maximumPictured { pictures = [:] }
    let made = SeriesPictures(found, normals: normals)
    pictures[number] = made
    return made
  }
}
