import Base
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

extension Draft {
  /// Returns the studies from which the rows take stored files to another patient. Files that get
  /// their first patient from a label do not count.
  ///
  /// - Parameter record: the object that is stored with the rows.
  func studiesChangingPatient(by rows: [PlainRow], storing record: ObjectRecord?) -> [StudyID] {
    let studies = rows.compactMap { row -> StudyID? in
      let old = before(row.name)
      switch row.name.kind {
      case .study:
        let isMoved = !RowField.parent.isEqual(row, old)
        return isMoved && !old.content.patient.isEmpty ? StudyID(row.name.id) : nil
      case .series:
        let study = before(RowName(.study, old.facts.parent))
        let patient = self[RowName(.study, row.facts.parent)].facts.parent
        let isMoved = row.facts.parent != old.facts.parent && patient != study.facts.parent
        return isMoved && !study.content.patient.isEmpty ? StudyID(old.facts.parent) : nil
      case .object:
        guard let object = found.object(of: row.name) else { return nil }
        let removed = Set(row.facts.removed).subtracting(old.facts.removed)
        if removed.isEmpty { return nil }
        let copies = found.files(of: object).filter { removed.contains($0.file.number) }
        let former = before(.study(object.lineage.study))
        let studies = successors(of: copies, storing: record).compactMap(lineage(of:))
          .map { self[.study($0.study)] }
        let isCorrected = changesBirthDates(of: object.lineage.patient)
        let isMoved = studies.contains { isCorrected || !RowField.parent.isEqual($0, former) }
        return isMoved ? object.lineage.study : nil
      default: return nil
      }
    }
    return Set(studies).sorted()
  }

  /// Whether a patient with a birth date gets another one, or loses one.
  private func changesBirthDates(of id: PatientID) -> Bool {
    let dates = [before(.patient(id)), self[.patient(id)]].map { row in
      Set(row.value(PatientRecord.self)?.confirmed.map(\.birthDate) ?? []).subtracting([""])
    }
    return !dates[0].isEmpty && dates[0] != dates[1]
  }

  /// Returns the series of the files that take the places of these copies.
  private func successors(of copies: [FileCopy], storing record: ObjectRecord?) -> Set<SeriesID> {
    var series = Set(copies.compactMap { rival(of: $0)?.object.lineage.series })
    let instances = Set(copies.map(\.file.instanceToken)).subtracting([[]])
    if let record, record.files.contains(where: { instances.contains($0.instanceToken) }),
      let new = SeriesID(self[RowName(.object, record.objectID)].facts.parent)
    {
      series.insert(new)
    }
    return series
  }
}
