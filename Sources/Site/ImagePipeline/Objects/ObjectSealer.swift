import Base
import Dicom
import ImageCipher
import Keys
import Messages
import PictureReading
import Similarity
import SiteMessages
import SiteRules

/// Encrypts files of one series as an object (docs/formats/object.md).
public struct ObjectSealer: Sendable {
  private let site: String
  private let model: HashModel
  private let keys: KeyRing

  public init(site: String, model: HashModel, keys: KeyRing) {
    self.site = site
    self.model = model
    self.keys = keys
  }

  /// Encrypts files as one object. First chooses the slices by which the object can be found, and
  /// lets the decoding processes in `readers` compute the hash codes and descriptors that those
  /// slices still lack.
  ///
  /// - Parameter files: one file, or up to 512 different ones of the same ``PreparedFile/kind``.
  /// - Returns: the object, whose files are in anatomical order.
  public func seal(_ files: [PreparedFile], by readers: ReaderPool) async throws -> SealedObject {
    let byID = files.sorted { $0.id < $1.id }
    let ordered = SeriesGeometry(byID.map(\.metadata.filePlace)).order.map { byID[$0] }
    var pictures: [(PictureIndex, PictureDescription)] = []
    for number in KeySlices.described(at: ordered.map(\.metadata.filePlace)) {
      let file = ordered[Int(number)]
      var found = file.pictures
      if found.contains(where: { $0.description == nil }), file.spooled == nil {
        let job = ReadJob(.listed, frames: found.map(\.frame), model: model)
        found = try await readers.read(file.sharedFile, job, for: nil).pictures.map {
          ($0.frame, $0.description)
        }
      }
      for picture in found {
        guard let description = picture.description else { continue }
        pictures.append((PictureIndex(file: number, frame: picture.frame), description))
      }
    }
    return try await compute { [pictures] in try seal(ordered, pictures) }
  }

  private func seal(_ files: [PreparedFile], _ pictures: [(PictureIndex, PictureDescription)])
    throws -> SealedObject
  {
    let entropy = Runtime.entropy
    let spooled = files[0].spooled
    let key = spooled?.objectKey ?? SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy)
    let objectKeys = ObjectKeys(own: key)
    let cipher = PictureCipher(objectKeys)
    let id = ObjectID(marking: entropy.bytes(ObjectID.byteCount))
    let isOutdated = files.contains { $0.metadata.hasOutdatedForm }
    var record = ObjectRecord(
      objectID: (isOutdated ? id : id.withFormMark).bytes, site: site,
      pictures: try pictures.map { try cipher.picture(at: $0, as: $1, by: model, keys: keys) },
      sharedSummary: PartCipher(summaryUnder: objectKeys.shared)
        .seal(ObjectSummary(files.map(\.description.shared), first: files[0].id)),
      fileCount: UInt32(files.count), tokens: files[0].tokens, rejected: files[0].refusedInstances)
    var descriptions: [[UInt8]] = []
    var contents: [[UInt8]] = []
    for (number, prepared) in zip(UInt32(0)..., files) {
      let file = ObjectFile(
        number: number, fileID: prepared.id.bytes,
        instanceToken: prepared.instanceToken?.bytes ?? [],
        salt: prepared.salt)
      record.files.append(file)
      descriptions.append(describe(prepared, as: file, key, objectKeys.shared).encoded())
      guard spooled == nil else { continue }
      let stripes = StripeCipher(
        key: objectKeys.contentKey(number: number, salt: file.salt), fileBytes: prepared.bytes.count
      )
      let shared = prepared.description.shared
      let digest = shared.attachedBytes == 0 ? shared.fileDigest : nil
      contents.append(stripes.seal(prepared.bytes, digest: digest, entropy: entropy))
    }
    record.partBytes = (descriptions + contents).map { UInt64($0.count) }
    if let spooled { record.partBytes.append(UInt64(spooled.file.sealedBytes)) }
    record.sealedBytes = record.partBytes.reduce(0, +)
    record.lastMac = spooled?.lastMAC ?? Array(contents[contents.count - 1].suffix(QMS1.macBytes))
    var summary = ObjectSummary(files.map(\.metadata), first: files[0].id)
    summary.recordDigest = record.uploadDigest
    summary.pictureCount = UInt32(pictures.count)
    record.sealedSummary = PartCipher(summaryUnder: key).seal(summary)
    // The remarks on a sole file are those of its middle frame, because the ends of a series are
    // often empty.
    let middle = pictures.last { $0.0.frame <= files[0].metadata.frames / 2 }?.1
    return SealedObject(
      record: record, key: key, remarks: files.count == 1 ? middle?.remarks ?? [] : [],
      pieces: [descriptions.flatMap { $0 }] + contents, spooled: spooled)
  }

  private func describe(
    _ prepared: PreparedFile, as file: ObjectFile, _ ownKey: SecretBytes, _ sharedKey: SecretBytes
  ) -> FileDescription {
    var shared = prepared.description.shared
    shared.header = prepared.header
    let own = PartCipher(describing: file, under: ownKey)
    return FileDescription(
      sealedMetadata: PartCipher(describing: file, under: sharedKey).seal(shared),
      sealedIdentity: own.seal(prepared.identity),
      sealedRemainder: own.seal(remainder: prepared.description.remainder))
  }
}

/// An encrypted object with its record, ready for the masters. Its key must still be sealed in a
/// row.
public struct SealedObject: Sendable {
  public var record: ObjectRecord
  public let key: SecretBytes
  /// The warnings about the picture of an object with one file, for the person who uploads it.
  public let remarks: [PictureRemark]
  fileprivate let pieces: [[UInt8]]
  /// The object's spooled file, if it has one. Its encrypted content follows the pieces.
  fileprivate let spooled: SpooledFile?

  /// Calls `take` with all encrypted bytes of the object, piece by piece and in order.
  public func forEachPiece(_ take: ([UInt8]) async throws -> Void) async throws {
    for piece in pieces { try await take(piece) }
    guard let file = spooled?.file else { return }
    let reader = file.source(0..<file.sealedBytes)
    while reader.remaining > 0 { try await take(reader.next(StripeCipher.stripeBytes)) }
  }
}

extension ObjectSummary {
  fileprivate init(_ files: [FileMetadata], first: FileID) {
    var common = files.count == 1 ? files[0] : files[0].common
    common.fileBytes = files.reduce(0) { $0 + $1.fileBytes }
    self.init(
      common: common, instanceNumbers: files.map { $0.dicom?.instanceNumber ?? 0 },
      places: SlicePlaces(files.map(\.filePlace)), fileID: files.count == 1 ? first.bytes : [])
  }

  /// The position of each of the object's files in its series, by file number.
  public var filePlaces: [SlicePlace] {
    (places ?? SlicePlaces()).decoded(instanceNumbers: instanceNumbers)
  }
}

extension FileMetadata {
  /// A copy of the metadata without the fields that may differ between the files of an object.
  package var common: FileMetadata {
    var metadata = self
    metadata.fileName = ""
    metadata.fileBytes = 0
    metadata.fileDigest = []
    metadata.places = nil
    metadata.attachedBytes = 0
    metadata.dicom?.instanceUid = ""
    metadata.dicom?.instanceNumber = 0
    return metadata
  }
}

extension PictureDescription {
  /// The warnings about the picture that a person should see, such as that it is almost uniform.
  public var remarks: [PictureRemark] { isNearlyConstant ? [.nearlyConstant] : [] }
}
