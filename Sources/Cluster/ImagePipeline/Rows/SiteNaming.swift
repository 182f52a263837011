import Base
import Dicom
import ImageCipher
import Keys
import Messages
import RPC

/// Derives the ids and tokens of a site (docs/formats/ids.md).
///
/// Only the site's owners have its id secret, so others cannot see whether it has a given file or
/// patient. The secret is never rotated, so ids stay valid.
public struct SiteNaming: Sendable {
  /// The values by which masters find objects, besides ids.
  public enum Attribute: UInt8, Sendable {
    case consent = 1
    case series = 2
    case instance = 3
    case accession = 4
    case caller = 5
    /// What a correction of an instance may change.
    case description = 6
    case pixels = 7
  }

  private let key: SecretBytes
  private let pseudonymKey: SecretBytes
  private let labelRoot: SecretBytes

  /// Throws ``PipelineError/keyMissing(_:version:)`` if the ring lacks the site's id secret.
  public init(site: String, keys: KeyRing) throws(PipelineError) {
    guard let root = keys.current(.identity(of: site))?.key else {
      throw .keyMissing(.identity(of: site), version: 0)
    }
    key = root.derived(for: "SFMedIR/id/1")
    pseudonymKey = root.derived(for: "SFMedIR/pseudonym/1")
    labelRoot = root
  }

  /// - Parameter fileDigest: SHA-256 of the original file, not of the pseudonymised one.
  public func fileID(fileDigest: [UInt8]) -> FileID { id([fileDigest.hex]) }

  public func studyID(uid: String) -> StudyID { id(["uid", uid]) }

  /// The place of a file among the four levels.
  ///
  /// - Parameters:
  ///   - metadata: with the labels `patient` and `study`, if the file has them.
  ///   - stored: the series, if the file is stored already.
  public func lineage(of metadata: FileMetadata, in stored: SeriesID? = nil) -> Lineage {
    let dicom = metadata.dicom ?? DicomAttributes()
    let scope = dicom.studyUid.isEmpty ? ["", dicom.patientID] : [dicom.studyUid]
    let series: SeriesID =
      stored ?? id(dicom.seriesUid.isEmpty ? [metadata.fileDigest.hex] : scope + [dicom.seriesUid])
    let patient = metadata.patient
    let study: StudyID =
      if !dicom.studyUid.isEmpty {
        studyID(uid: dicom.studyUid)
      } else if let label = metadata.labels[Label.study], !label.isEmpty {
        id(["label", patient.id, label])
      } else {
        id(["\(series)"])
      }
    return Lineage(patient: patientID(patient, in: study), study: study, series: series)
  }

  /// A study without a Patient ID has a patient of its own.
  public func patientID(_ patient: Patient, in study: StudyID) -> PatientID {
    id(patient.id.isEmpty ? ["\(study)"] : patient.name)
  }

  /// The 16 bytes that stand for a value. Empty for an empty value.
  public func token(_ attribute: Attribute, _ value: String) -> [UInt8] {
    value.isEmpty ? [] : token(attribute, [value])
  }

  func token(_ attribute: Attribute, _ values: [String]) -> [UInt8] {
    Array(hash(attribute.rawValue, values).prefix(ObjectLimits.tokenBytes))
  }

  /// The key under which readers compute the digests of pixels. It opens nothing.
  public var pixelDigestKey: [UInt8] { token(.pixels, "key") }

  /// The id of the consent row of all who have this Patient ID.
  public func consentToken(_ id: String) -> [UInt8] { token(.consent, [Patient.id(from: id)]) }

  /// The same for an id that a person has typed. Throws `PlaceholderId`.
  public func consentToken(typed id: String) throws(RPCError) -> [UInt8] {
    guard !Patient.id(from: id).isEmpty else {
      throw RPCError(.placeholderId, "this id is a placeholder, which many patients may have")
    }
    return consentToken(id)
  }

  /// The id of the consent row of a study that names no patient.
  public func consentToken(unnamed study: StudyID) -> [UInt8] { token(.consent, ["", "\(study)"]) }

  /// Seals what other sites learn about a series or a study.
  func labelKey(of subject: [UInt8]) -> SecretBytes {
    labelRoot.derived(for: "SFMedIR/labels/1 \(subject.hex)")
  }

  func pseudonymiser(allowing risks: Set<BurnedInRisk> = []) -> Pseudonymiser {
    pseudonymKey.withBytes { Pseudonymiser(secret: $0, allowing: risks) }
  }

  private func id<Kind>(_ values: [String]) -> Identifier<Kind> {
    Identifier(marking: hash(Kind.digit, values))
  }

  private func hash(_ domain: UInt8, _ values: [String]) -> [UInt8] {
    var message = [domain]
    for value in values {
      message.append(bigEndian: UInt32(value.utf8.count))
      message += value.utf8
    }
    return key.withBytes { hmacSHA256(key: $0, parts: [message]) }
  }

  /// Whether the file's attributes name another patient than its study has now.
  public func namesFormerPatient(_ file: FileEntry) -> Bool {
    let named = FileMetadata(dicom: file.metadata?.dicom).patient
    guard !named.id.isEmpty, let study = StudyID(file.studyID) else { return false }
    return patientID(named, in: study).bytes != file.patientID
  }
}

/// The patient, the study and the series of some files.
public struct Lineage: Hashable, Sendable {
  public let patient: PatientID
  public let study: StudyID
  public let series: SeriesID

  public init(patient: PatientID, study: StudyID, series: SeriesID) {
    self.patient = patient
    self.study = study
    self.series = series
  }

  /// From the widest to the narrowest.
  public var subjects: [Subject] { [.patient(patient), .study(study), .series(series)] }
}
