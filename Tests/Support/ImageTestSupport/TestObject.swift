import Base
import Cases
import ImageEncoder
import ImagePipeline
import Keys
import Messages
import PictureReading
import RPC
import Similarity
import SiteMessages
import SiteRules

/// An object with the first versions of its rows, sealed without an owner and without a master.
public struct TestObject: Sendable {
  /// As in an upload.
  public var record: ObjectRecord
  public var bytes: [UInt8]
  /// The rows of object, series and study, and the labels of the series if it has any.
  public var rows: [PlainRow]
  public let lineage: Lineage
  /// In the order of the given files.
  public let fileIDs: [FileID]
  private let keys: KeyRing

  /// - Parameters:
  ///   - files: of one series.
  ///   - labels: for the series. `patient` and `study` place a file that is not DICOM.
  ///   - encoder: embeds the key slices.
  ///   - change: alters each file before it is sealed.
  public init(
    _ files: [[UInt8]], name: String = "a.png", labels: [Label] = [], site: String = "main",
    keys: KeyRing? = nil, into collection: String = CollectionName.defaultName,
    model: HashModel? = nil, encoder: EncoderModel? = nil, pseudonymises: Bool = true,
    isSynthetic: Bool = true,
    change: (inout PreparedFile) throws -> Void = { _ in }
  ) async throws {
    let keys = keys ?? TestImages.keys(site: site)
    let model = try model ?? TestImages.model()
    let naming = try SiteNaming(site: site, keys: keys)
    var prepared = try files.map { bytes in
      let file = try IncomingFile(bytes: bytes, path: name, labels: labels)
      // A few files are described in this process, which saves the start of a reader.
      let job = files.count <= 8 ? ReadJob(.indexed, model: model) : file.job(with: model)
      let reading = try PictureReader.read(bytes, job.keyed(by: naming.pixelDigestKey))
      return try PreparedFile(
        file, reading, naming: naming, pseudonymises: pseudonymises, isSynthetic: isSynthetic)
    }
    for index in prepared.indices { try change(&prepared[index]) }
    let sealed = try await ObjectSealer(site: site, model: model, keys: keys)
      .seal(prepared, by: .forTests)
    var bytes: [UInt8] = []
    try await sealed.forEachPiece { bytes += $0 }
    self.bytes = bytes
    self.keys = keys
    record = sealed.record
    fileIDs = prepared.map(\.id)
    lineage = naming.lineage(of: prepared[0].labelledMetadata)
    rows = Self.rows(of: sealed, prepared[0], lineage, naming, collection: collection.asInRow)
    guard let encoder else { return }
    let view = try CaseView(answer(), keys: keys)
    let byID = Dictionary(uniqueKeysWithValues: zip(fileIDs.map(\.bytes), files))
    let ordered = record.files.compactMap { byID[$0.fileID] }
    record.pictures = try await ObjectCoder(view, by: .forTests) { .whole(ordered[Int($0)]) }
      .embedded(
        KeySlices.chosen(among: [view], encoder: encoder.id)[0], by: PictureEncoder(encoder)
      ).pictures
  }

  private static func rows(
    of sealed: SealedObject, _ file: PreparedFile, _ lineage: Lineage, _ naming: SiteNaming,
    collection: String
  ) -> [PlainRow] {
    var object = PlainRow(RowName(.object, sealed.record.objectID))
    object.facts = RowFacts(parent: lineage.series.bytes)
    object.shareUnchecked(in: collection)
    object.objectKey = sealed.key
    var series = PlainRow(RowName(.series, lineage.series.bytes))
    series.facts = RowFacts(parent: lineage.study.bytes, collection: collection)
    let patients = file.labelledMetadata.patientIDs
    let consents =
      patients.isEmpty
      ? [naming.consentToken(unnamed: lineage.study)] : patients.map { naming.consentToken($0) }
    var study = PlainRow(RowName(.study, lineage.study.bytes))
    study.facts = RowFacts(parent: lineage.patient.bytes, consents: consents.map(\.bytes))
    study.content.patient = patients.first ?? ""
    var labels = PlainRow(RowName(.labels, lineage.series.bytes))
    labels.content.labels = file.labels.filter { $0.key != Label.patient }
    let command = PlainRow.Command(.store, by: "test")
    return ([object, series, study] + (labels.content.labels.isEmpty ? [] : [labels]))
      .map { $0.next(by: command) }
  }

  /// The record with its rows and all descriptions, for the own site and for others.
  public func answer() throws -> ObjectRecord {
    var answer = record
    answer.rows = try RowCipher(site: record.site, keys: keys).commit(of: rows).rows
    for number in answer.files.indices {
      answer.files[number].sealed = try FileDescription(decoding: part(number))
      answer.files[number].sealedBytes = UInt64(content(of: number).count)
    }
    return answer
  }

  /// The encrypted content of the file with a number.
  public func content(of number: Int) -> [UInt8] { part(record.files.count + number) }

  private func part(_ index: Int) -> [UInt8] {
    let start = Int(record.partBytes[..<index].reduce(0, +))
    return Array(bytes[start...].prefix(Int(record.partBytes[index])))
  }
}

extension String {
  /// A row states the default collection as an empty text.
  var asInRow: String { self == CollectionName.defaultName ? "" : self }
}

extension PlainRow {
  /// Puts the row into a collection whatever its files are, as a careless owner would.
  mutating func shareUnchecked(in collection: String) {
    let harmless = SiteRules.Gate.Case(FileMetadata(), isWithheld: false, pixels: .admitted)
    guard let permit = try? SiteRules.Gate.decide(harmless, for: .research).get() else { return }
    share(in: collection, permit)
  }
}
