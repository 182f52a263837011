import Base
import Cases
import Dicom
import ImageCipher
import Keys
import Messages
import RPC
import SiteMessages
import SiteRules

/// Derives the ids of a site's data, and the tokens: keyed hashes by which masters find values
/// without learning them (docs/formats/ids.md).
///
/// Only the site's owners have its id secret, so others cannot see whether it has a given file or
/// patient. The secret is never rotated, so ids stay valid.
public struct SiteNaming: Sendable {
  /// The kinds of values, such as an accession number, for which a site derives tokens: keyed
  /// hashes by which masters find a value without learning it.
  public enum Attribute: UInt8, Sendable {
    case consent = 1
    case series = 2
    case instance = 3
    case accession = 4
    case caller = 5
    /// The versions of an instance, which differ in their DICOM attributes.
    case version = 6
    case pixels = 7
    /// A Patient ID together with other values of a patient.
    case alias = 8
    /// A device or a diagnosis, about which people decide.
    case review = 10
    /// The content of a report that waits for its study.
    case waiting = 11
  }

  private let key: SecretBytes
  private let pseudonymKey: SecretBytes
  private let labelRoot: SecretBytes

  /// Derives the keys for a site's ids, keyed hashes and pseudonyms from the site's id secret, a
  /// key in the ring that is never rotated. Throws ``PipelineError/keyMissing(_:version:)`` if the
  /// ring lacks that secret.
  public init(site: String, keys: KeyRing) throws(PipelineError) {
    guard let root = keys.current(.identity(of: site))?.key else {
      throw .keyMissing(.identity(of: site), version: 0)
    }
    key = root.derived(for: "SFMedIR/id/1")
    pseudonymKey = root.derived(for: "SFMedIR/pseudonym/1")
    labelRoot = root
  }

  /// Derives the ids and tokens that a former cluster of the site has given. Its pseudonyms and its
  /// keys of labels do not follow from `idKey`, so those of the result mean nothing.
  public init(former idKey: [UInt8]) {
    key = SecretBytes(idKey)
    pseudonymKey = key
    labelRoot = key
  }

  /// The key of ids and tokens, with which another cluster recognizes what this site keeps out. It
  /// opens nothing, and no other key follows from it.
  public var idKey: [UInt8] { key.withBytes { Array($0) } }

  /// Derives the id of a file from its content.
  ///
  /// - Parameter fileDigest: SHA-256 of the original file, not of the pseudonymised one.
  public func fileID(fileDigest: [UInt8]) -> FileID { id([fileDigest.hex]) }

  public func studyID(uid: String) -> StudyID { id(["uid", uid]) }

  /// Derives the ids of a file's patient, study and series from its metadata.
  ///
  /// - Parameters:
  ///   - metadata: the file's metadata, with the labels `patient` and `study` if it has them.
  ///   - stored: the id of the file's series if the file is stored already; the result keeps it. If
  ///     nil, the series' id is derived too.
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

  /// Derives the archive's id of a patient from the DICOM Patient ID and the birth date. Without a
  /// Patient ID, it is derived from `study`, so that such a study has a patient of its own.
  public func patientID(_ patient: Patient, in study: StudyID) -> PatientID {
    id(patient.id.isEmpty ? ["\(study)"] : patient.name)
  }

  /// Returns the token of a value: a keyed hash of 16 bytes, by which masters find the value
  /// without learning it. An empty value has an empty token.
  public func token(_ attribute: Attribute, _ value: String) -> [UInt8] {
    value.isEmpty ? [] : token(attribute, [value])
  }

  func token(_ attribute: Attribute, _ values: [String]) -> [UInt8] {
    Array(hash(attribute.rawValue, values).prefix(ObjectLimits.tokenBytes))
  }

  /// The site's key for hashing the pixels of uploaded files. It decrypts nothing, so the sandboxed
  /// processes that decode files may get it.
  public var pixelDigestKey: [UInt8] { token(.pixels, "key") }

  /// The site's key for the digests that tombstones keep of versions.
  public var versionKey: [UInt8] { token(.version, "key") }

  /// The seed of the key pair for which the site's gateways seal the keys of their spools.
  public var spoolSeed: SecretBytes { labelRoot.derived(for: "SFMedIR/spool/1") }

  /// Returns the id of the row that records the consent or objection of the patients with the DICOM
  /// Patient ID `id`.
  public func consentToken(_ id: String) -> ConsentToken {
    ConsentToken(prefixOf: token(.consent, [Patient.id(from: id)]))
  }

  /// Returns the tokens of one way in which files name a patient.
  public func tokens(of alias: PatientAlias) -> AliasTokens {
    let traits = PatientTraits(alias)
    if traits.id.isEmpty { return AliasTokens() }
    return AliasTokens(
      id: token(.consent, [traits.id]), idAndBirth: token(.alias, [traits.id, traits.birthDate]),
      person: token(.alias, [traits.id, traits.birthDate, traits.nameKey]),
      exact: token(.alias, [traits.id, traits.birthDate, traits.nameKey, traits.issuerKey]))
  }

  /// Returns the id of the consent row for a Patient ID that a person has typed. Throws
  /// `PlaceholderId` if the id is a placeholder such as ANONYMOUS or 0000, which many patients may
  /// have.
  public func consentToken(typed id: String) throws(RPCError) -> ConsentToken {
    guard !Patient.id(from: id).isEmpty else {
      throw RPCError(.placeholderId, "this id is a placeholder, which many patients may have")
    }
    return consentToken(id)
  }

  /// Returns the id of the row that records the patient's consent or objection, for a study that
  /// has no Patient ID.
  public func consentToken(unnamed study: StudyID) -> ConsentToken {
    ConsentToken(prefixOf: token(.consent, ["", "\(study)"]))
  }

  /// Derives the key that seals what other sites learn about a series or a study.
  func labelKey(of subject: [UInt8]) -> SecretBytes {
    labelRoot.derived(for: "SFMedIR/labels/1 \(subject.hex)")
  }

  /// Derives the key of a long report. Equal texts have one key, and so are stored once.
  func key(ofReport text: String) -> [UInt8] {
    labelRoot.derived(for: "SFMedIR/report/1").withBytes {
      hmacSHA256(key: $0, parts: [Array(text.utf8)])
    }
  }

  func pseudonymiser(allowing risks: Set<BurnedInRisk>, namesake: [UInt8]) -> Pseudonymiser {
    pseudonymKey.withBytes { Pseudonymiser(secret: $0, allowing: risks, namesake: namesake) }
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
}

/// The tokens of a patient's alias, from the widest to the narrowest. All are empty if its Patient
/// ID is a placeholder.
public struct AliasTokens: Sendable {
  /// The token of the Patient ID alone. It is also the id of the consent row.
  public var id: [UInt8] = []
  public var idAndBirth: [UInt8] = []
  /// The token of Patient ID, birth date and name.
  public var person: [UInt8] = []
  /// The token of Patient ID, birth date, name and issuer.
  public var exact: [UInt8] = []

  public var all: [[UInt8]] { [id, idAndBirth, person, exact].filter { !$0.isEmpty } }
}

/// The ids of the patient, the study and the series to which files belong.
public struct Lineage: Hashable, Sendable {
  public let patient: PatientID
  public let study: StudyID
  public let series: SeriesID

  public init(patient: PatientID, study: StudyID, series: SeriesID) {
    self.patient = patient
    self.study = study
    self.series = series
  }

  /// The patient, the study and the series, in this order.
  public var subjects: [Subject] { [.patient(patient), .study(study), .series(series)] }
}
