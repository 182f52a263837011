import Base
import Keys
import Messages
import SQLite

/// The summary of an object that masters can read without decoding its record: its site, series,
/// study and patient, its consents and collection, and its numbers of files.
///
/// Invariant: the variable fields follow from the object's files and rows. `ObjectTable.refresh`
/// sets them.
package struct ObjectEntry: Sendable, Equatable {
  /// The object's key in the tables. Later objects have higher numbers.
  let number: Int64
  package let id: ObjectID
  package let site: String
  let storedAt: Timestamp
  /// The object's series. Like the study and the patient, it is nil only after a restore from a
  /// damaged journal, which has lacked a row or a valid id.
  package let series: SeriesID?
  /// The tokens in the object's record, by which an owner can look it up.
  let tokens: [[UInt8]]
  var study: StudyID?
  var patient: PatientID?
  var consents: [ConsentToken]
  var isWithheld: Bool
  /// The collection through which other sites may open the object now, or empty if there is none.
  var share: String
  /// The number of the object's files that can still be decrypted, including removed ones.
  package var keptFiles: Int
  /// The number of the object's files that are neither removed nor erased.
  package var visibleFiles: Int
  /// The encoded `Coding` of the object's pictures, or empty if they have no hash codes.
  var coding: [UInt8]

  static let columns = """
    o.number, o.object_id, o.site, stored_at, o.series, tokens, o.study, o.patient, consents,
    withheld, share, kept, visible, coding
    """

  init(_ row: Database.Row) throws(DatabaseError) {
    number = row.integer(0)
    id = try row.objectID(1)
    site = row.text(2)
    storedAt = row.time(3)
    series = SeriesID(row.blob(4))
    tokens = Self.tokens(in: row.blob(5))
    study = StudyID(row.blob(6))
    patient = PatientID(row.blob(7))
    consents = Self.tokens(in: row.blob(8)).compactMap { ConsentToken($0) }
    isWithheld = row.integer(9) != 0
    share = row.text(10)
    keptFiles = Int(row.integer(11))
    visibleFiles = Int(row.integer(12))
    coding = row.blob(13)
  }

  var collection: CollectionName { CollectionName(site: site, stated: share) }

  /// The names of the rows that apply to all files of the object. The rows of consents and labels
  /// need not exist.
  var rowNames: [RowName] {
    var names = [RowName(.object, id.bytes)]
    if let series { names.append(RowName(.series, series.bytes)) }
    if let study { names.append(RowName(.study, study.bytes)) }
    names += consents.map { RowName(.consent, $0.bytes) }
    let subjects: [[UInt8]?] = [patient?.bytes, study?.bytes, series?.bytes]
    return names + subjects.compactMap { $0.map { RowName(.labels, $0) } }
  }

  private static func tokens(in bytes: [UInt8]) -> [[UInt8]] {
    stride(from: 0, to: bytes.count, by: ObjectLimits.tokenBytes).map {
      Array(bytes[$0...].prefix(ObjectLimits.tokenBytes))
    }
  }
}
