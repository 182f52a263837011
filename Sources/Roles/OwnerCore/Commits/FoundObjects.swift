import Base
import ImagePipeline
import Keys
import Messages
import RPC
import SiteMessages

/// The objects and files that the lookups of a draft have returned.
package struct FoundObjects {
  private var objects: [ObjectID: FoundObject] = [:]
  private var matches: [[UInt8]: NameMatch] = [:]
  /// The files that are not gone, by the id of their object and by their number.
  private var files: [ObjectID: [UInt32: ObjectFile]] = [:]
  /// The object and the number of each copy of a file, by file id and by instance token.
  private var places: [[UInt8]: [(object: ObjectID, number: UInt32)]] = [:]

  package mutating func add(_ new: [FoundObject], _ matches: [NameMatch], for names: [[UInt8]]) {
    for object in new {
      objects[object.id] = objects[object.id] ?? object
      for file in object.record.files where !file.isGone {
        let known = files[object.id]?[file.number]
        if known?.sealed == nil { files[object.id, default: [:]][file.number] = file }
        for name in [file.fileID, file.instanceToken] where known == nil && !name.isEmpty {
          places[name, default: []].append((object.id, file.number))
        }
      }
    }
    for (index, parts) in Dictionary(grouping: matches, by: \.index) where index < names.count {
      var match = parts[0]
      match.objectIDs = parts.flatMap(\.objectIDs)
      self.matches[names[Int(index)]] = match
    }
  }

  package func match(_ name: [UInt8]) -> NameMatch { matches[name] ?? NameMatch() }

  /// Returns how many studies, series and files an id or a token covers, without removed files.
  package func counts(_ name: [UInt8]) -> SubjectCounts { match(name).counts ?? SubjectCounts() }

  /// Returns the objects that the masters list for an id or a token. The caller must verify them.
  package func objects(named name: [UInt8]) -> [FoundObject] {
    match(name).objectIDs.compactMap { ObjectID($0) }.compactMap { objects[$0] }
  }

  package func objects(of subject: Subject) -> [FoundObject] {
    if subject.level == .file { return copies(subject.bytes).map(\.object) }
    return objects(named: subject.bytes).filter { $0.lineage.subjects.contains(subject) }
  }

  /// All loaded objects, in the order of their ids.
  package var all: [FoundObject] { objects.values.sorted { $0.id < $1.id } }

  package func object(_ id: ObjectID) -> FoundObject? { objects[id] }

  /// Returns the loaded object that has the id of this row.
  package func object(of row: RowName) -> FoundObject? { ObjectID(row.id).flatMap { objects[$0] } }

  /// Returns the loaded files of an object, including removed ones.
  package func files(of object: FoundObject) -> [FileCopy] {
    (files[object.id] ?? [:]).values.map { FileCopy(object: object, file: $0) }
  }

  /// Returns the loaded files that have this id or instance token, including removed ones.
  package func copies(_ name: [UInt8]) -> [FileCopy] {
    (places[name] ?? []).compactMap { place in
      guard let object = objects[place.object], let file = files[place.object]?[place.number] else {
        return nil
      }
      return FileCopy(object: object, file: file)
    }
  }
}

/// An object of the owner's site that a lookup has returned.
package final class FoundObject: Sendable {
  package let id: ObjectID
  package let record: ObjectRecord
  /// The opened record, or nil if it does not open. Such an object can only be removed or repaired.
  package let view: CaseView?
  package let lineage: Lineage

  /// Opens a record as far as possible. Returns nil if it lacks a valid id, or the row of its
  /// object, series or study.
  init?(_ record: ObjectRecord, keys: KeyRing) {
    func parent(_ kind: RowKind, _ id: [UInt8]) -> [UInt8] {
      record.rows.first { $0.kind == kind && $0.id == id }?.facts?.parent ?? []
    }
    guard let id = ObjectID(record.objectID), let series = SeriesID(parent(.object, id.bytes)),
      let study = StudyID(parent(.series, series.bytes)),
      let patient = PatientID(parent(.study, study.bytes))
    else { return nil }
    self.id = id
    self.record = record
    view = try? CaseView(record, keys: keys)
    lineage = Lineage(patient: patient, study: study, series: series)
  }

  package var row: RowName { RowName(.object, record.objectID) }

  /// The metadata that the object's files have in common, without stored labels.
  package var common: FileMetadata { view?.summary.common ?? FileMetadata() }
}

/// A file in an object. A file that was removed and stored again has several copies.
package struct FileCopy: Sendable {
  package let object: FoundObject
  package let file: ObjectFile

  /// The file's verified description, or nil if it was not looked up or does not open.
  package var opened: OpenedFile? { try? object.view?.open(file) }
}
