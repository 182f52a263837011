import Base
import Cases
import Messages
import SiteMessages

/// The table of a site's export that says which studies are of one person, and which people staff
/// have declared to be different (docs/formats/export.md#patients).
///
/// It omits patients without a row or with a proposed split. Their grouping is only a hash, which
/// an import must not take for a decision.
package struct PatientTable: Sendable {
  /// What the file of a row has to do with the row's patient.
  package enum Relation: String, Sendable, CaseIterable {
    /// Its study states the patient's present alias.
    case study
    /// Its study states another alias of the patient.
    case mergedStudy = "merged_study"
    /// Its study is of the patient, but states somebody else.
    case movedStudy = "moved_study"
    /// Its study states somebody else, and the patient has no alias.
    case splitStudy = "split_study"
    /// It is of another person.
    case differentPerson = "different_person"
  }

  /// One line of the table. Both files are named by their SHA-256.
  package struct Row: Sendable, Equatable {
    /// The file that stands for the patient.
    package let patient: [UInt8]
    package let relation: Relation
    package let file: [UInt8]

    package init(patient: [UInt8], relation: Relation, file: [UInt8]) {
      self.patient = patient
      self.relation = relation
      self.file = file
    }
  }

  package static let fileName = "patients.csv"
  package static let columns = ["patient_sha256", "relation", "sha256"]

  /// The studies that the table gives to a patient.
  package private(set) var studies: Set<StudyID> = []
  private var studyRows: [Row] = []
  /// The file that stands for each patient, and the patient's strangers, by the patient's id.
  private var patients: [[UInt8]: (file: [UInt8], strangers: [[UInt8]])] = [:]

  package init(_ files: [FileEntry] = []) { add(files) }

  /// Adds patients. `files` must have all exported files of each.
  package mutating func add(_ files: [FileEntry]) {
    let known = files.filter { $0.patient != nil && $0.metadata != nil }
    for (id, own) in Dictionary(grouping: known, by: \.patientID) {
      guard let record = own[0].patient, !record.hasSeveralPeople else { continue }
      let found = Dictionary(grouping: own, by: \.studyID).mapValues { files in
        let all = files.compactMap(\.metadata)
        return (file: Self.lowest(all.map(\.fileDigest)), relation: Self.relation(all, record))
      }
      // Without a study that states the patient, an import cannot make that patient.
      guard found.values.contains(where: { $0.relation != .movedStudy }) else { continue }
      let patient = Self.lowest(found.values.map(\.file))
      patients[id] = (patient, record.strangers)
      studies.formUnion(found.keys.compactMap { StudyID($0) })
      studyRows += found.values.map { Row(patient: patient, relation: $0.relation, file: $0.file) }
    }
  }

  /// The cells of all lines, sorted, without the titles.
  package var cells: [[String]] {
    let differences = patients.values.flatMap { patient in
      patient.strangers.compactMap { patients[$0]?.file }.map {
        Row(patient: patient.file, relation: .differentPerson, file: $0)
      }
    }
    return (studyRows + differences).map { [$0.patient.hex, $0.relation.rawValue, $0.file.hex] }
      .sorted { $0.lexicographicallyPrecedes($1) }
  }

  /// An alias that no visible file states.
  package struct UnstatedAlias: Sendable {
    package let alias: PatientAlias
    package let patientID: [UInt8]
    /// A file that states the patient; nil if there is none, or if a split is proposed.
    package let file: FileEntry?
  }

  package static func unstatedAliases(of files: [FileEntry]) -> [UnstatedAlias] {
    let known = files.filter { $0.removedAtMilliseconds == 0 && $0.patient?.aliases.count ?? 0 > 1 }
    var found: [UnstatedAlias] = []
    for (id, own) in Dictionary(grouping: known, by: \.patientID) {
      guard let record = own[0].patient else { continue }
      let aliases = record.aliases.filter { !$0.isUnconfirmed }
      let traits = aliases.map { PatientTraits($0) }
      var unstated = Set(aliases.indices)
      var witness: (file: FileEntry, digest: [UInt8])?
      for file in own {
        guard let metadata = file.metadata else { continue }
        let stated = PatientTraits(PatientAlias(statedIn: metadata))
        let fitting = traits.indices.filter { stated.fits(traits[$0]) }
        if fitting.isEmpty { continue }
        unstated.subtract(fitting)
        if let witness, witness.digest.lexicographicallyPrecedes(metadata.fileDigest) { continue }
        witness = (file, metadata.fileDigest)
      }
      // If a split is proposed, the alias may belong to any of its people.
      let bearer: FileEntry? = record.hasSeveralPeople ? nil : witness?.file
      for at in unstated.sorted() {
        found.append(UnstatedAlias(alias: aliases[at], patientID: id, file: bearer))
      }
    }
    return found
  }

  private static func relation(_ files: [FileMetadata], _ record: PatientRecord) -> Relation {
    if record.isNameless { return .splitStudy }
    let stated = Set(files.map { PatientTraits(PatientAlias(statedIn: $0)) })
    // A file without a Patient ID contradicts nothing, so it counts only if all are so.
    let named = stated.filter { !$0.id.isEmpty }
    let aliases = record.aliases.filter { !$0.isUnconfirmed }.map { PatientTraits($0) }
    let place = aliases.firstIndex { alias in
      (named.isEmpty ? stated : named).contains { $0.fits(alias) }
    }
    return aliases.isEmpty || place == 0 ? .study : place == nil ? .movedStudy : .mergedStudy
  }

  private static func lowest(_ digests: [[UInt8]]) -> [UInt8] {
    digests.min { $0.lexicographicallyPrecedes($1) } ?? []
  }
}
