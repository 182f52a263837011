import Cases
import Catalogue
import Messages
import SiteMessages
import SiteRules

/// What a listing needs from the masters for one series. Parts that it does not need are empty.
struct SeriesContents: Sendable {
  typealias Verdict = (entry: FileEntry, verdict: Result<Permit, Gate.Refusal>)

  /// The files in anatomical order.
  var files: [FileEntry] = []
  /// The pseudonymised files, with what the gate says about each.
  var verdicts: [Verdict] = []
  /// The pseudonymised values of the study, or nil if they are those of the series.
  var study: StudyValues?
  /// The permits for the files by their ids, if they can differ, as they can for researchers.
  var leaving: [[UInt8]: Permit]?

  struct Reader: Sendable {
    let request: ListSeriesRequest
    let needsPermits: Bool
    let view: CatalogueView

    /// The number of series that are worth reading at once.
    var atOnce: Int {
      let hasPictures = request.withFeatures || needsPermits
      return request.isAboutFiles || request.withFiles || hasPictures ? 8 : 1
    }

    func contents(of series: SeriesEntry, number: UInt32) async throws -> SeriesContents {
      var contents = SeriesContents()
      guard atOnce > 1 else { return contents }
      let central = series.central ?? FileEntry()
      let isAdmitted = (try? view.access.scope.decide(central).get()) != nil
      if request.isAboutFiles {
        if isAdmitted || central.isHeld {
          contents.verdicts = try await view.researchVerdicts(ofSeries: number)
          contents.study = try await view.researchValues(ofStudyOf: series, contents.verdicts)
        }
        return contents
      }
      guard isAdmitted else { return contents }
      if request.withFiles {
        let isNamed = !request.ids.isEmpty || request.filter?.names.isEmpty == false
        contents.files = try await view.files(ofSeries: number, isBrief: !isNamed)
      }
      if view.access.purpose == .research, central.site == view.access.site {
        let permits = try await view.researchVerdicts(ofSeries: number).compactMap { file in
          (try? file.verdict.get()).map { (file.entry.fileID, $0) }
        }
        contents.leaving = Dictionary(permits) { $1 }
      }
      return contents
    }

  }
}

extension CatalogueView {
  /// Returns the pseudonymised files of a series, with what the gate says about each for research.
  func researchVerdicts(ofSeries number: UInt32) async throws -> [SeriesContents.Verdict] {
    let research = CatalogueView(index.whole, access.restated(AccessTerms(purpose: .research)))
    var scope = access
    scope.listsHeld = true
    var files: [SeriesContents.Verdict] = []
    var seen: Set<[UInt8]> = []
    try await CatalogueView(index.whole, scope).forEachObject(ofSeries: [number]) {
      try await research.verdicts(in: $0.id)
    } _: { object, found in
      if !object.common.withheld || object.common.isHeld {
        files += found.files.filter { seen.insert($0.entry.fileID).inserted }
      }
      return found.listed
    }
    return files
  }

  /// Returns the pseudonymised values of a series' study, or nil if they are those of the series.
  /// A reader's catalogue has only the true ones, so it only tells which series give them.
  ///
  /// - Parameter own: the verdicts about the files of the series.
  func researchValues(ofStudyOf series: SeriesEntry, _ own: [SeriesContents.Verdict]) async throws
    -> StudyValues?
  {
    func leaving(_ verdicts: [SeriesContents.Verdict]) -> FileEntry? {
      verdicts.first { (try? $0.verdict.get()) != nil && !$0.entry.isHeld }?.entry
    }
    guard let values = series.study, let central = series.central,
      StudySource(central).values != values, let study = Subject(central.studyID),
      let file = leaving(own)
    else { return nil }
    let condition = try await index.narrowed(Condition(SeriesFilter()), to: [study])
    let rows = try await index.series(meeting: condition, limit: Self.pageRows)
      .filter { $0.entry.central.map(access.admits) == true }
    let sources = rows.map { StudySource($0.entry.central ?? FileEntry()) }
    let research = CatalogueView(index.whole, access.restated(AccessTerms(purpose: .research)))
    var studies = StudiesOfFiles([file])
    for place in StudyValues.givers(among: sources) {
      guard let object = try await index.objects(ofSeries: rows[place].number).first,
        let giver = leaving(try await research.verdicts(in: object).files)
      else { continue }
      studies.add(giver)
    }
    return studies.values(of: file)
  }
}

extension ListSeriesRequest {
  /// Whether the gate is asked about each file of the listed series.
  package var isAboutFiles: Bool { purpose == .research }

  package var terms: AccessTerms {
    AccessTerms(
      purpose: purpose.ofSelection(by: filter), use: recent ? .glance : .exact,
      maximumAgeMilliseconds: maximumAgeMilliseconds)
  }
}
