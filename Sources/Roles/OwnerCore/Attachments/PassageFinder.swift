import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// Derives the passages of a draft by comparing its rows with the stored ones. So they do not
/// depend on the method that has changed the rows.
struct PassageFinder {
  private typealias Place = Passage.Place

  /// A passage before its event is known.
  private struct Way {
    let from: Place
    let to: Place
    var replacements: [Passage.Replacement] = []
    /// The metadata of one of the files before the passage, and of one after it.
    let old: FileMetadata
    let new: FileMetadata
  }

  /// One end of a passage.
  private struct Person {
    let id: PatientID
    let record: PatientRecord
    /// What the files state.
    let stated: PatientAlias
  }

  let draft: Draft
  let isUndo: Bool

  func passages() async throws -> [Passage] {
    let rows = draft.changes.filter { $0.version > 0 }
    let replaced = replacements(in: rows.filter { $0.name.kind == .object })
    var moved = moves(in: rows.filter { $0.name.kind == .study || $0.name.kind == .series })
    if replaced.isEmpty, moved.isEmpty { return [] }

    let register = PatientRegister(draft)
    let ends = (replaced + moved).filter { $0.from.patient != $0.to.patient }
    try await register.load(Set(ends.map(\.to.patient)).filter { register[$0] == nil })

    var passages: [Passage] = []
    // The files of a correction say best whether their study keeps its person.
    var events: [StudyID: StudyEvent] = [:]
    for way in replaced {
      var found = event(of: way)
      if found == .correction, try await passesBetweenTwins(way) { found = .otherPerson }
      passages.append(passage(way, found == .merge ? .correction : found))
      let study = way.from.study
      guard study == way.to.study, events[study] != .otherPerson else { continue }
      events[study] = found
      if found == .otherPerson, !moved.contains(where: { $0.from == whole(way.from) }) {
        moved.append(Way(from: whole(way.from), to: whole(way.to), old: way.old, new: way.new))
      }
    }
    let moves = moved.map { way -> Passage in
      let known = way.from.series == nil ? events[way.from.study] : nil
      return passage(way, known ?? event(of: way))
    }
    return moves + passages
  }

  private func whole(_ place: Place) -> Place {
    Place(patient: place.patient, study: place.study, series: nil)
  }

  private func passage(_ way: Way, _ event: StudyEvent) -> Passage {
    Passage(
      event: event, from: way.from, to: way.to, replacements: way.replacements, described: way.new,
      isUndo: isUndo)
  }

  // MARK: Ways

  /// Returns the studies that get another patient or lose a Patient ID, and the series that get
  /// another study.
  private func moves(in rows: [PlainRow]) -> [Way] {
    let moved = rows.filter { row in
      let old = draft.before(row.name)
      return !RowField.parent.isEqual(row, old)
        || !old.facts.consents.allSatisfy(row.facts.consents.contains)
    }
    if moved.isEmpty { return [] }
    var samples: [[UInt8]: FoundObject] = [:]
    for object in draft.found.all where object.view != nil {
      for id in [object.lineage.study.bytes, object.lineage.series.bytes]
      where samples[id] == nil || object.view?.visibleFiles != 0 {
        samples[id] = object
      }
    }
    return moved.compactMap { row -> Way? in
      let series = row.name.kind == .series ? SeriesID(row.name.id) : nil
      let old = series == nil ? row.name.id : draft.before(row.name).facts.parent
      let new = series == nil ? row.name.id : row.facts.parent
      guard let from = place(draft.before(RowName(.study, old)), series),
        let to = place(draft[RowName(.study, new)], series)
      else { return nil }
      let files = samples[row.name.id]?.common ?? FileMetadata()
      return Way(from: from, to: to, old: files, new: files)
    }
  }

  private func place(_ study: PlainRow, _ series: SeriesID?) -> Place? {
    guard let id = StudyID(study.name.id), let patient = PatientID(study.facts.parent) else {
      return nil
    }
    return Place(patient: patient, study: id, series: series)
  }

  /// Returns the removed copies whose place an arriving, a restored or a renamed file takes.
  private func replacements(in rows: [PlainRow]) -> [Way] {
    var ways: [Way] = []
    var indices: [[Place]: Int] = [:]
    func add(_ copy: FileCopy, _ new: PassageWork.Successor?, instance: [UInt8]) {
      guard let new, let lineage = draft.lineage(of: new.series) else { return }
      let old = copy.object.lineage
      let from = Place(patient: old.patient, study: old.study, series: old.series)
      let to = Place(patient: lineage.patient, study: lineage.study, series: lineage.series)
      let index = indices[[from, to]] ?? ways.count
      if index == ways.count {
        indices[[from, to]] = index
        ways.append(Way(from: from, to: to, old: copy.object.common, new: new.described))
      }
      ways[index].replacements.append(
        Passage.Replacement(old: copy, new: new.file, instance: instance))
    }
    for row in rows {
      guard let object = draft.found.object(of: row.name) else { continue }
      let removed = Set(row.facts.removed).subtracting(draft.before(row.name).facts.removed)
      if removed.isEmpty { continue }
      for copy in draft.found.files(of: object) where removed.contains(copy.file.number) {
        let new = draft.passages.arriving[copy.file.fileID] ?? successor(draft.rival(of: copy))
        add(copy, new, instance: copy.file.instanceToken)
      }
    }
    for pair in draft.passages.renamed {
      add(pair.old, successor(pair.new), instance: pair.new.file.instanceToken)
    }
    return ways
  }

  private func successor(_ stored: FileCopy?) -> PassageWork.Successor? {
    guard let stored, let file = FileID(stored.file.fileID) else { return nil }
    return PassageWork.Successor(
      file: file, series: stored.object.lineage.series, described: stored.object.common)
  }

  // MARK: Events

  private func event(of way: Way) -> StudyEvent {
    let old = person(way.from.patient, draft.before(.patient(way.from.patient)), way.old)
    let new = person(way.to.patient, draft[.patient(way.to.patient)], way.new)
    let areCorrected = !way.replacements.isEmpty
    let forward = event(from: old, to: new, areCorrected: areCorrected)
    // The undo of a merge or of an identification brings no stranger either.
    guard forward == .otherPerson, isUndo else { return forward }
    return event(from: new, to: old, areCorrected: areCorrected)
  }

  /// Whether a slip in the given name takes files from one stored patient to another, and both have
  /// studies of their own. These may be twins such as Lena and Lina.
  private func passesBetweenTwins(_ way: Way) async throws -> Bool {
    guard way.from.patient != way.to.patient, draft.before(.patient(way.to.patient)).version > 0
    else { return false }
    let old = PatientAlias(id: way.old.patient.id, of: way.old.dicom)
    let new = PatientAlias(id: way.new.patient.id, of: way.new.dicom)
    guard PatientMatch.mends(old, to: new),
      !PatientMatch.provesPerson(
        from: old, to: new, of: PatientRecord(aliases: [old]), joining: nil, isSole: true)
    else { return false }
    let register = PatientRegister(draft)
    try await register.loadObjects(of: [way.from.patient, way.to.patient])
    let corrected = register.objects(of: way.to.patient).filter {
      PatientMatch.fits(PatientAlias(id: $0.common.patient.id, of: $0.common.dicom), old)
    }
    let passed = Set(corrected.map(\.lineage.study) + [way.from.study, way.to.study])
    return [way.from.patient, way.to.patient].allSatisfy {
      !register.studies(of: $0).isSubset(of: passed)
    }
  }

  private func person(_ id: PatientID, _ row: PlainRow, _ files: FileMetadata) -> Person {
    let stated = PatientAlias(id: files.patient.id, of: files.dicom)
    // A patient of format 1 may lack a row.
    let record = row.value(PatientRecord.self) ?? PatientRecord(aliases: [stated])
    return Person(id: id, record: record, stated: stated)
  }

  /// - Parameter areCorrected: whether other files replace the former ones.
  private func event(from old: Person, to new: Person, areCorrected: Bool) -> StudyEvent {
    let register = PatientRegister(draft)
    // The files of a study that staff have moved do not speak for its patient.
    let isStated = areCorrected && old.record.alias(fitting: old.stated) != nil
    let isMerged =
      new.record.formerIDs.contains(old.id.bytes)
      || register.survivor(of: old.id) == register.survivor(of: new.id)
    if isMerged {
      // A patient with one study takes the name of its correction, which may be that of a twin.
      if isStated, new.record.alias(fitting: old.stated) == nil,
        PatientMatch.namesSibling(old.stated, new.stated)
      {
        return .otherPerson
      }
      if old.id == new.id { return .correction }
      // Only staff can say that the statements at a study that was split off are about this person.
      return areCorrected && old.record.isNameless ? .otherPerson : .merge
    }
    if register.areStrangers(old.id, new.id) { return .otherPerson }
    if isStated, PatientMatch.mends(old.stated, to: new.stated) { return .correction }
    return PatientMatch.identifies(old.record, as: new.record) ? .correction : .otherPerson
  }
}
