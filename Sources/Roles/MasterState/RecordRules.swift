import Base
import Enrollment
import Keys
import Messages
import RPC

/// Limits for the records of image owners, because the log, the index and every list carry a record
/// for years.
///
/// A valid record has less than 510 KB, so that its command fits the log.
package enum RecordRules {
  static let maximumTagsBytes = 64 << 10
  static let maximumWrappedKeyBytes = 256
  static let maximumPictures = 64
  static let descriptorVersion: UInt8 = 1
  static let descriptorBytes = 113
  static let regionsBytes = 2145
  static let embeddingBytes = 801
  static let maximumKeySlices = 32
  package static let patientTokenBytes = 16
  static let maximumIdentityBytes = 64 << 10
  /// Quotas are the limit that operators set.
  static let maximumSealedBytes: UInt64 = 1 << 41
  static let maximumRejected = 10_000
  static let maximumRecoded = 1000
  static let maximumRecodedBytes = 256 << 10

  package static func objectID(_ bytes: [UInt8]) throws(RPCError) -> ObjectID {
    guard let id = ObjectID(bytes) else {
      throw RPCError(.invalidArgument, "an image id has 16 bytes, not \(bytes.count)")
    }
    return id
  }

  package static func check(_ record: ObjectRecord) throws(RPCError) -> ObjectID {
    let id = try objectID(record.objectID)
    try check(record.pictures)
    try checkSharing(record)
    try checkStudy(record)
    guard (1...maximumWrappedKeyBytes).contains(record.wrappedDataKey.count) else {
      throw RPCError(
        .invalidArgument,
        "a wrapped key has 1 to \(maximumWrappedKeyBytes) bytes, not \(record.wrappedDataKey.count)"
      )
    }
    guard [0, KeyRing.fingerprintBytes].contains(record.imageKeyFingerprint.count) else {
      throw RPCError(
        .invalidArgument,
        "a key fingerprint has \(KeyRing.fingerprintBytes) bytes, not"
          + " \(record.imageKeyFingerprint.count)")
    }
    guard record.sealedTags.count <= maximumTagsBytes else {
      throw RPCError(
        .invalidArgument,
        "the sealed tags have \(record.sealedTags.count) bytes, at most \(maximumTagsBytes)")
    }
    guard record.sealedTag.count == AES256GCM.tagBytes else {
      throw RPCError(
        .invalidArgument, "a seal has \(AES256GCM.tagBytes) bytes, not \(record.sealedTag.count)"
      )
    }
    guard record.sealedBytes > 0 else { throw RPCError(.invalidArgument, "the image is empty") }
    guard record.sealedBytes <= maximumSealedBytes else {
      throw RPCError(
        .fileTooLarge,
        "the image has \(record.sealedBytes) bytes, at most \(maximumSealedBytes)")
    }
    return id
  }

  /// Checks what only an upload states about the files of a record.
  package static func checkFiles(_ record: ObjectRecord) throws(RPCError) {
    func require(_ holds: Bool, _ rule: String) throws(RPCError) {
      guard holds else { throw RPCError(.invalidArgument, "a pack needs \(rule)") }
    }
    let (files, count, parts) = (record.files, Int(record.fileCount), record.partBytes)
    try require(
      record.packID.isEmpty && files.count == count && parts.count == 2 * count && count != 1
        && count <= ObjectLimits.files, "2 to \(ObjectLimits.files) files, each with two parts")
    if count == 0 { return }
    try require(
      parts[..<count].allSatisfy { (1...FetchBatch.recordBytes).contains(Int($0)) }
        && parts[count...].allSatisfy { (1...FetchBatch.imageBytes).contains(UInt64($0)) }
        && parts.reduce(0) { $0 + UInt64($1) } == record.sealedBytes,
      "parts within the limits, which add up to its length")
    try require(
      zip(files, UInt32(0)...).allSatisfy {
        $0
          == ObjectFile(
            number: $1, objectID: $0.objectID, instanceToken: $0.instanceToken, salt: $0.salt)
          && $0.objectID.count == ObjectID.byteCount && $0.objectID != record.objectID
          && $0.instanceToken.count == patientTokenBytes && $0.salt.count == ObjectLimits.saltBytes
      }, "a number, an id, a token and a salt for each file")
    try require(
      [files.map(\.objectID), files.map(\.instanceToken)].allSatisfy {
        Set($0.map { $0.prefix(PackTable.indexedBytes) }).count == count
      }, "ids and tokens that begin differently")
    try require(
      record.pictures.allSatisfy { $0.frame < count } && record.tokens?.instance == []
        && record.tokens?.rejected == [], "a file for each picture, and the tokens of a series")
  }

  package static func check(_ set: SetCodes) throws(RPCError) {
    guard set.images.count <= maximumRecoded, set.encoded().count <= maximumRecodedBytes else {
      throw RPCError(
        .invalidArgument,
        "a call may re-code \(maximumRecoded) images, with \(maximumRecodedBytes) bytes")
    }
    guard Set(set.images.map(\.objectID)).count == set.images.count else {
      throw RPCError(.invalidArgument, "an image is named twice")
    }
    for image in set.images {
      _ = try objectID(image.objectID)
      try check(image.pictures)
    }
  }

  private static func check(_ pictures: [SearchablePicture]) throws(RPCError) {
    guard pictures.count <= maximumPictures else {
      throw RPCError(
        .invalidArgument,
        "a record may have \(maximumPictures) pictures, not \(pictures.count)")
    }
    guard Set(pictures.map(\.frame)).count == pictures.count else {
      throw RPCError(.invalidArgument, "two pictures have the same frame")
    }
    guard pictures.count(where: { !$0.sealedEmbedding.isEmpty }) <= maximumKeySlices,
      pictures.allSatisfy({ $0.encoder == pictures[0].encoder })
    else {
      throw RPCError(
        .invalidArgument, "a record may have \(maximumKeySlices) embeddings, all of one encoder")
    }
    for picture in pictures { try check(picture) }
  }

  private static func checkStudy(_ record: ObjectRecord) throws(RPCError) {
    let (identity, remainder) = (record.sealedIdentity, record.sealedRemainder)
    guard max(identity.count, remainder.count) <= maximumIdentityBytes else {
      throw RPCError(
        .invalidArgument, "a sealed identity or remainder has at most \(maximumIdentityBytes) bytes"
      )
    }
    // Both begin with the versions of format and key.
    guard identity.isEmpty || record.siteKey != nil,
      remainder.isEmpty || remainder.prefix(5) == identity.prefix(5)
    else { throw RPCError(.invalidArgument, "identity and remainder must name the same key") }
    guard let tokens = record.tokens else { return }
    guard tokens.rejected.count <= maximumRejected else {
      throw RPCError(.invalidArgument, "a note may reject at most \(maximumRejected) instances")
    }
    for token in [tokens.study, tokens.series, tokens.instance, tokens.accession] + tokens.rejected
    where ![0, patientTokenBytes].contains(token.count) {
      throw RPCError(.invalidArgument, "a token has \(patientTokenBytes) bytes, not \(token.count)")
    }
  }

  private static func checkSharing(_ record: ObjectRecord) throws(RPCError) {
    guard Identity.isName(record.collection) else {
      throw RPCError(
        .invalidArgument, "the name of a collection has 1 to 63 characters of a-z, 0-9 and hyphen")
    }
    for token in [record.patientToken, record.aliasToken]
    where ![0, patientTokenBytes].contains(token.count) {
      throw RPCError(
        .invalidArgument,
        "a patient token has \(patientTokenBytes) bytes, not \(token.count)")
    }
    guard !record.withheld || record.collection == CollectionName.defaultName else {
      throw RPCError(.invalidArgument, "a withheld image must be in the default collection")
    }
  }

  private static func check(_ picture: SearchablePicture) throws(RPCError) {
    if let code = picture.code { try check(code) }
    let descriptor = picture.sealedDescriptor
    if !descriptor.isEmpty {
      guard descriptor.count == descriptorBytes else {
        throw RPCError(
          .invalidArgument,
          "a sealed descriptor has \(descriptorBytes) bytes, not \(descriptor.count)")
      }
      guard descriptor[0] == descriptorVersion else {
        throw RPCError(
          .unknownDescriptorVersion,
          "descriptor version \(descriptor[0]) is unknown; this master reads \(descriptorVersion)")
      }
    }
    let sizes = (picture.sealedEmbedding.count, picture.sealedRegions.count)
    guard sizes == (0, 0) || sizes == (embeddingBytes, regionsBytes) && picture.encoder != 0 else {
      throw RPCError(
        .invalidArgument,
        "a key slice needs an encoder, an embedding of \(embeddingBytes) bytes and regions of"
          + " \(regionsBytes), not \(sizes.0) and \(sizes.1)")
    }
  }

  package static func check(_ code: MaskedCode) throws(RPCError) {
    guard [8, 16, 32, 64].contains(code.bits) else {
      throw RPCError(.invalidArgument, "codes have 8, 16, 32 or 64 bits, not \(code.bits)")
    }
    guard code.bits == 64 || code.code >> UInt64(code.bits) == 0 else {
      throw RPCError(.invalidArgument, "a code does not fit its \(code.bits) bits")
    }
    guard Identity.isName(code.codeSpace) else {
      throw RPCError(
        .invalidArgument, "the name of a code space has 1 to 63 characters of a-z, 0-9 and hyphen")
    }
  }

  /// Whether a command can be applied. Masters check what they propose, but a command from a
  /// compromised master must not stop the others at every start.
  static func isPlausible(_ command: LogCommand) -> Bool {
    guard command.proposedAtMilliseconds <= UInt64(Int64.max) else { return false }
    if case .eraseFiles(let erase) = command.command { return erase.objectIDs.count <= 1000 }
    if case .setCodes(let set) = command.command { return (try? check(set)) != nil }
    if case .commitUpload(let commit) = command.command, let record = commit.record,
      (try? checkFiles(record)) == nil
    {
      return false
    }
    let carried: ObjectRecord? =
      switch command.command {
      case .commitUpload(let commit): commit.record
      case .resealImage(let reseal): reseal.record
      default: nil
      }
    guard let record = carried else { return true }
    return ObjectID(record.objectID) != nil && record.sealedBytes <= UInt64(Int64.max)
      && record.pictures.compactMap(\.code).allSatisfy { (try? check($0)) != nil }
  }

  // MARK: Keys and code spaces of the cluster

  /// Refuses an image that was sealed with a different key than the cluster has for this version.
  /// Users could not decrypt it.
  package static func checkFingerprint(_ record: ObjectRecord, against ring: KeyRing)
    throws(RPCError)
  {
    guard
      let known = ring.fingerprint(.image(record.collectionName), version: record.imageKeyVersion),
      !known.isEmpty, !record.imageKeyFingerprint.isEmpty
    else { return }
    guard known == record.imageKeyFingerprint else {
      throw RPCError(
        .otherKey,
        "the image was sealed with a different key than the cluster's image key of version"
          + " \(record.imageKeyVersion)")
    }
  }

  package static func needs(of record: ObjectRecord) -> [KeyNeed] {
    let codes = record.pictures.compactMap(\.code)
    let sealed = record.pictures.flatMap(\.keyVersions)
    let needs: [KeyNeed] =
      codes.map { .codeSpace($0.codeSpace) }
      + ([record.imageKeyVersion] + sealed).map { .version(.image(record.collectionName), $0) }
      + codes.map { .version(.index, $0.indexKeyVersion) }
    guard let key = record.siteKey else { return needs }
    return needs + [.version(key.name, key.version)]
  }

  /// Throws FAILED_PRECONDITION if the cluster lacks one of `needs`, and UNAVAILABLE if the key
  /// control entity does not answer.
  package static func check(_ needs: [KeyNeed], against keys: KeySource) async throws(RPCError) {
    let ring = try await keys.ring(meeting: Set(needs))
    switch needs.first(where: { !ring.meets($0) }) {
    case .codeSpace(let name)?:
      throw RPCError(
        .unknownCodeSpace,
        "the cluster has no code space '\(name)', only"
          + " \(ring.codeSpaces.joined(separator: ", "))")
    case .version(let name, let version)?, .key(let name, let version)?:
      throw RPCError(.unknownKeyVersion, "the cluster has no key \(KeyID(name, version))")
    case .current?, nil: return
    }
  }
}
