import Base
import Dicom
import Messages
import SiteMessages

/// What some files state about their study, and how far that counts.
package struct StudySource: Equatable, Sendable {
  /// The kinds of files, in the order in which they count.
  fileprivate enum Kind: Int64 { case scan, otherPicture, document }

  /// The source with the lowest rank counts first. It follows from the kind and the Series Number.
  package let rank: Int64
  package let values: StudyValues

  package init(rank: Int64, values: StudyValues) {
    self.rank = rank
    self.values = values
  }

  package init(_ file: FileEntry) {
    // If a row does not open, only the master says that the file is of this study.
    let dicom = (file.problem.isEmpty ? file.shownDicom : nil) ?? DicomAttributes()
    let kind = file.metadata?.sourceKind ?? .document
    let number = UInt32(dicom.seriesNumber.withoutOuterBlanks) ?? .max
    let institution = file.attributes.first { $0.name == Attribute.institution.name }
    rank = kind.rawValue << 32 | Int64(number)
    values = StudyValues(
      date: dicom.studyDate, time: dicom.studyTime, description: dicom.studyDescription,
      accession: dicom.accession, studyID: dicom.studyID,
      referringPhysician: dicom.referringPhysician, age: dicom.age,
      institutions: file.problem.isEmpty ? institution?.values ?? [] : [])
  }

  fileprivate func precedes(_ other: StudySource) -> Bool {
    rank == other.rank
      ? values.encoded().lexicographicallyPrecedes(other.values.encoded()) : rank < other.rank
  }
}

extension StudyValues {
  /// Chooses each value from the first source that states it. This is the one rule for the values
  /// of a study (docs/reference/filters.md#the-values-of-a-study).
  package init(chosenFrom sources: [StudySource]) {
    let all = sources.sorted { $0.precedes($1) }.map(\.values)
    func first(_ value: KeyPath<StudyValues, String>, of some: [StudyValues]) -> String {
      some.first { !$0[keyPath: value].isEmpty }?[keyPath: value] ?? ""
    }
    let date = first(\.date, of: all)
    // The time and the age of another day would not fit the date.
    let ofDate = all.filter { $0.date == date || $0.date.isEmpty }
    self.init(
      date: date, time: first(\.time, of: ofDate), description: first(\.description, of: all),
      accession: first(\.accession, of: all), studyID: first(\.studyID, of: all),
      referringPhysician: first(\.referringPhysician, of: all), age: first(\.age, of: ofDate),
      institutions: all.first { !$0.institutions.isEmpty }?.institutions ?? [])
  }

  /// Returns the places of the few sources that give a value to their study.
  package static func givers(among sources: [StudySource]) -> [Int] {
    var places: [Int] = []
    var values = StudyValues()
    for place in sources.indices.sorted(by: { sources[$0].precedes(sources[$1]) }) {
      let fuller = StudyValues(chosenFrom: (places + [place]).map { sources[$0] })
      if fuller != values { places.append(place) }
      values = fuller
    }
    return places
  }
}

/// The values of the studies of some files, for callers that have no catalogue.
package struct StudiesOfFiles: Sendable {
  private var sources: [[UInt8]: [StudySource]] = [:]

  package init(_ files: [FileEntry] = []) {
    for file in files { add(file) }
  }

  package mutating func add(_ file: FileEntry) {
    guard file.removedAtMilliseconds == 0 else { return }
    let source = StudySource(file)
    let key = Self.key(of: file)
    if sources[key]?.last != source { sources[key, default: []].append(source) }
  }

  /// Returns the series of a file, with the values that the added files give to its study.
  package func summary(of file: FileEntry) -> CaseSummary {
    var series = SeriesEntry(central: file)
    series.study = values(of: file)
    return CaseSummary(series)
  }

  package func values(of file: FileEntry) -> StudyValues? {
    sources[Self.key(of: file)].map(StudyValues.init(chosenFrom:))
  }

  private static func key(of file: FileEntry) -> [UInt8] {
    // Each pseudonym has its own shift of dates.
    let pseudonym = file.metadata?.pseudonymised == true ? file.metadata?.dicom?.patientID : nil
    return file.studyID + Array("\(file.site) \(pseudonym ?? "")".utf8)
  }
}

extension FileMetadata {
  private static let secondaryCaptures = 7

  /// Whether the files are pictures of an examination, unlike documents, screenshots and masks.
  package var isScan: Bool { sourceKind == .scan }

  fileprivate var sourceKind: StudySource.Kind {
    if width == 0 { return .document }
    let isCapture = DicomUID.storageFamily(of: dicom?.classUid ?? "") == Self.secondaryCaptures
    return isCapture || !noCase.isEmpty ? .otherPicture : .scan
  }
}

extension DicomAttributes {
  /// Takes the values of the study.
  ///
  /// - Parameter onlyMissing: whether the values that the file states stay.
  package mutating func take(_ study: StudyValues, onlyMissing: Bool = false) {
    let values: [(WritableKeyPath<DicomAttributes, String>, String)] = [
      (\.studyDate, study.date), (\.studyTime, study.time), (\.studyDescription, study.description),
      (\.accession, study.accession), (\.studyID, study.studyID),
      (\.referringPhysician, study.referringPhysician), (\.age, study.age),
    ]
    for (field, value) in values where !onlyMissing || self[keyPath: field].isEmpty {
      self[keyPath: field] = value
    }
  }
}

extension FileEntry {
  /// Returns the entry with the values of its study in the place of those that the file states.
  ///
  /// - Parameter study: the values, or nil if all files of the study agree.
  package func inStudy(_ study: StudyValues?) -> FileEntry {
    guard let study, metadata?.dicom != nil, problem.isEmpty else { return self }
    var file = self
    file.metadata?.dicom?.take(study)
    file.attributes.removeAll { $0.name == Attribute.respeltAge.name }
    if let at = file.attributes.firstIndex(where: { $0.name == Attribute.institution.name }) {
      file.attributes[at].values = study.institutions
    }
    return file
  }
}
