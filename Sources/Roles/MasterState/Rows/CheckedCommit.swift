import Base
import Keys
import Messages
import RPC
import SQLite

/// A commit that the present state accepts (docs/formats/replicated-log.md).
///
/// The initializer only reads, and throws the refusal. So a commit applies wholly or not at all.
struct CheckedCommit: StateTable, CheckedUpload {
  let database: Database
  private let site: String
  private let commit: RowCommit
  private let record: ObjectRecord?
  private let time: Timestamp
  /// The rows of the commit, without the skipped ones.
  private var written: [RowName: SealedRow] = [:]
  /// The files that the commit removes or restores.
  private var toggled: [FileTable.Copy] = []
  private var reply = CommitReply()

  private var rows: RowTable { rowTable(of: site) }
  private var budgets: BudgetTable { BudgetTable(database: database, site: site) }
  private var writtenInOrder: [SealedRow] { commit.rows.filter { written[$0.name] != nil } }

  /// The series of the new object, or nil if the commit stores no object.
  var series: SeriesID? {
    guard let record, let row = written[RowName(.object, record.objectID)] else { return nil }
    return SeriesID(row.stated.parent)
  }

  /// Checks a commit against the state, and throws the refusal if it does not apply.
  ///
  /// - Parameter commit: has passed ``RowRules``.
  init(
    _ commit: RowCommit, of site: String, storing record: ObjectRecord? = nil,
    overridesErasure: Bool = false, at time: Timestamp, in database: Database
  ) throws {
    self.database = database
    self.site = site
    self.commit = commit
    self.record = record
    self.time = time
    try checkVersions()
    try checkTokenCounts()
    try checkErasures()
    let keys = Set(written.values.flatMap { $0.keys(at: site) })
    try keyTable.requireOpen(keys.union(record?.pictures.indexKeys ?? []))
    for row in writtenInOrder {
      try checkParent(of: row)
      guard try row.stated.references.allSatisfy(rowReferences(of: site).accepts) else {
        throw RPCError(.rowChanged, "the row '\(row.name)' refers to a row that is gone")
      }
      try datasetTable(of: site).checkFiles(of: row)
      toggled += try fileTable.files(changedBy: row, at: site)
    }
    for row in writtenInOrder where row.kind == .object { try checkObject(row) }
    try checkInstances(overridesErasure: overridesErasure)
    try checkHolds()
    for key in FileTable.Key.allCases { try checkUniqueness(of: key) }
    try checkFileLabels()
    try checkAttachedRows()
    reply = try budgets.sums(with: commit, at: time)
  }

  func date(_ record: inout ObjectRecord) { record.storedAtMilliseconds = time.milliseconds }

  func apply() throws -> Applied {
    var changed: Set<ObjectID> = []
    for row in writtenInOrder {
      let old = row.kind == .typed ? try rows.present(row.name) : nil
      try rows.write(row, at: time)
      if row.kind == .typed {
        for parent in Set([old?.attachedParent, row.attachedParent].compactMap { $0 }) {
          changed.formUnion(try nameTable(of: site).objects(below: parent).map(\.objectID))
        }
      } else if row.kind == .object, let id = ObjectID(row.id) {
        changed.insert(id)
      } else if row.kind == .labels, FileID.isMarked(row.id) {
        changed.formUnion(try fileTable.copies(named: row.id, at: site).map(\.objectID))
      } else if !row.kind.isForUsers {
        changed.formUnion(try nameTable(of: site).objects(below: row.id).map(\.objectID))
      }
    }
    try toggleFiles()
    try budgets.keep(reply, of: commit.caller, at: time)
    return Applied(outcome: LogOutcome(commit: reply), changed: changed)
  }

  private func toggleFiles() throws {
    // The undo of a correction exchanges its files again. Other restored files replace nothing.
    let returning = try toggled.filter {
      try replacedFiles.contains($0.file.number, of: $0.objectID)
    }
    for copy in toggled { try fileTable.toggle(copy, at: time) }
    let removed = toggled.filter(\.file.isVisible)
    guard removed.count <= returning.count + (record?.files.count ?? 0) else { return }
    for copy in removed { try replacedFiles.add(copy.file.number, of: copy.objectID) }
  }

  // MARK: Rows

  /// Returns a row as it will be after the commit.
  private func future(_ kind: RowKind, _ id: [UInt8]) throws -> SealedRow? {
    try written[RowName(kind, id)] ?? rows.present(RowName(kind, id))
  }

  private mutating func checkVersions() throws {
    func changed(_ name: RowName) -> RPCError {
      RPCError(.rowChanged, "the row '\(name)' has changed meanwhile")
    }
    for condition in commit.conditions {
      let name = RowName(condition.kind, condition.id)
      guard try rows.version(of: name) == condition.version else { throw changed(name) }
    }
    for row in commit.rows {
      if try Int(rows.version(of: row.name)) + 1 == row.version {
        written[row.name] = row
        continue
      }
      // Concurrent uploads all create their study and their series.
      let isOfUpload = [.study, .series].contains(row.kind) || row.kind == .typed && record != nil
      guard row.version == 1, isOfUpload, try rows.facts(row.kind, row.id) == row.stated else {
        throw changed(row.name)
      }
    }
  }

  private func checkTokenCounts() throws {
    let own = Set(commit.rows.map(\.name))
    for expected in commit.tokenCounts {
      let found = try typedRowIndex(of: site)
        .names(.token(expected.token), limit: Int(expected.rows) + own.count + 1)
      guard found.count(where: { !own.contains($0) }) == expected.rows else {
        throw RPCError(.rowChanged, "the rows with the token \(expected.token.hex) have changed")
      }
    }
  }

  /// Throws if an erasure has come between, or if a study or a series would enter or leave a
  /// subject while that is being erased.
  private func checkErasures() throws {
    let erased = erasedNames(of: site)
    try erased.require(commit.erasedNames)
    for row in written.values where row.kind == .study || row.kind == .series {
      let former = row.version > 1 ? try rows.facts(row.kind, row.id).parent : []
      guard former != row.stated.parent,
        try [row.id, former, row.stated.parent].contains(where: erased.isBeingErased)
      else { continue }
      throw RPCError(.rowChanged, "officers are erasing this patient or study")
    }
  }

  /// Throws unless the typed rows of each subject fit into the records below it.
  private func checkAttachedRows() throws {
    let attached = Dictionary(grouping: writtenInOrder, by: \.attachedParent)
    for case let parent? in Set(attached.keys).sorted(by: { $0?.hex ?? "" < $1?.hex ?? "" }) {
      let others = try typedRowIndex(of: site).names(.attached(to: parent))
        .filter { written[$0] == nil }.compactMap(rows.present)
      let bytes = (others + attached[parent, default: []]).reduce(0) { $0 + $1.encodedByteCount }
      guard bytes <= RowLimits.attachedBytes else {
        throw RPCError(.outOfRange, "the values of \(parent.hex) exceed their size limit")
      }
    }
  }

  private func checkParent(of row: SealedRow) throws {
    let parent = row.stated.parent
    if row.version > 1, row.kind == .object || row.kind == .labels {
      if try rows.facts(row.kind, row.id).parent == parent { return }
      throw RPCError(.invalidArgument, "the row '\(row.name)' cannot get another parent")
    }
    if row.kind == .typed, row.version > 1, try rows.facts(.typed, row.id).type != row.stated.type {
      throw RPCError(.invalidArgument, "the row '\(row.name)' cannot get another type")
    }
    var exists = try row.kind.parentKind.map { try future($0, parent) != nil } ?? true
    if row.kind == .object, row.id != record?.objectID { exists = false }
    if row.kind == .labels { exists = try hasSubject(row.id, of: row) }
    if row.kind == .typed, !parent.isEmpty, !row.stated.deleted, !row.stated.outlastsParent {
      exists = try hasSubject(parent, of: row)
    }
    guard exists else {
      throw RPCError(.rowChanged, "the row '\(row.name)' belongs to nothing that is stored")
    }
  }

  private func hasSubject(_ id: [UInt8], of row: SealedRow) throws -> Bool {
    switch Subject(id) {
    case .patient:
      return try rows.hasChild(.study, of: id)
        || written.values.contains { $0.kind == .study && $0.stated.parent == id }
    case .study: return try future(.study, id) != nil
    case .series: return try future(.series, id) != nil
    case .file, nil:
      guard let parent = SeriesID(row.stated.parent) else { return false }
      if parent == series, record?.files.contains(where: { $0.fileID == id }) == true {
        return true
      }
      return try fileTable.copies(named: id, at: site).contains {
        try $0.file.fileID == id && objectTable.entry($0.objectID)?.series == parent
      }
    }
  }

  private func checkObject(_ row: SealedRow) throws {
    let facts = row.stated
    if let last = facts.removed.last, let entry = try objectTable.entry(named: row.id),
      try last >= objectTable.record(of: entry).fileCount
    {
      throw RPCError(.invalidArgument, "\(row.name) has no file \(last)")
    }
    // The row may keep its old collection. That has no effect unless the rules below hold.
    guard !facts.collection.isEmpty, try rows.facts(.object, row.id).collection != facts.collection
    else { return }
    let series = try future(.series, facts.parent)?.facts ?? RowFacts()
    guard series.collection == facts.collection else {
      throw RPCError(.rowChanged, "the series of \(row.name) is in another collection")
    }
    for consent in try future(.study, series.parent)?.stated.consents ?? []
    where try future(.consent, consent)?.stated.withheld == true {
      throw RPCError(.patientWithheld, "the patient's files are withheld")
    }
  }

  // MARK: Holds

  /// Throws if the commit removes a held file, or takes one out of its hold. Another copy of its
  /// instance may take its place, because the former copy does not expire.
  private func checkHolds() throws {
    // A hold must not succeed while the masters go on to erase what it may cover.
    if written.values.contains(where: {
      $0.version == 1 && $0.stated.isHolding && !$0.stated.tokens.isEmpty
    }), try erasureTable.isUnderWay(at: site) {
      throw RPCError(.rowChanged, "the masters are carrying out an erasure")
    }
    let removed = toggled.filter(\.file.isVisible)
    let moving = writtenInOrder.filter { [.study, .series].contains($0.kind) && $0.version > 1 }
    if removed.isEmpty, moving.isEmpty { return }
    let holds = try holdTable(of: site)
    if holds.isEmpty { return }
    try checkRemoval(of: removed, holds)
    for row in moving {
      let old = try rows.facts(row.kind, row.id)
      if old.parent == row.stated.parent, old.consents.allSatisfy(row.stated.consents.contains) {
        continue
      }
      let study = row.kind == .study ? row.id : row.stated.parent
      try require(holds.ids(under: row.id), toCover: row.id, in: study)
    }
  }

  private func checkRemoval(of removed: [FileTable.Copy], _ holds: HoldTable) throws {
    var successors: [[UInt8]: SeriesID] = [:]
    for file in record?.files ?? [] {
      for name in [file.fileID, file.instanceToken] { successors[name] = series }
    }
    for copy in toggled where !copy.file.isVisible {
      let own = try objectTable.entry(copy.objectID)?.series
      for name in [copy.file.fileID, copy.file.instanceToken] { successors[name] = own }
    }
    successors[[]] = nil
    let byObject = Dictionary(grouping: removed, by: \.objectID)
    for (id, copies) in byObject.sorted(by: { $0.key < $1.key }) {
      let ids = try holds.ids(over: [id])
      guard let first = ids.first else { continue }
      let places = copies.compactMap {
        successors[$0.file.fileID] ?? successors[$0.file.instanceToken]
      }
      guard places.count == copies.count else {
        throw RPCError(.underHold, "the legal hold \(first.shortID) covers these files")
      }
      for place in Set(places) {
        let study = try future(.series, place.bytes)?.stated.parent ?? []
        if try objectTable.entry(id)?.study?.bytes == study { continue }
        try require(ids, toCover: study, in: study)
      }
    }
  }

  /// Throws unless the holds will cover a study or one of its series. The owner extends them when
  /// it tries again.
  private func require(_ holds: [[UInt8]], toCover id: [UInt8], in study: [UInt8]) throws {
    let facts = try future(.study, study)?.stated ?? RowFacts()
    let tokens = Set(([id, study, facts.parent] + facts.consents).map(Holds.token))
    for hold in holds where try tokens.isDisjoint(with: future(.typed, hold)?.stated.tokens ?? []) {
      throw RPCError(.rowChanged, "the legal hold \(hold.shortID) must follow these files")
    }
  }

  // MARK: Files

  private func checkInstances(overridesErasure: Bool) throws {
    guard let record, let series, let row = try future(.series, series.bytes),
      let study = StudyID(row.stated.parent)
    else { return }
    for id in [study.bytes, series.bytes] where try exclusionTable.isErased(id, in: study, at: site)
    {
      throw RPCError(.instanceErased, "officers have erased this study or series")
    }
    for token in record.files.compactMap({ InstanceToken($0.instanceToken) }) {
      if try exclusionTable.isRejected(token, in: study, at: site) {
        throw RPCError(.instanceRejected, "a rejection note names this instance")
      }
      if !overridesErasure, try exclusionTable.isErased(token.bytes, in: study, at: site) {
        throw RPCError(.instanceErased, "officers have erased this instance")
      }
    }
  }

  private func checkUniqueness(of key: FileTable.Key) throws {
    let files = toggled.map(\.file)
    let freed = Set(files.filter(\.isVisible).map(key.value))
    var taken: Set<[UInt8]> = []
    var added: [Int64: Int] = [:]
    for file in (record?.files ?? []) + files.filter({ !$0.isVisible }) {
      let name = key.value(of: file)
      if name.isEmpty { continue }
      let alike = try fileTable.copies(key, startingLike: name).filter { $0.site == site }
      let isStored = alike.contains { $0.file.isVisible && key.value(of: $0.file) == name }
      guard taken.insert(name).inserted, !isStored || freed.contains(name) else {
        throw RPCError(.instanceExists, "another copy of file \(file.fileID.hex) is stored")
      }
      // A restored file is in the index already.
      guard file.isVisible else { continue }
      let prefix = FileIndex.prefix(of: name)
      added[prefix, default: 0] += 1
      guard alike.count + added[prefix, default: 0] <= FileTable.maximumAlike else {
        throw RPCError(
          .failedPrecondition,
          "file \(file.fileID.hex) has \(FileTable.maximumAlike) copies; restore a removed one")
      }
    }
  }

  /// Throws unless the record of each affected object fits one message together with the labels of
  /// all its files.
  private func checkFileLabels() throws {
    func check(_ files: [ObjectFile]) throws {
      let bytes = try files.filter(\.isKept).reduce(0) {
        try $0 + (future(.labels, $1.fileID)?.answerBytes ?? 0)
      }
      if bytes <= RowLimits.fileLabelBytes { return }
      throw RPCError(
        .unusableLabels, "the files of a series have too many labels; label the series")
    }
    let labelled = written.keys.filter { $0.kind == .labels && FileID.isMarked($0.id) }
    if let record, try !labelled.isEmpty || rows.hasFileLabels(in: series) {
      try check(record.files)
    }
    let copies = try labelled.flatMap { try fileTable.copies(named: $0.id, at: site) }
    for entry in try Set(copies.map(\.objectID)).compactMap(objectTable.entry(_:)) {
      try check(fileTable.files(of: entry))
    }
  }
}
