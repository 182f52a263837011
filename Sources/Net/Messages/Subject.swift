import Base

/// The id of a patient, a study, a series or a file. The first digit of an id says which.
public enum Subject: Hashable, Sendable {
  case patient(PatientID)
  case study(StudyID)
  case series(SeriesID)
  case file(FileID)

  /// Creates a subject from the bytes of an id. Returns nil unless they are an id of a patient, a
  /// study, a series or a file.
  public init?(_ bytes: [UInt8]) {
    let subject: Subject? =
      switch (bytes.first ?? 0) >> 4 {
      case IdentifierKinds.Patient.digit: PatientID(bytes).map(Subject.patient)
      case IdentifierKinds.Study.digit: StudyID(bytes).map(Subject.study)
      case IdentifierKinds.Series.digit: SeriesID(bytes).map(Subject.series)
      case IdentifierKinds.File.digit: FileID(bytes).map(Subject.file)
      default: nil
      }
    guard let subject else { return nil }
    self = subject
  }

  public var bytes: [UInt8] {
    switch self {
    case .patient(let id): id.bytes
    case .study(let id): id.bytes
    case .series(let id): id.bytes
    case .file(let id): id.bytes
    }
  }

  public var level: SubjectLevel {
    switch self {
    case .patient: .patient
    case .study: .study
    case .series: .series
    case .file: .file
    }
  }
}

extension SubjectLevel {
  /// The four levels, from patient to file.
  public static let all: [SubjectLevel] = [.patient, .study, .series, .file]

  /// The name of the level in texts for people: "patient", "study", "series" or "file".
  public var name: String {
    switch self {
    case .patient: "patient"
    case .study: "study"
    case .series: "series"
    default: "file"
    }
  }

  /// Returns a count with the name of the level, for example "1 study" or "40 files".
  public func text(count: some BinaryInteger) -> String {
    let plural = self == .study ? "studies" : self == .series ? name : name + "s"
    return "\(count) \(count == 1 ? name : plural)"
  }
}

extension SubjectCounts {
  /// The counts as text, for example "1 patient, 2 studies, 5 series, 412 files". Levels above the
  /// file are left out if their count is 0.
  public var text: String {
    zip(SubjectLevel.all, [patients, studies, series, files])
      .filter { $0 == .file || $1 > 0 }.map { $0.text(count: $1) }.joined(separator: ", ")
  }
}
