import Base
import Enrollment
import ImageCipher
import Keys
import Messages

/// The sealed descriptions of a record, in plain text (docs/formats/identity.md).
struct RecordContents: Sendable {
  /// For everyone with a grant. Describes the file in the shadows.
  var shared: ImageTags
  /// Nil at other sites, and if the image has nothing to hide from them.
  var identity: ImageIdentity?
  /// Empty if the shadows hold the original file, and in lists.
  var remainder: [UInt8] = []
  /// The file in the shadows up to its pixels, if the description of a pack has it.
  var head: [UInt8] = []

  var tags: ImageTags { identity?.tags ?? shared }
  /// Whether `tags` describe another file than the shadows hold.
  var needsRemainder: Bool { tags.fileDigest != shared.fileDigest }

  /// Gives the own site all labels, and other sites only a coded diagnosis.
  ///
  /// - Parameter ofFiles: nil keeps the exceptions of a pack.
  mutating func set(labels: [Label], ofFiles: [FileLabels]? = nil, of id: ImageID)
    throws(PipelineError)
  {
    try labels.check()
    for group in ofFiles ?? [] { try group.labels.check() }
    if identity == nil, labels.isEmpty { return }
    var own = tags
    (own.labels, own.fileLabels) = (labels, ofFiles ?? own.fileLabels)
    identity = identity ?? ImageIdentity()
    identity?.tags = own
    (shared.labels, shared.fileLabels) = (own.sharedLabels, own.sharedFileLabels)
    // File names often repeat the patient's id.
    if own.dicom == nil, labels[Label.patient] != nil {
      (shared.fileName, shared.pseudonymised) = ("\(id).\(own.format)", true)
    }
    guard identity?.encoded().count ?? 0 <= SealedIdentity.maximumTextBytes else {
      throw .unusableLabels("the labels and attributes of a file may have 64 KiB")
    }
  }

  /// Describes the shadows of an earlier upload of the same original. They hold another file if the
  /// setting or the rules of pseudonymisation have changed since.
  mutating func adoptFile(of stored: RecordContents) {
    // An attached remainder has a key of its own.
    (shared.attachedBytes, remainder) = (stored.shared.attachedBytes, stored.remainder)
    guard shared.fileDigest != stored.shared.fileDigest else { return }
    shared = stored.shared
    shared.labels = tags.sharedLabels
    if !shared.pseudonymised { shared.staysAtSite = "it was first stored without pseudonymisation" }
    identity?.tags?.staysAtSite = shared.staysAtSite
    identity?.tags?.burntInText = shared.burntInText
    identity?.tags?.mayShowFace = shared.mayShowFace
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
