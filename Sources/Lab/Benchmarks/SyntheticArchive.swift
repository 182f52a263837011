import Base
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
  private static let owner = "mo-1"
  private static let kinds = [
    ("CT", "CHEST"), ("CT", "ABDOMEN"), ("CT", "HEAD"), ("MR", "BRAIN"), ("MR", "KNEE"),
    ("DX", "CHEST"), ("DX", "HAND"), ("US", "LIVER"),
  ]
  /// In the order of their frequency, which follows Zipf's law.
  private static let words =
    "the no of is in and left right normal lung mass lesion pleural effusion nodule fracture"
    .split(separator: " ").map(String.init) + (16..<20_000).map { "term\($0)" }

  let keys: KeyRing
  private let key = SecretBytes(randomCount: 32, entropy: SystemEntropy())
  private var random = SplitMix64(seed: 1)

  init() { keys = KeyRing(keys: [KeyID(.image(CollectionName(owner: Self.owner)), 1): key]) }

  mutating func change(series: Int, file: Int) -> ImageChange {
    let bytes = (0..<16 + Descriptor.byteCount + 16).map { _ in
      UInt8.random(in: 0..<128, using: &random)
    }
    guard let id = ImageID(Array(bytes[..<16])) else { preconditionFailure("an id has 16 bytes") }
    let (own, entropy) = (tags(series: series, file: file), SystemEntropy())
    var shared = own
    shared.labels.removeAll { $0.key != Label.diagnosis }
    let dataKey = SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy)
    let picture = SearchablePicture(
      codes: [MaskedCode(codeSpace: Self.codeSpace, indexKeyVersion: 1, bits: 16)],
      sealedDescriptor: SealedDescriptor.seal(
        Array(bytes[16...]), .whole, of: .init(imageID: id, frame: 0, codeSpace: Self.codeSpace),
        owner: Self.owner, under: key, keyVersion: 1, entropy: entropy))
    let record = ImageRecord(
      imageID: id.bytes, owner: Self.owner, pictures: [picture],
      wrappedDataKey: DataKeyWrap.wrap(
        dataKey, under: key, keyVersion: 1, imageID: id, entropy: entropy), imageKeyVersion: 1,
      sealedTags: SealedTags.seal(shared.encoded(), dataKey: dataKey, entropy: entropy),
      imageKeyFingerprint: KeyRing.fingerprint(of: key), collection: CollectionName.defaultName,
      sealedIdentity: SealedIdentity.description.seal(
        ImageIdentity(tags: own).encoded(), of: id, under: key, keyVersion: 1, entropy: entropy))
    return ImageChange(imageID: id.bytes, record: record)
  }

  private func tags(series: Int, file: Int) -> ImageTags {
    let study = series / 4
    var random = SplitMix64(seed: UInt64(study))
    func draw(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    let (modality, part) = Self.kinds[draw(0...Self.kinds.count - 1)]
    let plane = ["CT", "MR"].contains(modality) ? ["axial", "axial", "coronal", "sagittal"] : nil
    let root = "1.2.826.0.1.3680043.8.498.1234567890123456789.\(study)"
    let dicom = DicomTags(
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
    return ImageTags(
      fileName: "IM\(file).dcm", format: "dicom", width: 512, height: 512, frames: 1,
      fileBytes: 526_000, fileDigest: [UInt8](repeating: 7, count: 32), labels: labels, dicom: dicom
    )
  }
}
