import Cases
import Catalogue
import Messages
import Similarity
import SiteMessages
import SiteRules

/// The people whom a search must not list, or not again (docs/design/search.md#other-patients).
///
/// A case is theirs if it has one of their patients or studies. A bare Patient ID counts only if a
/// label states it, or if one side has no patient's row that could tell strangers apart.
///
/// It also recognises people by their withheld cases, and so reveals nothing but yes or no.
package struct KnownPatients {
  private enum Mark: Hashable {
    case patient(site: String, id: [UInt8])
    case study(uid: String)
    /// A Patient ID that the archive has given to one of its patients.
    case placedID(site: String, id: String)
    case bareID(site: String, id: String)
  }

  /// The marks that show a case to be of these people.
  private var own: Set<Mark> = []
  /// The patients whom an open doubt links with them, and those declared to be others.
  private var doubted: Set<Mark> = []
  private var strangers: Set<Mark> = []

  /// The most series that are read to find the patients with a sent file's ids.
  private static let maximumSeries = 200

  package init() {}

  /// Adds the person of a stored file.
  package mutating func insert(_ file: FileEntry) {
    for mark in Self.marks(of: file) {
      switch mark {
      case .placedID(let site, let id): own.insert(.bareID(site: site, id: id))
      case .bareID(let site, let id): own.formUnion([mark, .placedID(site: site, id: id)])
      default: own.insert(mark)
      }
    }
    doubted.formUnion(Self.doubts(of: file))
    strangers.formUnion((file.patient?.strangers ?? []).map { .patient(site: file.site, id: $0) })
  }

  /// Adds the people of matched pictures.
  package mutating func insert(_ matches: [Match], in index: VisibleIndex) async throws {
    for (match, object) in zip(matches, try await index.whole.objects(matches.map(\.object))) {
      if let file = object?.namedFile(UInt32(match.file)) { insert(file.entry) }
    }
  }

  /// Returns whether a file is of one of the people.
  package func contains(_ file: FileEntry) -> Bool {
    let patient = Mark.patient(site: file.site, id: file.patientID)
    if strangers.contains(patient), !own.contains(patient) { return false }
    return !own.isDisjoint(with: Self.marks(of: file))
  }

  /// Returns whether staff have yet to decide if a file is of one of the people.
  package func doubts(_ file: FileEntry) -> Bool {
    doubted.contains(.patient(site: file.site, id: file.patientID))
      || !own.isDisjoint(with: Self.doubts(of: file))
  }

  /// Adds the patients whom a sent file names. If no alias fits exactly, these are all whom an
  /// upload of the file would propose.
  ///
  /// - Parameters:
  ///   - aliases: how a file that is not stored names its patient.
  ///   - study: the Study Instance UID of that file, or empty.
  ///   - site: the site whose Patient IDs the file has.
  ///   - index: finds the patients who have no picture among `ranked`.
  ///   - ranked: the files of the results.
  package mutating func insert(
    namedBy aliases: [PatientAlias], study: String, at site: String, in index: VisibleIndex?,
    ranked: [FileEntry]
  ) async throws {
    if !study.isEmpty { own.insert(.study(uid: study)) }
    let stated = aliases.filter { !$0.isUnconfirmed }.map(PatientTraits.init)
    let others = aliases.filter(\.isUnconfirmed).map(PatientTraits.init)
    let ids = (stated + others).map(\.id).filter { !$0.isEmpty && $0.utf8.count <= 64 }
    var pool = ranked
    if let index, !ids.isEmpty {
      let filter = SeriesFilter(patients: Array(ids.prefix(16)))
      pool += try await index.whole.series(
        meeting: Condition(filter, site: site), limit: Self.maximumSeries
      ).compactMap(\.entry.central)
    }
    let known = pool.filter { $0.site == site }.map { (file: $0, aliases: Self.aliases(of: $0)) }
    func files(with aliases: [PatientTraits], _ fits: (PatientTraits, PatientTraits) -> Bool)
      -> [FileEntry]
    {
      known.filter { $0.aliases.contains { one in aliases.contains { fits(one, $0) } } }.map(\.file)
    }
    let exact = files(with: stated) {
      $0.hasID(of: $1) && $0.difference(from: $1, isStrict: true) == nil
    }
    let proposed = files(with: stated) {
      $0.hasID(of: $1) || $0.isConfirmed(by: $1) && !$0.isUnidentified
    }
    for file in exact.isEmpty ? proposed : exact { insert(file) }
    own.formUnion(ids.map { .bareID(site: site, id: $0) })
    for file in files(with: others, { $0.hasID(of: $1) })
    where !strangers.contains(.patient(site: site, id: file.patientID)) {
      insert(file)
    }
  }

  private static func aliases(of file: FileEntry) -> [PatientTraits] {
    let confirmed = file.patient?.confirmed ?? []
    let all = confirmed.isEmpty ? [PatientAlias(statedIn: file.metadata ?? .init())] : confirmed
    return all.map(PatientTraits.init)
  }

  private static func doubts(of file: FileEntry) -> [Mark] {
    (file.patient?.doubts ?? []).filter { !$0.otherPatient.isEmpty }.map {
      .patient(site: file.site, id: $0.otherPatient)
    }
  }

  private static func marks(of file: FileEntry) -> [Mark] {
    let metadata = file.metadata ?? FileMetadata()
    let label = PatientTraits.id(from: metadata.labels[Label.patient] ?? "")
    // The id of a pseudonymised file's patient says all that its pseudonym does.
    let isPlaced = file.patient != nil || metadata.pseudonymised
    var marks: [Mark] = file.findingPatientIDs.map(PatientTraits.id(from:)).filter { !$0.isEmpty }
      .map {
        isPlaced && $0 != label
          ? .placedID(site: file.site, id: $0) : .bareID(site: file.site, id: $0)
      }
    if !file.patientID.isEmpty { marks.append(.patient(site: file.site, id: file.patientID)) }
    if let uid = metadata.dicom?.studyUid, !uid.isEmpty { marks.append(.study(uid: uid)) }
    return marks
  }
}
