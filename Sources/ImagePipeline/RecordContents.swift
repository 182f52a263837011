import Base
import Dicom
import Enrollment
import ImageCipher
import Messages

/// The sealed descriptions of a record, in plain text (docs/formats/identity.md).
struct RecordContents: Sendable {
  /// For everyone with a grant. Describes the file in the shadows.
  var shared: ImageTags
  /// Nil at other sites, and if the image has nothing to hide from them.
  var identity: ImageIdentity?
  /// Empty if the shadows hold the original file, and in lists.
  var remainder: [UInt8] = []

  var tags: ImageTags { identity?.tags ?? shared }
  /// Whether `tags` describe another file than the shadows hold.
  var needsRemainder: Bool { tags.fileDigest != shared.fileDigest }

  /// Other sites get the outcome without its text, and with a date that is shifted like the file's.
  mutating func set(_ outcome: CaseOutcome, naming: ImageNaming) {
    guard let dicom = identity?.tags?.dicom, let issuer = identity?.patientIssuer else { return }
    identity?.tags?.outcome = outcome
    var coded = outcome
    coded.text = ""
    if shared.pseudonymised {
      var patient = DicomSummary()
      (patient.patientID, patient.studyUID) = (dicom.patientID, dicom.studyUid)
      patient.issuer = String(decoding: issuer, as: UTF8.self)
      coded.date = naming.pseudonymiser().shifted(date: outcome.date, of: patient)
    }
    shared.outcome = coded.code.isEmpty ? nil : coded
  }

  /// Describes the shadows of an earlier upload of the same original. They hold another file if the
  /// setting or the rules of pseudonymisation have changed since.
  mutating func adoptFile(of stored: RecordContents) {
    guard shared.fileDigest != stored.shared.fileDigest else { return }
    (shared, remainder) = (stored.shared, stored.remainder)
    if !shared.pseudonymised { shared.staysAtSite = "it was first stored without pseudonymisation" }
    identity?.tags?.staysAtSite = shared.staysAtSite
    identity?.tags?.burntInText = shared.burntInText
  }

  func seal(
    into record: inout ImageRecord, _ id: ImageID, dataKey: SecretBytes, keys: KeyRing,
    entropy: any Entropy
  ) throws(PipelineError) {
    record.sealedTags = SealedTags.seal(shared.encoded(), dataKey: dataKey, entropy: entropy)
    guard let identity else { return }
    guard needsRemainder != remainder.isEmpty else {
      throw .malformedRecord("it lacks its remainder")
    }
    let name = KeyName.image(CollectionName(owner: record.owner))
    guard let (version, key) = keys.current(name) else { throw .keyMissing(name, version: 0) }
    func sealed(_ text: [UInt8], _ part: SealedIdentity) -> [UInt8] {
      text.isEmpty ? [] : part.seal(text, of: id, under: key, keyVersion: version, entropy: entropy)
    }
    record.sealedIdentity = sealed(identity.encoded(), .description)
    record.sealedRemainder = sealed(remainder, .remainder)
  }
}
