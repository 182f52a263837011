import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// What a DICOM file says about its patient's ids, besides the values in its summary.
public struct StatedIDs: Sendable {
  /// The Issuer of Patient ID, or empty.
  public private(set) var issuer = ""
  /// The Other Patient IDs, as unconfirmed aliases.
  public private(set) var others: [PatientAlias] = []

  /// The length of a DICOM id, in the bytes of any script.
  private static let idBytes = 256

  public init() {}

  public init(_ set: DataSet) {
    func issuerOf(_ item: DataSet) -> String {
      item.string(.issuer)?.shortened(toBytes: Self.idBytes) ?? ""
    }
    issuer = issuerOf(set)
    let limit = PatientRecord.Limits.unconfirmedAliases
    let items = set.items(DicomTag(0x0010, 0x1002, .sq)).prefix(4 * limit)
    let retired = set.string(DicomTag(0x0010, 0x1000, .lo))?.split(separator: "\\") ?? []
    let all =
      items.map { (id: $0.string(.patientID) ?? "", issuer: issuerOf($0)) }
      + retired.prefix(4 * limit).map { (id: String($0), issuer: "") }
    others = Array(
      all.map {
        PatientAlias(issuer: $0.issuer, id: PatientTraits.id(from: $0.id), isUnconfirmed: true)
      }
      .filter { (1...Self.idBytes).contains($0.id.utf8.count) }.prefix(limit))
  }
}
