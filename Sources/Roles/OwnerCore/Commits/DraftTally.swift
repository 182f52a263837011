import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// What a draft does to reports and patients. Its rows are compared with their stored versions.
struct DraftTally {
  private(set) var tally = ChangeTally()
  /// Hashes of the labels that the caller adds, of the patients whom it changes, and of its
  /// corrections. Later drafts of the same day look them up.
  private(set) var marks: [Int] = []
  /// The replaced files that the daily limit does not count. A PACS corrects the patient or the
  /// order of a study in all its files, and that counts as one.
  private(set) var sparedFiles: UInt64 = 0
  private let draft: Draft
  private let author: String

  /// The labels of a diagnosis that change when a later result confirms it.
  private static let detailKeys = [Label.source, Label.date, Label.system, Label.withdrawn]

  /// - Parameter isMarked: whether an earlier draft of this day has left a mark.
  init(
    of rows: [PlainRow], in draft: Draft, _ kind: DraftKind, by author: String,
    isMarked: (Int) -> Bool
  ) {
    self.draft = draft
    self.author = author
    switch kind {
    case .job: break
    case .results: countResults(in: rows, isMarked)
    case .patients where draft.patients.isAnnounced:
      let merged = draft.patients.rewritten.count { Self.isMerged(draft[.patient($0)]) }
      tally.merges = UInt64(merged)
      tally.renames = UInt64(draft.patients.rewritten.count - merged)
    case .patients:
      countPassages(isMarked)
      countCorrections(isMarked)
    case .other:
      let stores = rows.contains { $0.name.kind == .object && $0.version == 1 }
      if stores, draft.context.isFromGateway { tally.routine = 1 }
    }
  }

  private mutating func countResults(in rows: [PlainRow], _ isMarked: (Int) -> Bool) {
    var changed: Set<[UInt8]> = []
    var rewritten: Set<[UInt8]> = []
    var withOlderLoss: Set<[UInt8]> = []
    for row in rows where row.name.kind == .labels {
      let object = Subject(row.name.id).flatMap { draft.found.objects(of: $0).first }
      let study = object?.lineage.study.bytes ?? row.name.id
      let before = statements(in: draft.before(row.name))
      let after = statements(in: row)
      marks += after.subtracting(before)
      let lost = before.subtracting(after)
      changed.insert(study)
      if !lost.isEmpty { rewritten.insert(study) }
      if !lost.allSatisfy(isMarked) { withOlderLoss.insert(study) }
    }
    tally.routine = UInt64(changed.count - rewritten.count)
    tally.reports = UInt64(rewritten.count)
    tally.ownReports = UInt64(rewritten.count - withOlderLoss.count)
  }

  /// Returns the marks of the final reports and the diagnoses in a row. Only their texts count, so
  /// a message cannot hide a loss behind its status or its date.
  private func statements(in row: PlainRow) -> Set<Int> {
    let labels = row.content.labels.filter {
      $0.isOfResult && !$0.isDraft && !$0.value.isEmpty && !Self.detailKeys.contains($0.key)
    }
    return Set(
      labels.map { mark(row.name.id, Array($0.key.utf8), Array($0.value.utf8), $0.textKey) })
  }

  /// Counts each patient once a day, because the files of one correction come in many commits.
  private mutating func countPassages(_ isMarked: (Int) -> Bool) {
    var joined: Set<PatientID> = []
    var corrected: Set<PatientID> = []
    for passage in draft.passages.carried
    where !Self.isMerged(draft.before(.patient(passage.from.patient))) {
      if draft.passages.joined.contains(passage.from.patient) {
        joined.insert(passage.from.patient)
      } else {
        corrected.insert(passage.from.patient)
      }
    }
    let merges = joined.map { mark($0.bytes, [0]) }.filter { !isMarked($0) }
    let renames = corrected.map { mark($0.bytes, [1]) }.filter { !isMarked($0) }
    tally.merges = UInt64(merges.count)
    tally.renames = UInt64(renames.count)
    marks = merges + renames
  }

  private mutating func countCorrections(_ isMarked: (Int) -> Bool) {
    func values(of file: FileMetadata) -> [String] {
      let own = file.dicom ?? DicomAttributes()
      return [
        own.patientID, own.patientName, own.birthDate, own.sex, own.accession, own.studyDate,
        own.studyDescription, own.studyID, own.referringPhysician,
      ]
    }
    var files: [Int: UInt64] = [:]
    for (id, successor) in draft.passages.arriving {
      let new = values(of: successor.described)
      guard let old = draft.found.copies(id).first(where: draft.wasVisible)?.object,
        values(of: old.common) != new
      else { continue }
      let correction = mark(old.lineage.study.bytes, Array(new.joined(separator: "\\").utf8))
      files[correction, default: 0] += 1
    }
    for (correction, count) in files {
      sparedFiles += count - (isMarked(correction) ? 0 : 1)
      marks.append(correction)
    }
  }

  private static func isMerged(_ patient: PlainRow) -> Bool {
    patient.value(PatientRecord.self)?.mergedInto.isEmpty == false
  }

  private func mark(_ parts: [UInt8]...) -> Int {
    var hasher = Hasher()
    hasher.combine(author)
    for part in parts {
      hasher.combine(part.count)
      part.withUnsafeBytes { hasher.combine(bytes: $0) }
    }
    return hasher.finalize()
  }
}
