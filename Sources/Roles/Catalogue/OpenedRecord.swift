import Base
import ImagePipeline
import Keys
import Messages

/// A record from the masters, opened as far as possible.
package struct OpenedRecord {
  /// Absent if the record does not open.
  let view: CaseView?
  package let object: CatalogueObject
  let pictureCount: Int
  /// The number of files according to the masters, if researchers get none of them.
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
    let isLeftOut = keys.opensOnlyPseudonymised && view?.isWithheld != false
    leftOutFiles = isLeftOut ? max(0, min(Int(record.fileCount), ObjectLimits.files) - absent) : nil
  }
}

/// Learns of rows that masters send in an older version than before.
package struct ReplayWatch: Sendable {
  let formerVersions: [ObjectID: [UInt8]]
  let report: @Sendable (RowName, _ isAccepted: Bool) -> Void

  /// - Parameter formerVersions: from the index that a new listing replaces.
  package init(
    formerVersions: [ObjectID: [UInt8]] = [:],
    report: @escaping @Sendable (RowName, _ isAccepted: Bool) -> Void = { _, _ in }
  ) {
    self.formerVersions = formerVersions
    self.report = report
  }
}
