import Base
import Dicom
import ImageCipher
import Messages
import PictureReading
import Similarity

/// A DICOM file with one frame, ready to be sealed with others of its series.
public struct Slice: Sendable {
  public let id: ImageID
  fileprivate let prepared: PreparedFile
  /// What it has in common with the other files of a pack.
  fileprivate let common: RecordContents

  public var tags: ImageTags { prepared.contents.tags }
  /// Equal for slices that may share a pack.
  public var kind: [[UInt8]] { [common.shared.encoded(), common.identity?.encoded() ?? []] }
  public var candidate: PackedFile {
    PackedFile(imageID: id.bytes, instanceToken: prepared.tokens?.instance ?? [])
  }
  public var studyToken: [UInt8] { prepared.tokens?.study ?? [] }
}

/// Encrypts slices of one series as one image (docs/formats/pack.md).
public struct PackSealer: Sendable {
  /// What a reader must find out about each slice. Only key slices need the networks.
  public static let job = ReadJob(.indexed)

  private let sealer: ImageSealer
  private let naming: ImageNaming

  public init(_ sealer: ImageSealer) throws(PipelineError) {
    (self.sealer, naming) = (sealer, try ImageNaming(owner: sealer.owner, keys: sealer.keys))
  }

  /// Nil if the file must be stored alone. This is CPU-bound.
  public func slice(_ file: PlainImage, _ reading: Reading) -> Slice? {
    guard reading.frameCount == 1, !file.isDeflated,
      let prepared = try? PreparedFile(
        file, reading, naming: naming, pseudonymises: sealer.pseudonymises,
        entropy: sealer.entropy),
      prepared.contents.tags.damage.isEmpty,
      let tokens = prepared.tokens, ![tokens.study, tokens.series, tokens.instance].contains([]),
      prepared.effects.rejected.isEmpty, let identity = prepared.contents.identity,
      prepared.bytes.count <= PackLimits.fileBytes + (512 << 10)
    else { return nil }
    let common = RecordContents(
      shared: prepared.contents.shared.common,
      identity: ImageIdentity(tags: identity.tags?.common))
    return Slice(id: naming.imageID(fileDigest: file.digest), prepared: prepared, common: common)
  }

  /// - Parameter slices: at least two of one kind, each another instance.
  /// - Returns: the pack, whose files are in anatomical order.
  public func seal(_ slices: [Slice], into collection: String, by readers: ReaderPool) async throws
    -> SealedImage
  {
    let byID = slices.sorted { $0.id < $1.id }
    let ordered = SeriesGeometry(byID.map(\.tags.filePlace)).order.map { byID[$0] }
    var pictures: [Reading.Picture] = []
    if ordered[0].tags.noCase.isEmpty {
      let numbers = KeySlices.described(at: ordered.map(\.tags.filePlace))
      pictures = try await readers.read(
        pictures: .pack { .whole(ordered[Int($0)].prepared.file) },
        ReadJob(.listed, frames: numbers, model: sealer.model)
      ).pictures
    }
    return try await compute { [pictures] in try seal(ordered, pictures, into: collection) }
  }

  private func seal(_ slices: [Slice], _ pictures: [Reading.Picture], into collection: String)
    throws
    -> SealedImage
  {
    let entropy = sealer.entropy
    let (dataKey, siteKey) = (
      SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy),
      SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy)
    )
    let (id, contents) = (naming.packID(of: slices.map(\.id)), contents(of: slices, siteKey))
    var record = try sealer.record(
      id, contents, dataKey, pictures: pictures, in: collection)
    (record.tokens, record.fileCount) = (slices[0].prepared.tokens, UInt32(slices.count))
    record.tokens?.instance = []
    var (descriptions, files): ([[UInt8]], [[UInt8]]) = ([], [])
    for (number, slice) in zip(UInt32(0)..., slices) {
      var file = slice.candidate
      (file.number, file.salt) = (number, entropy.bytes(PackLimits.saltBytes))
      record.files.append(file)
      let (key, bytes) = (dataKey.key(of: file), slice.prepared.bytes)
      descriptions.append(
        slice.prepared.contents.described(
          slice.id, head: slice.prepared.head, key, siteKey.key(of: file), entropy
        ).encoded())
      files.append(StripeCipher(key: key, fileBytes: bytes.count).seal(bytes, entropy: entropy))
    }
    record.partBytes = (descriptions + files).map { UInt32($0.count) }
    let pieces = [descriptions.flatMap { $0 }] + files
    record.describe(pieces)
    return SealedImage(
      record: record, pieces: pieces, spooled: nil, tags: contents.tags, remarks: [],
      effects: StudyEffects())
  }

  private func contents(of slices: [Slice], _ siteKey: SecretBytes) -> RecordContents {
    var contents = slices[0].common
    let numbers = slices.map { $0.tags.dicom?.instanceNumber ?? 0 }
    contents.shared.instanceNumbers = numbers
    contents.shared.fileBytes = slices.reduce(0) { $0 + $1.prepared.contents.shared.fileBytes }
    contents.identity?.tags?.instanceNumbers = numbers
    contents.identity?.tags?.fileBytes = slices.reduce(0) { $0 + $1.tags.fileBytes }
    let places = SlicePlaces(slices.map(\.tags.filePlace))
    contents.shared.places = places
    contents.identity?.tags?.places = places
    contents.identity?.packKey = siteKey.withBytes { Array($0) }
    return contents
  }
}

extension SecretBytes {
  /// The key of a file in a pack, from a key of the pack.
  func key(of file: PackedFile) -> SecretBytes {
    derived(for: "SFMedIR/packed-file/1 \(file.number) \(file.imageID.hex) \(file.salt.hex)")
  }
}

extension RecordContents {
  /// Labels can change, so they are only in the record of the pack.
  fileprivate func described(
    _ id: ImageID, head: [UInt8], _ dataKey: SecretBytes, _ siteKey: SecretBytes,
    _ entropy: any Entropy
  ) -> FileDescription {
    var (shared, identity) = (shared, identity ?? ImageIdentity())
    (shared.labels, shared.head) = ([], head)
    identity.tags?.labels = []
    func sealed(_ text: [UInt8], _ part: SealedIdentity) -> [UInt8] {
      text.isEmpty ? [] : part.seal(text, of: id, under: siteKey, keyVersion: 0, entropy: entropy)
    }
    return FileDescription(
      sealedTags: SealedTags.seal(shared.encoded(), dataKey: dataKey, entropy: entropy),
      sealedIdentity: sealed(identity.encoded(), .description),
      sealedRemainder: sealed(remainder, .remainder))
  }
}

extension ImageTags {
  /// Without what differs between the files of a pack.
  fileprivate var common: ImageTags {
    var tags = self
    tags.fileName = ""
    tags.fileBytes = 0
    tags.fileDigest = []
    tags.places = nil
    tags.attachedBytes = 0
    tags.dicom?.instanceUid = ""
    tags.dicom?.instanceNumber = 0
    return tags
  }
}
