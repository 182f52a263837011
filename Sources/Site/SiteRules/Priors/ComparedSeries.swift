import Cases
import Dicom
import Messages
import SiteMessages

/// What ``PriorRule`` needs to know about a series.
package struct ComparedSeries: Sendable {
  /// The series' central file, with the row of its patient.
  package let file: FileEntry
  let dicom: DicomAttributes
  /// The modality, with one name for both kinds of radiographs.
  let modality: String
  /// The date of the study as YYYY-MM-DD, or empty.
  let date: String
  let acquisition: Acquisition
  let regions: BodyRegions
  let words: Set<String>
  let slices: UInt64
  /// Whether the series has pictures that a reader compares, unlike a report or a localizer.
  let isScan: Bool
  /// The time of the study as six digits, or nil.
  private let time: String?

  package init(_ series: SeriesEntry) {
    let summary = CaseSummary(series)
    file = summary.file
    dicom = summary.dicom
    modality = dicom.modality.uppercased() == "CR" ? "DX" : dicom.modality.uppercased()
    date = summary.date
    acquisition = Acquisition(of: file)
    regions = BodyRegions(dicom, acquisition)
    words = Set(DescriptionWords(dicom.seriesDescription).all)
    slices = max(series.slices, series.files)
    let isMap = summary.metadata.noCase == Exclusion.parameterMap.description
    isScan = !modality.isEmpty && summary.metadata.width > 0 && (series.slices > 0 || isMap)
    let digits = dicom.studyTime.prefix { $0 != "." }.filter(\.isNumber)
    time = digits.count < 2 ? nil : String((digits + "0000").prefix(6))
  }

  /// The date and time, for sorting.
  var moment: String { date + (time ?? "") }

  /// Whether the series is of an earlier study. On one day, both studies must state their time.
  func precedes(_ other: Self) -> Bool {
    guard file.studyID != other.file.studyID, !date.isEmpty else { return false }
    return date == other.date ? time != nil && moment < other.moment : date < other.date
  }

  /// Whether both series are of one person, and no open decision says otherwise.
  package func isOfSamePerson(as other: Self) -> Bool {
    guard file.site == other.file.site, !file.patientID.isEmpty,
      file.patientID == other.file.patientID, file.problem.isEmpty, other.file.problem.isEmpty
    else { return false }
    if file.studyID == other.file.studyID { return true }
    guard file.doubts.isEmpty, other.file.doubts.isEmpty else { return false }
    if file.patient != nil, other.file.patient != nil {
      return !isProposedForSplit && !other.isProposedForSplit
    }
    // A patient without a row is a hash of id and birth date, which strangers can share.
    let stated = [file, other.file].map {
      PatientTraits(PatientAlias(statedIn: $0.metadata ?? FileMetadata()))
    }
    return stated[0].fits(stated[1]) && !stated[0].id.isEmpty
      && !stated.contains(where: \.isUnidentified)
  }

  /// Whether both series have one origin. A series that states no frame of reference has that of
  /// its study.
  package func sharesFrame(with other: Self) -> Bool {
    guard let own = acquisition[.frame], let theirs = other.acquisition[.frame] else {
      return file.studyID == other.file.studyID
    }
    return own == theirs
  }

  /// Whether the pictures of both series look alike if they show the same place.
  package func hasSequence(of other: Self) -> Bool {
    modality == other.modality && acquisition[.sequence] == other.acquisition[.sequence]
  }

  private var isProposedForSplit: Bool {
    (file.patient?.doubts ?? []).contains {
      $0.otherPatient.isEmpty && ($0.studyIDs.isEmpty || $0.studyIDs.contains(file.studyID))
    }
  }
}
