import Base
import ImagePipeline
import Keys
import Messages

/// An object's record from the masters, decrypted as far as the daemon's keys allow.
package struct OpenedRecord {
  /// The opened record, or nil if it does not open.
  let view: CaseView?
  package let object: CatalogueObject
  let pictureCount: Int
  /// The number of files according to the masters if the researchers' index leaves the record out,
  /// and otherwise nil.
  let leftOutFiles: Int?

  package init(_ record: ObjectRecord, id: ObjectID, keys: KeyRing) {
    pictureCount = record.pictures.count
    do {
      let opened = try CaseView(record, keys: keys)
      view = opened
      object = CatalogueObject(opened, isOwn: keys.isAt(record.site))
    } catch {
      view = nil
      object = CatalogueObject(id, unopened: record, error)
    }
    let absent = record.files.count { $0.isGone || $0.removedAtMilliseconds > 0 }
    let isLeftOut = keys.opensOnlyPseudonymised && view?.isLeftOut != false
    leftOutFiles = isLeftOut ? max(0, min(Int(record.fileCount), ObjectLimits.files) - absent) : nil
  }

  /// Whether searches may compare the pictures of the file with this number.
  package func compares(file number: UInt32) -> Bool {
    view?.visiblePictures.contains { $0.file == number } == true
  }
}

/// What an index needs to report a replay, in which masters send a row in an older version than
/// they did before: a callback, and the row versions that the index's predecessor knew.
package struct ReplayWatch: Sendable {
  let formerVersions: [ObjectID: [UInt8]]
  let report: @Sendable (RowName, _ isAccepted: Bool) -> Void

  /// Creates a watch for replays: rows that masters send in an older version than they did before.
  ///
  /// - Parameters:
  ///   - formerVersions: the encoded row versions of each object, from the old index that the new
  ///     one replaces; see ``CatalogueIndex/versions(ofObjectsIn:)``.
  ///   - report: gets the name of a replayed row, and whether the index accepts its older version.
  package init(
    formerVersions: [ObjectID: [UInt8]] = [:],
    report: @escaping @Sendable (RowName, _ isAccepted: Bool) -> Void = { _, _ in }
  ) {
    self.formerVersions = formerVersions
    self.report = report
  }
}
