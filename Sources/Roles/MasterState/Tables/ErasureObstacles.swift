import Base
import Messages
import SQLite

/// Finds out whether masters must refuse an order that they have not begun.
extension ErasureScope {
  /// Whether the order would take a held file, or something else than the officers have seen.
  func isRefused() throws -> Bool {
    if order.unknownShadows { return try !heldSites().isEmpty }
    return try hasChangedPatient() || hasChangedStudy()
      || !holdTable(of: order.site).ids(against: order).isEmpty
  }

  /// Whether a study that was listed as due has got or lost a file, or has another patient.
  private func hasChangedStudy() throws -> Bool {
    if order.dueDigest.isEmpty { return false }
    let marks = try order.subjectIDs.map { study in
      let entries = try objects(of: study).compactMap(objectTable.entry(_:))
      return DueList.mark(
        study: study, patient: entries.first?.patient?.bytes ?? [],
        visible: entries.reduce(0) { $0 + $1.visibleFiles },
        kept: entries.reduce(0) { $0 + $1.keptFiles })
    }
    return DueList.digest(of: marks) != order.dueDigest
  }

  /// Returns the objects of the order's subjects, and the held objects elsewhere from which the
  /// order takes replaced copies.
  func reachedObjects(_ holds: HoldTable) throws -> Set<ObjectID> {
    let subjects = order.subjectIDs + order.patients.flatMap(\.studyIDs)
    let whole = Set(try subjects.flatMap(objects(of:)))
    var reached = whole.union(try subjects.flatMap(copies(ofFile:)).map(\.objectID))
    var former = Set(order.patients.flatMap(\.formerObjects).compactMap { ObjectID($0) })
    former.formUnion(
      try order.patients.flatMap(\.formerFiles).flatMap(copies(ofFile:)).map(\.objectID))
    former.formUnion(try formerPictures().map(\.objectID))
    for id in Set(patients).subtracting(order.patients.map(\.patientID)) {
      for study in try departures(.study, from: id) where try isCorrected(study) {
        former.formUnion(try objects(of: study.id))
      }
    }
    // Few objects have removed files, whereas the subjects may have a million instances.
    let named = Set(order.subjectIDs)
    for entry in try objectsWithRemovedFiles() where try !holds.ids(over: [entry.id]).isEmpty {
      let successors = try fileTable.files(of: entry).filter { $0.isKept && !$0.isVisible }
        .flatMap { try fileTable.copies(named: $0.instanceToken, at: order.site) }
      if former.contains(entry.id)
        || successors.contains(where: {
          whole.contains($0.objectID) || named.contains($0.file.fileID)
        })
      {
        reached.insert(entry.id)
      }
    }
    return reached
  }

  private func objectsWithRemovedFiles() throws -> [ObjectEntry] {
    try objectTable.entries(
      from: """
        objects o WHERE +site = ?
          AND number IN (SELECT object FROM removals INDEXED BY removals_by_age WHERE NOT gone)
        """, [.text(order.site)])
  }
}
