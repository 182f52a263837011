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
