import Base
import Cases
import Catalogue
import Dicom
import Messages
import RPC
import Similarity
import SiteMessages
import SiteRules

/// Gives out whole series of the own site in one form, now and when they are read again later.
///
/// Only the index of the originals knows whether a series is whole, and whose it is now. So this
/// type asks that index also for a researcher, and returns no name, date or description from it.
package struct SeriesRelease: Sendable {
  /// A series whose files the gate has all admitted.
  package struct Series: Sendable {
    package let id: [UInt8]
    package let central: [UInt8]
    package let patient: PatientID
    /// The patients with whom a merge is proposed.
    package let doubted: [PatientID]
    /// The files in anatomical order, in the form of the release.
    package let files: [FileEntry]
    /// The permits by the ids of the files. Originals need none.
    package let permits: [[UInt8]: Permit]
    /// The names of the device and the institution, or empty. In the pseudonymised form they are
    /// digests, which only tell whether two are equal.
    package let device: String
    package let institution: String
    /// Whether the series has a diagnosis that `files` lack.
    package let lacksDiagnoses: Bool
    fileprivate let number: UInt32
  }

  /// The ids of a series that a condition selects. The gate may still refuse it.
  package struct Selected: Sendable {
    package let position: Int64
    package let isOwn: Bool
    package let patient: [UInt8]
    package let study: [UInt8]
    package let series: [UInt8]
    package let central: [UInt8]
  }

  /// Why a series is not given out.
  package enum Refusal: Error {
    /// It was removed or replaced since its selection.
    case changed
    case damaged
    case withheld
    case inDoubt
    /// Its pixels wait for their check.
    case unchecked
    /// The gate refuses one of its files for research.
    case refused
  }

  /// The present state of a series that was given out earlier.
  package struct Presence: Sendable {
    /// Its patient, or nil if the masters give none of its files.
    package var patient: PatientID?
    /// The permits of its files, or nil unless the gate admits all. Originals need none.
    package var permits: [Permit]?
  }

  /// The original cases without withheld patients.
  private let view: CatalogueView
  private let isPseudonymised: Bool
  private let caller: CaseAccess

  /// Waits for the current index. Throws in an outage, and if the caller may not have that form.
  package init(pseudonymised: Bool, for caller: CaseAccess) async throws {
    guard pseudonymised || !caller.isPseudonymised else {
      throw RPCError(.permissionDenied, "original series need the role reader")
    }
    isPseudonymised = pseudonymised
    self.caller = caller
    view = try await CatalogueView(
      current: CaseAccess(
        Visibility(ofDaemonFor: .browsing), AccessTerms(), caller.context, in: caller.core))
    try requireOnline()
  }

  package func requireOnline() throws(RPCError) { try view.access.requireOnline() }

  // MARK: Now

  /// Returns a page of the series that meet a condition in the caller's own index. It has those
  /// that ``series(with:)`` refuses too, so that they can be counted.
  package func select(_ condition: Condition, in own: VisibleIndex, after position: Int64)
    async throws -> [Selected]
  {
    try caller.requireFiles(for: "whole series")
    return try await own.whole.series(
      meeting: caller.scope.narrowed(withRefused: condition), after: position,
      limit: CatalogueView.pageRows
    ).map { row in
      let central = row.entry.central ?? FileEntry()
      return Selected(
        position: row.position, isOwn: central.site == caller.site, patient: central.patientID,
        study: central.studyID, series: central.seriesID, central: central.fileID)
    }
  }

  /// Asks the gate about all files of the series that has this file.
  package func series(with file: FileID) async throws -> Result<Series, Refusal> {
    try caller.requireFiles(for: "whole series")
    guard let known = try await view.index.whole.files([file])[0],
      let slice = try await view.index.whole.slices(of: [known])[0], case let central = known.entry,
      central.site == view.access.site, let patient = PatientID(central.patientID)
    else { return .failure(.changed) }
    guard central.problem.isEmpty else { return .failure(.damaged) }
    guard view.access.admits(central) else { return .failure(.withheld) }
    guard central.doubts.isEmpty else { return .failure(.inDoubt) }
    let files: [FileEntry]
    var permits: [[UInt8]: Permit] = [:]
    var lacksDiagnoses = false
    if isPseudonymised {
      let verdicts = try await view.researchVerdicts(ofSeries: slice.seriesNumber)
      for (entry, verdict) in verdicts {
        if case .failure(let refusal) = verdict {
          return .failure(refusal.reason == .unchecked ? .unchecked : .refused)
        }
        permits[entry.fileID] = try? verdict.get()
      }
      guard verdicts.count >= slice.series.files else { return .failure(.refused) }
      let places = verdicts.map { $0.entry.metadata?.filePlace ?? SlicePlace() }
      var series = slice.series
      series.central = central
      let study = try await view.researchValues(ofStudyOf: series, verdicts)
      files = SeriesGeometry(places).order.map { verdicts[$0].entry.inStudy(study) }
      let originals = try await view.index.whole.files(files.compactMap { FileID($0.fileID) })
      let own = Self.diagnoses(of: [central] + originals.compactMap { $0?.entry })
      lacksDiagnoses = !own.isSubset(of: Self.diagnoses(of: files))
    } else {
      let stored = try await view.files(ofSeries: slice.seriesNumber)
      files = stored.map { $0.inStudy(slice.series.study) }
    }
    let setup = PictureSetup.values(
      of: central.inStudy(slice.series.study), labels: central.metadata?.labels ?? [])
    return .success(
      Series(
        id: central.seriesID, central: central.fileID, patient: patient,
        doubted: (central.patient?.doubts ?? []).compactMap { PatientID($0.otherPatient) },
        files: files, permits: permits, device: name(setup?[0], droppingLines: 0),
        institution: name(setup?[2], droppingLines: 1), lacksDiagnoses: lacksDiagnoses,
        number: slice.seriesNumber))
  }

  private static func diagnoses(of files: [FileEntry]) -> Set<String> {
    let labels: [Label] = files.flatMap { $0.metadata?.labels ?? [] }
    return Set(labels.filter { $0.key == Label.diagnosis && !$0.value.isEmpty }.map(\.value))
  }

  private func name(_ setup: String?, droppingLines count: Int) -> String {
    let name = (setup ?? "").split(separator: "\n").dropFirst(count).joined(separator: " ")
      .shortened(toBytes: 200)
    return isPseudonymised && !name.isEmpty ? sha256(Array(name.utf8)).hex : name
  }

  /// Returns the descriptors and embeddings of a series. In the pseudonymised form, only files that
  /// leave unpainted have any.
  package func pictures(of series: Series) async throws -> [DescriptorSet.Entry] {
    let painted = series.permits.filter { !$0.value.boxes.isEmpty }.keys
    return try await pictures(numbered: series.number, except: Set(painted))
  }

  /// Does the same for an own series, which has none if it is gone or withheld.
  package func pictures(ofSeries id: [UInt8]) async throws -> [DescriptorSet.Entry] {
    try caller.requireFiles(for: "embeddings")
    let condition = try await view.index.narrowed(
      Condition(SeriesFilter(), site: caller.site), to: [Subject(id)].compactMap { $0 })
    guard let row = try await view.index.series(meeting: condition, limit: 1).first else {
      return []
    }
    guard isPseudonymised else { return try await pictures(numbered: row.number, except: []) }
    let verdicts = try await view.researchVerdicts(ofSeries: row.number)
    if verdicts.isEmpty { return [] }
    let altered = verdicts.filter { (try? $0.verdict.get())?.boxes.isEmpty != true }
    return try await pictures(numbered: row.number, except: Set(altered.map(\.entry.fileID)))
  }

  private func pictures(numbered series: UInt32, except files: Set<[UInt8]>) async throws
    -> [DescriptorSet.Entry]
  {
    var all: [DescriptorSet.Entry] = []
    for object in try await view.index.objects(ofSeries: series) {
      var own: [DescriptorSet.Entry] = try await view.index.whole.pictures(of: object)
      if !files.isEmpty {
        let known = try await view.index.whole.objects([object])[0]
        own.removeAll { picture in
          guard let file = known?.namedFile(UInt32(picture.file)) else { return true }
          return files.contains(file.entry.fileID)
        }
      }
      all += own
    }
    return all
  }

  /// Returns for the diagnoses of each case whether all may be given out in this form.
  package func admits(diagnoses: [[String]]) async throws -> [Bool] {
    guard isPseudonymised else { return diagnoses.map { _ in true } }
    return try await view.access.core.approvals.admits(diagnoses, view.access.context)
  }

  // MARK: Later

  /// Returns the present patients of the series with these files, which may have been removed.
  package func patients(of files: [FileID]) async throws -> [PatientID?] {
    try await presence(of: files.map { ($0, []) }, for: .browsing).map(\.patient)
  }

  /// Returns the present state of series whose files may have been removed. In the pseudonymised
  /// form it asks the gate about each file, which needs a call for each series.
  package func presence(of series: [(central: FileID, files: [FileID])]) async throws -> [Presence]
  {
    try await presence(of: series, for: isPseudonymised ? .research : .browsing)
  }

  private func presence(of series: [(central: FileID, files: [FileID])], for purpose: Purpose)
    async throws -> [Presence]
  {
    let access = view.access.restated(AccessTerms(purpose: purpose, readsFrozen: true))
    var states = try await view.index.whole.files(series.map(\.central)).map { file -> Presence? in
      guard purpose != .research, let entry = file?.entry, entry.site == access.site,
        entry.problem.isEmpty
      else { return nil }
      let isGiven = view.access.admits(entry) && entry.doubts.isEmpty
      return Presence(patient: PatientID(entry.patientID), permits: isGiven ? [] : nil)
    }
    let unknown = series.indices.filter { states[$0] == nil }
    let asked = unknown.loading {
      try await Self.presence(of: series[$0].files, central: series[$0].central, access)
    }
    for try await (at, state) in asked { states[at] = state }
    try access.requireOnline()
    return states.map { $0 ?? Presence() }
  }

  private static func presence(of ids: [FileID], central: FileID, _ access: CaseAccess) async throws
    -> Presence
  {
    let fetched: FetchedFile
    do {
      fetched = try await access.batch([central], withContents: false).files[0]
    } catch let error as RPCError where error.reason == .notStored { return Presence() }
    let view = try fetched.view.get()
    guard view.record.site == access.site else { return Presence() }
    if let flaw = view.flaw { throw flaw }
    let verdicts = try await access.decide(ids.map { ObjectFile(fileID: $0.bytes) }, in: view)
    let permits = verdicts.compactMap { try? $0.get() }
    let isGiven = permits.count == ids.count && view.doubts.isEmpty
    return Presence(patient: view.lineage.patient, permits: isGiven ? permits : nil)
  }
}
