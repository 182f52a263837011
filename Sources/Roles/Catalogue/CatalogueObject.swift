import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import SiteMessages

/// An object as the catalogue keeps it in its SQL table `objects`: the metadata that its files
/// share, the order and the known ids of these files, and its labels except the texts of reports.
package struct CatalogueObject: Sendable {
  package let id: ObjectID
  let isOwn: Bool
  let layout: ObjectLayout
  /// The metadata and labels that all files of the object share, in the form that describes one
  /// file in lists. The value has no file id and no labels of single files.
  package private(set) var common: FileEntry
  /// The labels that are set on single files, by file id.
  private(set) var fileLabels: [FileID: [Label]] = [:]
  /// The labels of patient and study that a narrower level overrides.
  private(set) var overridden: [Label] = []

  init(_ view: CaseView, isOwn: Bool) {
    id = view.id
    self.isOwn = isOwn
    layout = ObjectLayout(view.record, view.summary, hidden: view.hidden)
    common = view.entryOfPatient
    let applying = common.metadata?.labels ?? []
    common.metadata?.labels = applying.withoutReport
    overridden = view.storedLabels().withoutReport.filter { !applying.contains($0) }
    for file in view.labelledFiles {
      guard let fileID = FileID(file.fileID) else { continue }
      let own = view.storedLabels(of: fileID).filter { $0.level == .file }
      fileLabels[fileID] = own.valid(under: applying).withoutReport
    }
  }

  /// Creates the object for a record that does not open, from the masters' unverified fields.
  init(_ id: ObjectID, unopened record: ObjectRecord, _ problem: PipelineError) {
    let count = min(Int(record.fileCount), ObjectLimits.files)
    let hidden = record.files.filter { $0.isGone || $0.removedAtMilliseconds > 0 }.map(\.number)
    self.id = id
    isOwn = false
    layout = ObjectLayout(
      record, ObjectSummary(instanceNumbers: Array(repeating: 0, count: count)), hidden: Set(hidden)
    )
    common = FileEntry(of: ObjectFile(), in: record, problem: "\(problem)")
  }

  // MARK: Files

  /// Whether the catalogue lacks the names, sizes, digests and UIDs of the object's files. An
  /// object with several files has them only in its shadows.
  package var isPartial: Bool { layout.instanceNumbers.count > 1 }

  package var visibleFiles: Int { layout.visibleCount }

  package var hasAllFiles: Bool { visibleFiles == layout.instanceNumbers.count }

  /// The places of the files that are not removed.
  package var places: [SlicePlace] { layout.visibleFiles(inRow: 0, slices: 0).map(\.place) }

  package func isVisible(_ number: UInt32) -> Bool { layout.isVisible(number) }

  /// The level of each of the object's files, or of each frame of its sole file.
  package var sliceLevels: [SliceLevel?] {
    isPartial ? layout.places.map(SliceLevel.init) : common.metadata?.sliceLevels ?? []
  }

  /// Returns the file with this number in the object, or nil if the file is removed or the object's
  /// record does not list the file's id.
  package func namedFile(_ number: UInt32) -> CatalogueFile? {
    layout.id(of: number) == nil ? nil : file(number)
  }

  /// Returns the file with this number in the object, as the catalogue describes it. The
  /// description has a file id only if the object's record lists one for that file.
  package func file(_ number: UInt32) -> CatalogueFile {
    var entry = common
    let fileID = layout.id(of: number)
    entry.fileID = fileID?.bytes ?? []
    entry.metadata?.labels = labels(of: fileID)
    entry.metadata?.dicom?.instanceNumber = layout.instanceNumbers.dropFirst(Int(number)).first ?? 0
    return CatalogueFile(object: id, number: number, entry: entry, isPartial: isPartial)
  }

  /// Returns the full description of one of the object's files. It combines the metadata in
  /// `fetched`, which come from the masters, with the labels, consent and collection that the
  /// catalogue has for the object.
  package func entry(describedBy fetched: FileEntry) -> FileEntry {
    var entry = common
    entry.fileID = fetched.fileID
    entry.sealedBytes = fetched.sealedBytes
    // If its own record does not open, the catalogue cannot vouch for the consent.
    if common.metadata != nil { entry.metadata = fetched.metadata }
    entry.metadata?.labels = labels(of: FileID(fetched.fileID))
    entry.isUnreadable = fetched.isUnreadable
    if !fetched.problem.isEmpty { entry.problem = fetched.problem }
    return entry
  }

  var findings: [MarkedFinding] {
    let metadata = common.metadata ?? FileMetadata()
    return layout.named.flatMap { named in
      (fileLabels[named.id] ?? []).filter { $0.isBox(on: metadata) }.compactMap { label in
        let frame = label.frame(of: metadata)
        return label.box.map {
          MarkedFinding(file: file(named.number), label: label, box: $0, frame: frame)
        }
      }
    }
  }

  /// Returns the labels that apply to a file. A file whose id is unknown has no labels of its own.
  func labels(of file: FileID?) -> [Label] {
    let own: [Label] = file.flatMap { fileLabels[$0] } ?? []
    return (common.metadata?.labels ?? []).overridden(by: own)
  }

  // MARK: Storage

  static let columns = "objects.id, own, places, files, entry, labels"

  /// Reads an object from a row with `columns`. Returns nil if the database is damaged.
  init?(_ row: any SQLRow) {
    guard let id = ObjectID(row.blob(0)),
      let layout = ObjectLayout(places: row.blob(2), files: row.blob(3)),
      let common = try? FileEntry(decoding: row.blob(4)),
      let labels = try? ListEntriesReply(decoding: row.blob(5))
    else { return nil }
    self.id = id
    self.layout = layout
    self.common = common
    isOwn = row.integer(1) != 0
    for file in labels.files {
      let stored = file.metadata?.labels ?? []
      if let fileID = FileID(file.fileID) { fileLabels[fileID] = stored }
      if file.fileID.isEmpty { overridden = stored }
    }
  }

  /// The column `labels`: an entry for each labelled file, and one without an id for `overridden`.
  var encodedLabels: [UInt8] {
    var entries = fileLabels.map { FileEntry(fileID: $0.bytes, metadata: FileMetadata(labels: $1)) }
    if !overridden.isEmpty { entries.append(FileEntry(metadata: FileMetadata(labels: overridden))) }
    return entries.isEmpty ? [] : ListEntriesReply(files: entries).encoded()
  }
}

/// The files of an object, and where they lie in the patient.
struct ObjectLayout: Sendable {
  /// The instance numbers and places of the files, without the common metadata.
  private let summary: ObjectSummary
  /// The files that the record names, and without ids the removed ones. Invariant: each number
  /// occurs once, and has an instance number.
  private let files: [ObjectFile]

  fileprivate init(_ record: ObjectRecord, _ summary: ObjectSummary, hidden: Set<UInt32>) {
    self.summary = ObjectSummary(instanceNumbers: summary.instanceNumbers, places: summary.places)
    var seen = hidden
    let named = record.files.filter { FileID($0.fileID) != nil && seen.insert($0.number).inserted }
    let all =
      named.map { ObjectFile(number: $0.number, fileID: $0.fileID) }
      + hidden.map { ObjectFile(number: $0) }
    files = all.filter { $0.number < summary.instanceNumbers.count }
  }

  init?(places: [UInt8], files: [UInt8]) {
    guard let summary = try? ObjectSummary(decoding: places),
      let record = try? ObjectRecord(decoding: files)
    else { return nil }
    self.summary = RunLengths.unpacked(summary)
    self.files = record.files
  }

  var encodedPlaces: [UInt8] { RunLengths.packed(summary).encoded() }
  var encodedFiles: [UInt8] { ObjectRecord(files: files).encoded() }

  var instanceNumbers: [UInt32] { summary.instanceNumbers }
  var places: [SlicePlace] { summary.filePlaces }
  var named: [(number: UInt32, id: FileID)] {
    files.compactMap { file in FileID(file.fileID).map { (number: file.number, id: $0) } }
  }
  var visibleCount: Int { instanceNumbers.count - files.count(where: \.isGone) }

  func isVisible(_ number: UInt32) -> Bool {
    number < instanceNumbers.count && !files.contains { $0.number == number && $0.isGone }
  }

  func id(of number: UInt32) -> FileID? {
    files.first { $0.number == number && !$0.isGone }.flatMap { FileID($0.fileID) }
  }

  func visibleFiles(inRow row: Int64, slices: UInt32) -> [SeriesOrder.File] {
    let isHidden = Dictionary(files.map { ($0.number, $0.isGone) }) { $1 }
    return zip(UInt32(0)..., summary.filePlaces).compactMap { number, place in
      if isHidden[number] == true { return nil }
      return SeriesOrder.File(
        row: row, number: number, slices: slices, place: place, isNamed: isHidden[number] != nil)
    }
  }
}

extension [Label] {
  fileprivate var withoutReport: [Label] { filter { $0.key != Label.report } }
}

extension CaseView {
  /// The files that are not removed and have a row of labels.
  var labelledFiles: [ObjectFile] {
    let ids = Set(record.rows.lazy.filter { $0.kind == .labels }.map(\.id))
    return record.files.filter { ids.contains($0.fileID) && !hidden.contains($0.number) }
  }

  /// The versions of the record's rows, with as much of the record as `replayedRow(since:)` needs.
  var versions: ObjectRecord {
    ObjectRecord(
      files: labelledFiles.map { ObjectFile(number: $0.number, fileID: $0.fileID) },
      rows: record.rows.map {
        SealedRow(kind: $0.kind, id: $0.id, version: $0.version, command: $0.command)
      })
  }
}
