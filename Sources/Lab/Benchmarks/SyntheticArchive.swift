import Base
import Dicom
import Enrollment
import Glibc
import ImageCipher
import ImagePipeline
import Keys
import Messages
import Similarity

/// Sealed records as a hospital's own daemon receives them: four series in a study, three studies
/// of a patient, a report of 100 words in each study, and a diagnosis in every third.
struct SyntheticArchive {
  static let codeSpace = "radiology-1"
  static let owner = "mo-1"
  static let encoder: UInt64 = 1
  private static let keyName = KeyName.image(CollectionName(owner: owner))
  private static let kinds = [
    ("CT", "CHEST"), ("CT", "ABDOMEN"), ("CT", "HEAD"), ("MR", "BRAIN"), ("MR", "KNEE"),
    ("DX", "CHEST"), ("DX", "HAND"), ("US", "LIVER"),
  ]
  /// In the order of their frequency, which follows Zipf's law.
  private static let words =
    "the no of is in and left right normal lung mass lesion pleural effusion nodule fracture"
    .split(separator: " ").map(String.init) + (16..<20_000).map { "term\($0)" }

  let keys: KeyRing
  private let version: UInt32
  private let key: SecretBytes
  private let entropy = SystemEntropy()
  private var random = SplitMix64(seed: 1)

  init() {
    (version, key) = (1, SecretBytes(randomCount: 32, entropy: SystemEntropy()))
    keys = KeyRing(keys: [KeyID(Self.keyName, version): key])
  }

  /// Nil if these are not the keys of the first owner.
  init?(keys: KeyRing) {
    guard let current = keys.current(Self.keyName) else { return nil }
    (self.keys, version, key) = (keys, current.version, current.key)
  }

  mutating func change(series: Int, file: Int) -> ObjectChange {
    var record = ObjectRecord(
      owner: Self.owner,
      pictures: [
        SearchablePicture(code: MaskedCode(codeSpace: Self.codeSpace, indexKeyVersion: 1, bits: 16))
      ], collection: CollectionName.defaultName)
    seal(FileIdentity(tags: tags(series: series, file: file)), into: &record)
    return ObjectChange(fileID: record.fileID, record: record)
  }

  /// A series with as many files and key slices as the model. It keeps the ids of the model's
  /// files.
  mutating func pack(series: Int, like model: ObjectRecord) -> ObjectRecord {
    var (record, tags) = (model, tags(series: series, file: 0))
    (tags.fileName, tags.fileDigest) = ("", [])
    tags.dicom?.instanceUid = ""
    tags.fileBytes *= UInt64(model.fileCount)
    tags.instanceNumbers = Array(1...model.fileCount)
    tags.places = SlicePlaces(
      tags.instanceNumbers.map { SlicePlace(position: .init(millimetres: Double($0))) })
    seal(FileIdentity(tags: tags, packKey: bytes(32)), into: &record)
    func token(_ name: String) -> [UInt8] { Array(sha256(Array(name.utf8)).prefix(16)) }
    let dicom = tags.dicom ?? DicomAttributes()
    record.patientToken = token(dicom.patientID)
    record.tokens = StudyTokens(
      study: token(dicom.studyUid), series: token(dicom.seriesUid),
      accession: token(dicom.accession))
    return record
  }

  /// A file whose frames have these descriptors and embeddings. Its labels `tenth` and `rare` are
  /// those of 10 % and 0.5 % of the patients.
  mutating func change(series: Int, pictures: [(descriptor: [UInt8], embedding: [UInt8])])
    -> ObjectChange
  {
    var record = ObjectRecord(owner: Self.owner, collection: CollectionName.defaultName)
    var (tags, patient) = (tags(series: series, file: 0), series / 2)
    if patient % 10 == 0 { tags.labels.append(Label(key: "tenth", value: "yes")) }
    if patient % 200 == 1 { tags.labels.append(Label(key: "rare", value: "yes")) }
    tags.frames = UInt32(pictures.count)
    self.seal(FileIdentity(tags: tags), into: &record)
    guard let id = FileID(record.fileID) else { preconditionFailure("it was just made") }
    func seal(_ text: [UInt8], _ part: SealedDescriptor.Part, _ place: SealedDescriptor.Place)
      -> [UInt8]
    {
      SealedDescriptor.seal(
        text, part, of: place, owner: Self.owner, under: key, keyVersion: version, entropy: entropy)
    }
    let token = Array(sha256(Array("\(patient)".utf8)).prefix(16))
    record.pictures = zip(UInt32(0)..., pictures).map { frame, picture in
      var sealed = SearchablePicture(code: MaskedCode(codeSpace: Self.codeSpace))
      (sealed.frame, sealed.encoder) = (frame, Self.encoder)
      sealed.sealedDescriptor = seal(
        picture.descriptor + token, .whole,
        .init(fileID: id, frame: frame, codeSpace: Self.codeSpace))
      sealed.sealedEmbedding = seal(
        picture.embedding, .embedding, .init(fileID: id, frame: frame, encoder: Self.encoder))
      return sealed
    }
    return ObjectChange(fileID: record.fileID, record: record)
  }

  private mutating func bytes(_ count: Int) -> [UInt8] {
    (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
  }

  /// Gives the record a new id and key, and its pictures random codes and descriptors.
  private mutating func seal(_ identity: FileIdentity, into record: inout ObjectRecord) {
    guard let id = FileID(bytes(16)) else { preconditionFailure("an id has 16 bytes") }
    var shared = identity.tags ?? FileMetadata()
    shared.labels.removeAll { $0.key != Label.diagnosis }
    let (dataKey, patient) = (SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy), bytes(16))
    for (at, picture) in record.pictures.enumerated() {
      guard let code = picture.code else { continue }
      record.pictures[at].code?.code = random.next() >> (64 - UInt64(code.bits))
      record.pictures[at].sealedDescriptor = SealedDescriptor.seal(
        bytes(Descriptor.byteCount).map { $0 / 2 } + patient, .whole,
        of: .init(fileID: id, frame: picture.frame, codeSpace: code.codeSpace), owner: Self.owner,
        under: key, keyVersion: version, entropy: entropy)
    }
    (record.fileID, record.imageKeyVersion) = (id.bytes, version)
    record.imageKeyFingerprint = KeyRing.fingerprint(of: key)
    record.wrappedDataKey = DataKeyWrap.wrap(
      dataKey, under: key, keyVersion: version, fileID: id, entropy: entropy)
    record.sealedTags = SealedTags.seal(shared.encoded(), dataKey: dataKey, entropy: entropy)
    record.sealedIdentity = SealedIdentity.description.seal(
      identity.encoded(), of: id, under: key, keyVersion: version, entropy: entropy)
  }

  private func tags(series: Int, file: Int) -> FileMetadata {
    let study = series / 4
    var random = SplitMix64(seed: UInt64(study))
    func draw(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    let (modality, part) = Self.kinds[draw(0...Self.kinds.count - 1)]
    let plane = ["CT", "MR"].contains(modality) ? ["axial", "axial", "coronal", "sagittal"] : nil
    let root = "1.2.826.0.1.3680043.8.498.1234567890123456789.\(study)"
    let dicom = DicomAttributes(
      patientID: "P" + String(10_000_000 + study / 3).dropFirst(), patientName: "NAME^\(study / 3)",
      accession: "A\(study)", studyUid: root, seriesUid: "\(root).\(series % 4)",
      instanceUid: "\(root).\(series % 4).\(file)", classUid: "1.2.840.10008.5.1.4.1.1.2",
      transferSyntax: "1.2.840.10008.1.2.1", modality: modality, bodyPart: part,
      age: "0\(draw(18...95))Y", sex: draw(0...1) == 0 ? "F" : "M",
      studyDate: "\(draw(2006...2025) * 10_000 + draw(1...12) * 100 + draw(1...28))",
      seriesDescription: "\(part) \(draw(1...5)) mm", instanceNumber: UInt32(file),
      plane: plane?[series % 4] ?? "", studyDescription: "\(modality) \(part) with contrast")
    var labels = study % 3 == 0 ? [Label(key: Label.diagnosis, value: "C\(draw(0...99))")] : []
    if series % 4 == 0, file == 0 {
      let words = (0..<100).map { _ in
        Self.words[Int(pow(Double(Self.words.count), Double.random(in: 0..<1, using: &random))) - 1]
      }
      labels.append(Label(report: words.joined(separator: " ")))
    }
    return FileMetadata(
      fileName: "IM\(file).dcm", format: "dicom", width: 512, height: 512, frames: 1,
      fileBytes: 526_000, fileDigest: [UInt8](repeating: 7, count: 32), labels: labels, dicom: dicom
    )
  }
}
