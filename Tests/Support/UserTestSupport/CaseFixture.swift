import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import Testing

/// A DICOM file with the picture `index`. Each patient has one study with one series.
package func scan(
  _ index: Int, patient: Int, _ changes: KeyValuePairs<DicomTag, String> = [:]
) throws -> [UInt8] {
  var set = try DicomObject(TestImages.dicom(index)).dataSet
  let texts: [DicomTag: String] = [
    .patientID: "ID-\(patient)", .patientName: "Name^\(patient)", .studyUID: "1.2.\(patient)",
    .seriesUID: "1.3.\(patient)", .instanceUID: "1.4.\(patient).\(index)", .bodyPart: "HEAD",
    .instanceNumber: "\(index)", .age: "054Y", .sex: "F", .modality: "MR",
    .classUID: "1.2.840.10008.5.1.4.1.1.4",
  ]
  for (tag, text) in Array(texts) + changes { set.set(tag, text) }
  return set.file()
}

extension UserFixture {
  package func similar(_ file: [UInt8]) async throws -> DataSet {
    let gateway = try network.channel(to: server.address, of: .imageUser, as: .gateway, "pacs-1")
    defer { gateway.close() }
    let call = try await gateway.open(ImageUserMethods.similar, options)
    try await call.send(SimilarHeader(fileBytes: UInt64(file.count)))
    try await call.send(bulk: file)
    try await call.finishSending()
    let header = try #require(try await call.receiveMessage())
    return try DicomObject(await call.receiveBulk(count: header.fileBytes, maximum: 1 << 24))
      .dataSet
  }

  /// Stores slices of a patient's series as one object.
  @discardableResult
  package func store(
    slices: ClosedRange<Int>, patient: Int, _ changes: KeyValuePairs<DicomTag, String> = [:]
  ) async throws -> TestObject {
    try await site.store(slices.map { try scan($0, patient: patient, changes) })
  }
}
