import Base
import Cases
import Dicom
import Glibc
import ImageCipher
import ImagePipeline
import Keys
import Messages
import Similarity
import SiteMessages

/// A generator of sealed records, as the user's daemon of their own site receives them.
///
/// A study has four series, and a patient three studies. Each study has a report of 100 words, and
/// every third study has a diagnosis.
struct SyntheticArchive {
  static let codeSpace = "radiology-1"
  static let site = "main"
  static let encoder: UInt64 = 1
  private static let kinds = [
    ("CT", "CHEST"), ("CT", "ABDOMEN"), ("CT", "HEAD"), ("MR", "BRAIN"), ("MR", "KNEE"),
    ("DX", "CHEST"), ("DX", "HAND"), ("US", "LIVER"),
  ]
  /// The 20,000 words of reports, the most frequent first. Their frequencies follow Zipf's law.
  private static let words =
    "the no of is in and left right normal lung mass lesion pleural effusion nodule fracture"
    .split(separator: " ").map(String.init) + (16..<20_000).map { "term\($0)" }

  let keys: KeyRing
  private let naming: SiteNaming
  private let command = PlainRow.Command(.store, by: "gateway-1")
  private var random = SplitMix64(seed: 1)

  /// Creates a generator whose records a real cluster can open.
  ///
  /// - Parameter keys: the keys of an owner of the site `main`.
  init(keys: KeyRing) throws {
    self.keys = keys
    naming = try SiteNaming(site: Self.site, keys: keys)
  }

  /// Creates a generator with a fixed key that is no secret, so that a later run can open what this
  /// run saves.
  init() throws {
    let key = SecretBytes(Array(repeating: 1, count: KeyRing.keyBytes))
    try self.init(
      keys: KeyRing(keys: [
        KeyID(.image(CollectionName(site: Self.site)), 1): key,
        KeyID(.identity(of: Self.site), 1): key,
      ]))
  }

  /// Returns the change that adds an object with one file of a series, and one random picture.
  mutating func change(series: Int, file: Int) throws -> ObjectChange {
    let code = MaskedCode(codeSpace: Self.codeSpace, indexKeyVersion: 1, bits: 16)
    var record = ObjectRecord(
      pictures: [SearchablePicture(code: code)], fileCount: 1, files: [ObjectFile()])
    let cipher = try seal(metadata(series: series, file: file), into: &record)
    randomise(&record.pictures, cipher)
    return Self.change(of: record)
  }

  /// Returns the record of a whole series, with its tokens and rows. It has as many files and key
  /// slices as `model`.
  mutating func object(series: Int, like model: ObjectRecord) throws -> ObjectRecord {
    var record = model
    let metadata = metadata(series: series, file: 0)
    let cipher = try seal(metadata, into: &record)
    randomise(&record.pictures, cipher)
    for index in record.files.indices { record.files[index].instanceToken = bytes(16) }
    let dicom = metadata.dicom ?? DicomAttributes()
    record.tokens = [
      naming.token(.series, dicom.seriesUid), naming.token(.accession, dicom.accession),
    ]
    return record
  }

  /// Returns the change that adds a series whose pictures have the given descriptors and
  /// embeddings.
  ///
  /// Here a patient has two series. 10 % of the patients have the label `tenth`, and 0.5 % the
  /// label `rare`.
  ///
  /// - Parameter files: the number of files. If it is 1, the pictures are the frames of that file.
  ///   Otherwise they are key slices, spread evenly over the files.
  mutating func change(
    series: Int, files: UInt32 = 1, pictures: [(descriptor: [UInt8], embedding: [UInt8])]
  ) throws
    -> ObjectChange
  {
    let patient = series / 2
    var metadata = metadata(series: 12 * patient + series % 4, file: 0)
    if patient % 10 == 0 { metadata.labels.append(Label(key: "tenth", value: "yes")) }
    if patient % 200 == 1 { metadata.labels.append(Label(key: "rare", value: "yes")) }
    let count = UInt32(pictures.count)
    let places = (0..<count).map { (file: $0 * files / count, frame: files == 1 ? $0 : 0) }
    metadata.frames = files == 1 ? count : 1
    var record = ObjectRecord(
      fileCount: files, files: Set(places.map(\.file)).sorted().map { ObjectFile(number: $0) })
    let cipher = try seal(metadata, into: &record)
    record.pictures = zip(places, pictures).map { place, picture in
      var sealed = SearchablePicture(
        file: place.file, frame: place.frame, code: MaskedCode(codeSpace: Self.codeSpace))
      sealed.encoder = Self.encoder
      let regions = [UInt8](repeating: 0, count: PatchCells.byteCount)
      cipher.add(embedding: picture.embedding, regions: regions, to: &sealed)
      cipher.add(descriptor: picture.descriptor, to: &sealed)
      sealed.sealedRegions = []
      return sealed
    }
    return Self.change(of: record)
  }

  /// Wraps a record in a change, without the parts that are sealed for other sites. The index does
  /// not read those parts.
  private static func change(of record: ObjectRecord) -> ObjectChange {
    var record = record
    record.sharedSummary = []
    for index in record.rows.indices { record.rows[index].shared = [] }
    return ObjectChange(objectID: record.objectID, record: record)
  }

  /// Returns a patient's name in the form of DICOM: one of 8,000 family names, and one of 400 given
  /// names.
  static func name(ofPatient number: Int) -> String {
    let syllables = "ma le schmi ber ko an ri wa tho mu ne sa fi da ha go li pe tu jo".split(
      separator: " ")
    var random = SplitMix64(seed: UInt64(number))
    return [3, 2].map { (0..<$0).map { _ in syllables[Int(random.next() % 20)] }.joined() }.joined(
      separator: "^")
  }

  private static func newKey() -> SecretBytes {
    SecretBytes(randomCount: QMS1.keyBytes, entropy: SystemEntropy())
  }

  private mutating func bytes(_ count: Int) -> [UInt8] {
    (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
  }

  private mutating func randomise(_ pictures: inout [SearchablePicture], _ cipher: PictureCipher) {
    for index in pictures.indices {
      guard let bits = pictures[index].code?.bits else { continue }
      pictures[index].code?.code = random.next() >> (64 - UInt64(bits))
      cipher.add(descriptor: bytes(Descriptor.byteCount).map { $0 / 2 }, to: &pictures[index])
    }
  }

  /// Gives the record new ids, a new key, summaries and rows.
  private mutating func seal(_ metadata: FileMetadata, into record: inout ObjectRecord) throws
    -> PictureCipher
  {
    let id = ObjectID(marking: bytes(16))
    record.objectID = id.bytes
    record.site = Self.site
    for index in record.files.indices {
      record.files[index].fileID = FileID(marking: bytes(16)).bytes
    }
    let numbers = (0..<record.fileCount).map { $0 + (metadata.dicom?.instanceNumber ?? 0) }
    var summary = ObjectSummary(
      common: record.fileCount == 1 ? metadata : metadata.common, instanceNumbers: numbers,
      places: SlicePlaces(numbers.map { SlicePlace(position: .init(millimetres: Double($0))) }),
      fileID: record.fileCount == 1 ? record.files[0].fileID : [])
    summary.common?.labels = []
    summary.common?.fileBytes = metadata.fileBytes * UInt64(record.fileCount)
    let key = Self.newKey()
    let objectKeys = ObjectKeys(own: key)
    record.sealedSummary = PartCipher(summaryUnder: key).seal(summary)
    record.sharedSummary = PartCipher(summaryUnder: objectKeys.shared).seal(summary)
    record.rows = try rows(of: id, key: key, metadata)
    return PictureCipher(objectKeys)
  }

  private func rows(of id: ObjectID, key: SecretBytes, _ metadata: FileMetadata) throws
    -> [SealedRow]
  {
    let lineage = naming.lineage(of: metadata)
    var object = PlainRow(RowName(.object, id.bytes))
    object.facts.parent = lineage.series.bytes
    object.objectKey = key
    var series = PlainRow(RowName(.series, lineage.series.bytes))
    series.facts.parent = lineage.study.bytes
    var study = PlainRow(RowName(.study, lineage.study.bytes))
    study.content.patient = metadata.dicom?.patientID ?? ""
    study.facts = RowFacts(
      parent: lineage.patient.bytes, consents: [naming.consentToken(study.content.patient).bytes])
    var ofStudy = PlainRow(RowName(.labels, lineage.study.bytes))
    ofStudy.content.labels = metadata.labels.filter { $0.key == Label.diagnosis }
    var ofSeries = PlainRow(RowName(.labels, lineage.series.bytes))
    ofSeries.content.labels = metadata.labels.filter { $0.key != Label.diagnosis }
    let rows = [object, series, study] + [ofStudy, ofSeries].filter { !$0.content.labels.isEmpty }
    return try RowCipher(site: Self.site, keys: keys).commit(of: rows.map { $0.next(by: command) })
      .rows
  }

  private func metadata(series: Int, file: Int) -> FileMetadata {
    let study = series / 4
    var random = SplitMix64(seed: UInt64(study))
    func draw(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    let (modality, part) = Self.kinds[draw(0...Self.kinds.count - 1)]
    let plane = ["CT", "MR"].contains(modality) ? ["axial", "axial", "coronal", "sagittal"] : nil
    let root = "1.2.826.0.1.3680043.8.498.1234567890123456789.\(study)"
    let dicom = DicomAttributes(
      patientID: "P" + String(10_000_000 + study / 3).dropFirst(),
      patientName: Self.name(ofPatient: study / 3),
      accession: "A\(study)", studyUid: root, seriesUid: "\(root).\(series % 4)",
      instanceUid: "\(root).\(series % 4).\(file)", classUid: "1.2.840.10008.5.1.4.1.1.2",
      transferSyntax: "1.2.840.10008.1.2.1", modality: modality, bodyPart: part,
      age: "0\(draw(18...95))Y", sex: draw(0...1) == 0 ? "F" : "M",
      studyDate: "\(draw(2006...2025) * 10_000 + draw(1...12) * 100 + draw(1...28))",
      seriesDescription: "\(part) \(draw(1...5)) mm", instanceNumber: UInt32(file),
      plane: plane?[series % 4] ?? "", studyDescription: "\(modality) \(part) with contrast")
    var labels = study % 3 == 0 ? [Label(key: Label.diagnosis, value: "C\(draw(0...99))")] : []
    if series % 4 == 0 {
      let words = (0..<100).map { _ in
        Self.words[Int(pow(Double(Self.words.count), Double.random(in: 0..<1, using: &random))) - 1]
      }
      let sentences = stride(from: 0, to: words.count, by: 10).map {
        words[$0..<$0 + 10].joined(separator: " ")
      }
      labels.append(Label(key: Label.report, value: sentences.joined(separator: ". ")))
    }
    return FileMetadata(
      fileName: "IM\(file).dcm", format: "dicom", width: 512, height: 512, frames: 1,
      fileBytes: 526_000, fileDigest: [UInt8](repeating: 7, count: 32), labels: labels, dicom: dicom
    )
  }
}
