import Base
import Enrollment
import ImageCipher
import Keys
import Messages
import Similarity

/// Seals a record anew under the current keys. The data key stays, and so do the shadows.
public struct RecordResealer: Sendable {
  private let keys: KeyRing
  private let entropy: any Entropy

  public init(keys: KeyRing, entropy: any Entropy = Runtime.entropy) {
    (self.keys, self.entropy) = (keys, entropy)
  }

  /// Whether a record opens, and has the data key and the file of an earlier one.
  public func isIntact(_ record: ImageRecord, comparedWith earlier: ImageRecord)
    throws(PipelineError) -> Bool
  {
    let opener = ImageOpener(keys: keys)
    let good = try opener.open(earlier)
    guard let opened = try? opener.open(resealed(record, into: record.collection)) else {
      return false
    }
    return opened.dataKey == good.dataKey && opened.tags.fileDigest == good.tags.fileDigest
      && opened.contents.shared.fileDigest == good.contents.shared.fileDigest
      && opened.contents.remainder == good.contents.remainder
      && record.pictures.count == earlier.pictures.count
  }

  /// - Parameters:
  ///   - collection: the record's own, or another one of its owner. A file that could not be
  ///     pseudonymised goes to the default collection instead.
  ///   - stored: a record of the same file. The result gets its data key, and so opens its shadows.
  ///   - labels: replace all labels.
  public func resealed(
    _ record: ImageRecord, into collection: String, keyOf stored: ImageRecord? = nil,
    labels: [Label]? = nil, fileLabels: [FileLabels]? = nil
  ) throws(PipelineError) -> ImageRecord {
    guard record.packedFile == nil, stored?.packedFile == nil else {
      throw .malformedRecord("only a whole pack can be sealed anew")
    }
    let opener = ImageOpener(keys: keys)
    let opened = try opener.open(record)
    var (new, dataKey) = (record, opened.dataKey)
    var contents = opened.contents
    if let stored {
      let earlier = try opener.open(stored)
      dataKey = earlier.dataKey
      contents.adoptFile(of: earlier.contents)
    }
    guard let id = ImageID(record.imageID) else { throw .malformedRecord("it has no id") }
    var subject: SubjectTokens?
    if let labels {
      let before = contents.tags.labels
      try contents.set(labels: labels, ofFiles: fileLabels, of: id)
      if [Label.patient, Label.study].contains(where: { before[$0] != labels[$0] }) {
        let naming = try ImageNaming(owner: record.owner, keys: keys)
        subject = SubjectTokens(of: contents.tags, imageID: id, naming: naming)
      }
    }
    if let subject {
      // A withheld image must keep a token by which it can be released.
      if !record.withheld || !subject.withholding.isEmpty { new.patientToken = subject.withholding }
      if !record.withheld || !subject.alias.isEmpty { new.aliasToken = subject.alias }
    }
    new.collection = contents.shared.staysAtSite.isEmpty ? collection : CollectionName.defaultName
    let name = KeyName.image(new.collectionName)
    guard let (version, key) = keys.current(name) else { throw .keyMissing(name, version: 0) }
    new.wrappedDataKey = DataKeyWrap.wrap(
      dataKey, under: key, keyVersion: version, imageID: id, entropy: entropy)
    (new.imageKeyVersion, new.imageKeyFingerprint) = (version, KeyRing.fingerprint(of: key))
    try contents.seal(into: &new, id, dataKey: dataKey, keys: keys, entropy: entropy)
    let descriptors = DescriptorOpener(keys)
    for (number, picture) in record.pictures.enumerated() {
      var plain = try PlainPicture(picture, in: id, of: record.collectionName, opener: descriptors)
      plain.code = try CodeMasker(codeSpace: plain.code.codeSpace, keys: keys).renewed(plain.code)
      if let subject, !plain.descriptor.isEmpty {
        plain.descriptor[Descriptor.byteCount...] = (subject.patient + subject.study)[...]
      }
      new.pictures[number] = plain.sealed(
        in: id, owner: record.owner, under: (version, key), entropy: entropy)
    }
    new.pictures.alignEncoders()
    return new
  }
}
