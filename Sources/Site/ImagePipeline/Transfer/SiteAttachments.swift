import Base
import Messages
import SiteMessages
import SiteRules

/// The stored rows of a site, at its masters or in a restored state.
package protocol RowSource {
  var naming: SiteNaming { get }

  /// Returns the next rows of a type in the order of their ids, with the cipher that opens them.
  func page(of type: RowType, after id: [UInt8]) async throws -> ([SealedRow], RowCipher)

  /// Returns a row, which is empty if it does not exist.
  func row(_ name: RowName) async throws -> PlainRow

  /// Returns the files of a series, also the removed ones.
  func files(of series: SeriesID) async throws -> [ObjectFile]

  /// Returns the series that have files with these ids or tokens of instances.
  func series(withFiles names: [[UInt8]]) async throws -> Set<SeriesID>

  /// Returns whether a legal hold covers the files of a series.
  func isHeld(_ series: SeriesID) async throws -> Bool

  /// Returns whether an erasure has taken one of the people of a waiting message that is still
  /// stored.
  func hasErased(_ people: [PatientAlias], sinceMilliseconds time: UInt64) throws -> Bool

  /// Returns the whole text of a label that has only the beginning of its report.
  func text(ofReport label: Label) async throws -> String
}

/// Reads the attachments of a site that no listing of files has, for another cluster
/// (docs/formats/export.md#attachmentscsv).
package struct SiteAttachments {
  let source: any RowSource
  private let take: (CarriedPart) async throws -> Void

  /// - Parameter take: gets each attachment, and a sentence for each one that cannot move.
  package init(in source: any RowSource, take: @escaping (CarriedPart) async throws -> Void) {
    self.source = source
    self.take = take
  }

  package func read() async throws {
    let filesOfSets = try await readDatasets()
    try await readDecisions(filesOfSets: filesOfSets)
    try await readDoubts()
    try await readWaitingResults()
    try await readKeptStatements()
    try await readAnnouncements()
  }

  func add(_ value: Carried.Value, of subjects: [[UInt8]] = []) async throws {
    try await take(CarriedPart(items: [Carried(subjects: subjects, value: value)]))
  }

  func omit(_ problem: String) async throws { try await take(CarriedPart(omissions: [problem])) }

  /// Calls `body` for each row of a type, and names those that do not open.
  func forEach<Value: TypedValue>(_: Value.Type, _ body: (Value, PlainRow) async throws -> Void)
    async throws
  {
    var after: [UInt8] = []
    while true {
      let (rows, cipher) = try await source.page(of: Value.rowType, after: after)
      for sealed in rows where sealed.facts?.deleted != true {
        if let row = try? cipher.open(sealed), let value: Value = row.value() {
          try await body(value, row)
        } else {
          try await omit("the row '\(sealed.name)' of the type \(Value.self) cannot be opened")
        }
      }
      guard let last = rows.last?.id, after.lexicographicallyPrecedes(last) else { return }
      after = last
    }
  }

  private func readDoubts() async throws {
    try await forEach(StudyDoubts.self) { doubts, row in
      let study = row.facts.parent
      for doubt in doubts.open {
        if doubt.reason == .unfinishedImport {
          try await omit("the import of the study \(study.hex) has not finished")
        }
        try await add(.doubt(CarriedDoubt(doubt: doubt)), of: [study])
      }
      for doubt in doubts.decided where doubt.reason != .unfinishedImport {
        try await add(.doubt(CarriedDoubt(doubt: doubt, isDecided: true)), of: [study])
      }
    }
  }

  private func readWaitingResults() async throws {
    var parts: [[UInt8]: [WaitingPart]] = [:]
    try await forEach(WaitingPart.self) { part, _ in
      if part.isMerge { return }
      parts[part.key, default: []].append(part)
      guard let all = parts[part.key], all.count == part.count else { return }
      let bytes = all.sorted { $0.number < $1.number }.flatMap(\.change)
      guard var change = try? LabelChange(decoding: bytes) else { return }
      change.laterAliases = (change.laterAliases + all.flatMap(\.people)).suffix(16)
      change.hasWaited = true
      parts[part.key] = nil
      if try source.hasErased(change.people, sinceMilliseconds: part.receivedAtMilliseconds) {
        return
      }
      let result = CarriedResult(
        change: change, receivedAtMilliseconds: part.receivedAtMilliseconds,
        position: part.position)
      try await add(.waitingResult(result))
    }
    for _ in parts { try await omit("a result that waits for its study is incomplete") }
  }

  private func readAnnouncements() async throws {
    try await forEach(AnnouncementLog.self) { log, row in
      let times = AnnouncementLog(
        valuesAtMilliseconds: log.valuesAtMilliseconds,
        numberAtMilliseconds: log.numberAtMilliseconds, latest: log.latest, others: log.others)
      guard times != AnnouncementLog(), !row.facts.parent.isEmpty else { return }
      try await add(.announcementTimes(times), of: [row.facts.parent])
    }
    // A merge fits into one part.
    try await forEach(WaitingPart.self) { part, _ in
      guard part.isMerge, let merge = try? WaitingAnnouncement(decoding: part.change),
        try !source.hasErased(part.people, sinceMilliseconds: part.receivedAtMilliseconds)
      else { return }
      try await add(.waitingMerge(merge))
    }
  }

  /// Adds the data sets and their cases, and returns the ids of their files.
  private func readDatasets() async throws -> Set<[UInt8]> {
    var sets: [[UInt8]: Dataset] = [:]
    // The version 0 marks cases that are being written or deleted.
    try await forEach(Dataset.self) { stored, _ in
      guard stored.version > 0 else { return }
      var set = stored
      set.request = []
      if set.deletedAtMilliseconds == 0 { sets[set.id] = set }
      try await add(.dataset(set))
    }
    if sets.isEmpty { return [] }
    var kept: Set<[UInt8]> = []
    try await forEach(DatasetCase.self) { stored, row in
      guard let set = sets[DatasetRows.set(of: row.name.id)] else { return }
      var content = stored
      content.seriesID = []
      let carried = CarriedCase(
        datasetID: set.id, name: set.name, version: set.version, content: content)
      let files = DatasetRows.files(in: row.facts.keptFiles).map(\.bytes)
      kept.formUnion(files)
      try await add(.datasetCase(carried), of: files)
    }
    return kept
  }
}
