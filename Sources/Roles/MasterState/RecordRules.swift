import Base
import Enrollment
import Keys
import Messages
import RPC

/// Checks the records that image owners send against fixed limits of size and form. The limits
/// matter because masters store a record for years, and send it with every list of objects.
package enum RecordRules {
  static let maximumSummaryBytes = 96 << 10
  static let maximumPictures = 64
  static let descriptorVersion: UInt8 = 1
  static let descriptorBytes = 93
  static let regionsBytes = 2141
  static let embeddingBytes = 797
  static let maximumKeySlices = 32
  /// The largest size of an encrypted object. It is generous, because operators set the real limit
  /// by quotas.
  static let maximumSealedBytes: UInt64 = 1 << 41
  static let maximumRejected = 10_000
  static let maximumRecoded = 1000
  static let maximumRecodedBytes = 256 << 10

  /// Returns the bytes as an object id. Throws INVALID_ARGUMENT unless they are 16.
  package static func objectID(_ bytes: [UInt8]) throws(RPCError) -> ObjectID {
    guard let id = ObjectID(bytes) else {
      throw RPCError(.invalidArgument, "an object id has 16 bytes, not \(bytes.count)")
    }
    return id
  }

  /// Checks the form and the limits of an upload's record, and of the rows in `commit` that are
  /// written with it. Throws if they break a rule.
  ///
  /// - Parameter old: The row of each object that the upload replaces, with its expected version.
  ///   It is empty if the upload replaces none.
  package static func check(
    _ record: ObjectRecord, _ commit: RowCommit, replacing old: [RowVersion] = []
  ) throws(RPCError) {
    try require(ObjectID.isMarked(record.objectID), "an id of 16 bytes that begins with b")
    try require(
      max(record.sealedSummary.count, record.sharedSummary.count) <= maximumSummaryBytes,
      "summaries of at most \(maximumSummaryBytes) bytes")
    try require(record.lastMac.count == AES256GCM.macBytes, "its last MAC")
    try require(record.rows.isEmpty, "its rows in the commit")
    try require(
      record.tokens.count <= 2 && record.rejected.count <= maximumRejected
        && (record.tokens + record.rejected).allSatisfy(isTokenOrEmpty),
      "at most 2 tokens and \(maximumRejected) rejected instances, of 16 bytes each")
    guard record.sealedBytes <= maximumSealedBytes else {
      throw RPCError(
        .fileTooLarge, "the object has \(record.sealedBytes) bytes, at most \(maximumSealedBytes)")
    }
    try check(record.pictures)
    try checkFiles(record)
    try require(record.fileDelays.isEmpty, "no times of its own")
    if old.isEmpty { return try RowRules.check(commit, with: record) }
    try require(
      old.count <= ObjectLimits.files && Set(old.map(\.id)).count == old.count
        && record.rejected.isEmpty, "different objects to replace")
    try require(
      !commit.rows.isEmpty
        && commit.rows.allSatisfy { $0.name == RowName(.object, record.objectID) }
        && zip([0] + commit.rows.map(\.version), commit.rows).allSatisfy { $0 < $1.version },
      "only versions of its own row, in order")
    for row in commit.rows { try RowRules.check(RowCommit(commitID: commit.commitID, rows: [row])) }
  }

  private static func require(_ holds: Bool, _ rule: @autoclosure () -> String) throws(RPCError) {
    guard holds else { throw RPCError(.invalidArgument, "an object needs \(rule())") }
  }

  private static func isTokenOrEmpty(_ bytes: [UInt8]) -> Bool {
    bytes.isEmpty || bytes.count == ObjectLimits.tokenBytes
  }

  private static func checkFiles(_ record: ObjectRecord) throws(RPCError) {
    let count = record.files.count
    let parts = record.partBytes
    try require(
      (1...ObjectLimits.files).contains(count) && record.fileCount == count
        && parts.count == 2 * count,
      "1 to \(ObjectLimits.files) files, each with two parts")
    try require(
      parts[..<count].allSatisfy { $0 <= FetchBatch.recordBytes }
        && parts.allSatisfy((1...maximumSealedBytes).contains)
        && parts.reduce(0, +) == record.sealedBytes,
      "parts within the limits, which add up to its length")
    for (file, number) in zip(record.files, UInt32(0)...) {
      let stated = ObjectFile(
        number: number, fileID: file.fileID, instanceToken: file.instanceToken, salt: file.salt)
      try require(
        file == stated && FileID.isMarked(file.fileID) && isTokenOrEmpty(file.instanceToken)
          && file.salt.count == ObjectLimits.saltBytes, "a number, an id and a salt for each file")
    }
    try require(record.pictures.allSatisfy { $0.file < count }, "a file for each picture")
  }

  package static func check(_ set: SetCodes) throws(RPCError) {
    guard set.objects.count <= maximumRecoded, set.encodedByteCount <= maximumRecodedBytes else {
      throw RPCError(
        .invalidArgument,
        "a call may re-code \(maximumRecoded) objects, with \(maximumRecodedBytes) bytes")
    }
    guard Set(set.objects.map(\.objectID)).count == set.objects.count else {
      throw RPCError(.invalidArgument, "an object is named twice")
    }
    for object in set.objects {
      _ = try objectID(object.objectID)
      try check(object.pictures)
    }
  }

  /// Checks the number of an object's pictures, and the sizes of their parts.
  ///
  /// - Parameter areStored: the pictures have only the marks of their embeddings.
  static func check(_ pictures: [SearchablePicture], areStored: Bool = false) throws(RPCError) {
    guard pictures.count <= maximumPictures else {
      throw RPCError(
        .invalidArgument,
        "a record may have \(maximumPictures) pictures, not \(pictures.count)")
    }
    guard Set(pictures.map(\.index)).count == pictures.count else {
      throw RPCError(.invalidArgument, "two pictures have the same frame")
    }
    guard pictures.count(where: { !$0.sealedEmbedding.isEmpty }) <= maximumKeySlices,
      pictures.allSatisfy({ $0.encoder == pictures[0].encoder })
    else {
      throw RPCError(
        .invalidArgument, "a record may have \(maximumKeySlices) embeddings, all of one encoder")
    }
    for picture in pictures { try check(picture, isStored: areStored) }
  }

  private static func check(_ picture: SearchablePicture, isStored: Bool) throws(RPCError) {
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
    // If the features are lost, an owner sends back the embeddings' last bytes, as it got them.
    let isValid =
      sizes == (SearchablePicture.embeddingMarkBytes, 0)
      ? descriptor.isEmpty : !isStored && sizes == (embeddingBytes, regionsBytes)
    guard sizes == (0, 0) || isValid && picture.encoder != 0 else {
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
    switch command.command {
    case .eraseFiles(let erase):
      return max(erase.fileIDs.count, erase.order?.subjectIDs.count ?? 0) <= 1000
    case .setCodes(let set): return (try? check(set)) != nil
    case .beginUpload(let begin): return begin.sealedBytes <= maximumSealedBytes
    case .commitUpload(let upload):
      guard let record = upload.record, let commit = upload.commit else { return false }
      return Identity.isName(record.site)
        && (try? check(record, commit, replacing: upload.replaces)) != nil
    case .commitRows(let rows), .keepObjections(let rows):
      return Identity.isName(rows.site) && (try? RowRules.check(rows.commit ?? RowCommit())) != nil
    default: return true
    }
  }

  /// Whether a record from the journal is one that the state could have had.
  static func isPlausible(stored record: ObjectRecord) -> Bool {
    var uploaded = record
    let salt = [UInt8](repeating: 0, count: ObjectLimits.saltBytes)
    uploaded.files = record.files.map {
      ObjectFile(
        number: $0.number, fileID: $0.fileID, instanceToken: $0.instanceToken,
        salt: $0.isKept || $0.isVisible ? $0.salt : salt)
    }
    return ObjectID.isMarked(record.objectID) && Identity.isName(record.site)
      && record.pictures.isEmpty
      && record.sealedBytes <= maximumSealedBytes && record.files.contains(where: \.isKept)
      && (try? checkFiles(uploaded)) != nil
  }

  // MARK: Keys and code spaces of the cluster

  /// Returns what the cluster must have to use these pictures' hash codes: their code spaces, and
  /// the versions of the key that masks them (the index key).
  package static func needs(of pictures: [SearchablePicture]) -> [KeyNeed] {
    pictures.compactMap(\.code).flatMap {
      [KeyNeed.codeSpace($0.codeSpace), .version(.index, $0.indexKeyVersion)]
    }
  }

  /// Checks that the cluster has the needed keys and code spaces. Throws FAILED_PRECONDITION if it
  /// lacks one, and UNAVAILABLE if the key control entity does not answer.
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
