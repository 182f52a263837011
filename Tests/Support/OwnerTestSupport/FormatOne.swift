import Base
import Dicom
import ImageOwner
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import SiteRules

/// Data as format 1 has them: without typed rows, and with the patient that follows from Patient ID
/// and birth date.
extension OwnerFixture {
  @discardableResult
  package func storeInFormatOne(
    _ file: [UInt8], labels: [Label] = [], into collection: String = "default",
    change: (inout PreparedFile) -> Void = { _ in }
  ) async throws -> StoreReply {
    let object = try await TestObject([file], labels: labels, into: collection, change: change)
    try await network.site().put(object)
    var reply = StoreReply(fileID: object.fileIDs[0].bytes)
    reply.seriesID = object.lineage.series.bytes
    reply.studyID = object.lineage.study.bytes
    reply.patientID = object.lineage.patient.bytes
    return reply
  }

  @discardableResult
  package func studyInFormatOne(_ number: Int, of person: Person) async throws -> StoreReply {
    let own: Person = [.studyUID: "1.8.\(number)", .accession: "A\(number)"]
    return try await storeInFormatOne(slice(number, own.with(person)).file())
  }

  /// Leaves only the removed copies of replaced and removed files.
  package func forgetTombstones() async throws {
    let request = ReadRowsRequest(selection: .type(Tombstones.rowType.number))
    for row in try await owner.rows.read(request, .background()).rows {
      try await network.site().change(row.name, .derive) { $0.set(Tombstones(), parent: nil) }
    }
  }
}
