import Base
import ImagePipeline
import Keys
import MasterState
import Messages
import Terminal

/// Names the series that a gap in the journal affects, and discards their outdated search data
/// (docs/design/archive.md, section 6).
struct GapSurvey {
  let builder: StateBuilder
  let staged: StagedFacts
  let keys: KeyRing
  let findings: Findings

  private struct Place: Hashable {
    let site: String
    let series: SeriesID
  }

  func run() throws {
    var faults: [Place: Set<String>] = [:]
    for broken in try builder.brokenSeries(staged) {
      faults[Place(site: broken.site, series: broken.series), default: []].insert(
        broken.lacksObject
          ? "files are missing, so upload the series again"
          : "its keys or its patient are missing, so upload the series again")
    }
    var last: ObjectID?
    while case let entries = try builder.objectTable.entries(after: last, limit: 200),
      !entries.isEmpty
    {
      try Task.checkCancellation()
      findings.progress.show("looking for the series that the gap affects")
      last = entries.last?.id
      for entry in entries {
        guard try resetsPictures(of: entry), let series = entry.series else { continue }
        faults[Place(site: entry.site, series: series), default: []].insert(
          "its search data is lost, and a restored cluster computes it again")
      }
    }
    for (place, texts) in faults.sorted(by: { $0.key.series < $1.key.series }) {
      try report(texts.sorted(), at: place)
    }
    findings.remark(
      "a gap can also hide whole uploads, labels, removals and objections, which leave no trace;"
        + " compare with the audit")
  }

  /// Discards an object's search data if a part is missing, or if its parts come from different
  /// times. The seals show that: a descriptor opens only with the code that it was computed with.
  private func resetsPictures(of entry: ObjectEntry) throws -> Bool {
    guard let record = try builder.record(of: entry, staged),
      let view = try? CaseView(record, keys: keys)
    else { return false }
    let cipher = view.pictureCipher()
    let gone = Set(record.files.filter(\.isGone).map(\.number))
    let isSound = try zip(record.pictures, builder.pictureTable.pictures(of: entry)).allSatisfy {
      picture, stored in
      cipher.descriptor(of: picture) != nil && picture.embeddingMark == stored.embeddingMark
        && !gone.contains(picture.file)
        && picture.code.map { keys.key(.index, version: $0.indexKeyVersion) != nil } ?? true
    }
    let wanted =
      (record.pictures.isEmpty ? KeySlices.uploaded(in: view) : record.pictures.map(\.index))
      .filter { !gone.contains($0.file) }
    guard !isSound || wanted.count != record.pictures.count else { return false }
    try builder.resetPictures(of: entry, to: wanted, keys: keys)
    return true
  }

  private func report(_ faults: [String], at place: Place) throws {
    let study = try builder.study(of: place.series, at: place.site)
    let id = study?.facts.flatMap { PatientID($0.parent) }
    let patient =
      study.flatMap { try? RowCipher(site: place.site, keys: keys).open($0) }?.content.patient ?? ""
    let name = patient.isEmpty ? id?.shortID ?? "unknown" : patient
    findings.report(
      "the gap affects site \(place.site), patient \(name), series \(place.series.shortID): "
        + faults.joined(separator: "; "),
      [
        "site": .string(place.site), "patient": .string(patient),
        "patient_id": .string(id?.description ?? ""),
        "series_id": .string(place.series.description),
      ])
  }
}
