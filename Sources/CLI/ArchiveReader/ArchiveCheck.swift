import Base
import MasterState
import Messages
import SQLite
import SegmentStore
import Terminal

/// Verifies an archive, or a part of it: reads all stored bytes and decrypts the files.
package struct ArchiveCheck {
  private let walk: FileWalk
  private let used: UsedBytes
  private let part: ArchivePart?
  /// The segments and patients that an interrupted run has found sound.
  private let passed: Database
  private var findings: Findings { walk.archive.findings }

  /// How long the results of an interrupted check are reused: 30 days. The stored bytes may have
  /// been damaged since.
  private static let validMilliseconds: Int64 = 30 * 86_400_000

  /// Prepares the check of `part`, or of all if it is nil. `state` was built for the same part.
  package init(_ archive: Archive, _ state: StateMachine, part: ArchivePart?) throws {
    walk = try FileWalk(archive, state, isCheck: true)
    used = UsedBytes(archive, part == nil ? state : nil)
    self.part = part
    passed = try Database(path: archive.workFolder + "/passed.sqlite")
    try passed.execute(
      """
      PRAGMA wal_autocheckpoint = 1000;
      CREATE TABLE IF NOT EXISTS passed (name TEXT PRIMARY KEY, files INTEGER, at INTEGER)
      """)
    try passed.query(
      "DELETE FROM passed WHERE abs(at - ?) > ?", [Self.now, .integer(Self.validMilliseconds)])
    if let since = try passed.first("SELECT min(at) FROM passed", [], { $0.integer(0) }), since > 0
    {
      findings.remark(
        "skipping what an interrupted check has read since "
          + Units.time(milliseconds: UInt64(since))
      )
    }
  }

  private static var now: DatabaseValue { .integer(Int64(Runtime.clock.wallMilliseconds())) }

  /// Runs the check: verifies the slaves' segment files, and then decrypts each patient's files.
  /// Damage is reported to the archive's ``Findings``.
  package func run() async throws {
    for source in walk.archive.index.emptySources where !walk.archive.hasAllSlaves {
      findings.report("a slave is missing, and \(source) is empty", ["source": .string(source)])
    }
    for store in walk.archive.index.stores where store.hiddenObjects > 0 {
      findings.report(
        "\(store.origin.name) has hidden objects; see 'objects hidden' in the runbook audit-alarm",
        ["source": .string(store.origin.name)])
    }
    for store in walk.archive.index.stores {
      if store.hasGaps { reportGaps(in: store) }
      try await verifySegments(of: store)
    }
    for site in try walk.state.sitesWithRows() {
      for kind in [RowKind.consent, .list, .setting, .typed] {
        try walk.forEachRow(kind, at: site) { _ in }
      }
      try await walk.forEachPatient(of: site) { patient in
        let objects = try walk.state.nameTable(of: site).objects(of: patient).flatMap(\.bytes)
        try await once(sha256(objects).hex) {
          try await walk.forEachFile(of: patient, at: site) { try await $0.read { _ in } }
        }
      }
    }
  }

  private func verifySegments(of store: StoreCopy) async throws {
    func name(of file: StoreCopy.File) -> String {
      "\(store.identity.hex) \(store.origin.name)/\(file.name) \(file.sizeBytes)"
    }
    func show(_ done: Int, of count: Int) {
      findings.progress.show(
        "reading \(printable(store.origin.name)): \(done) of \(count) segments")
    }
    let files = try store.files.filter {
      try part?.covers(store.identity, offset: $0.identifier) != false
        && passedFiles(ofStep: name(of: $0)) == nil
    }
    show(0, of: files.count)
    let results = store.results(for: files) { try store.damage(in: $0) }
    for (place, (file, damage)) in results.enumerated() {
      try await once(name(of: file)) { try report(damage, of: file, in: store) }
      show(place + 1, of: files.count)
    }
  }

  /// Returns the number of files that a step has opened, or nil unless it has passed before.
  private func passedFiles(ofStep name: String) throws -> Int64? {
    try passed.first("SELECT files FROM passed WHERE name = ?", [.text(name)]) { $0.integer(0) }
  }

  /// Runs a step unless it has passed before.
  private func once(_ name: String, _ step: () async throws -> Void) async throws {
    try Task.checkCancellation()
    if let files = try passedFiles(ofStep: name) {
      findings.files += Int(files)
      return
    }
    let problems = findings.problems
    let files = findings.files
    try await step()
    guard findings.problems == problems else { return }
    try passed.query(
      "INSERT INTO passed VALUES (?, ?, ?)",
      [.text(name), .integer(Int64(findings.files - files)), Self.now])
  }

  private func reportGaps(in store: StoreCopy) {
    let source = store.origin.name
    if used.mayLackRecords(store) {
      findings.report("\(source) lacks segments", ["source": .string(source)])
    } else {
      findings.remark("\(source) lacks segments", ["source": .string(source)])
    }
  }

  private func report(
    _ result: Result<[StoreCopy.Damage], any Error>, of file: StoreCopy.File, in store: StoreCopy
  ) throws {
    let source = store.origin.name
    // A replaced segment needs no check, because a compaction verifies all that it copies.
    if (try? result.get())?.isEmpty == true || store.hasReplaced(file) { return }
    switch result {
    case .failure(let error) where store.isUnreadable(file):
      findings.reportUnread(source, error)
    case .failure(let error):
      findings.report("\(error)", ["source": .string(source), "file": .string(file.name)])
    case .success(let found):
      let records = (try? store.records(of: file)) ?? []
      for damage in found {
        let text =
          "\(source)/\(damage.file): damage in the \(damage.bytes.count) bytes"
          + " at \(damage.bytes.lowerBound)"
        let facts: KeyValuePairs<String, JSONValue> = [
          "source": .string(source), "file": .string(damage.file),
          "offset": JSONValue(damage.bytes.lowerBound),
          "size_bytes": JSONValue(damage.bytes.count),
        ]
        if try used.isInUse(damage, among: records, of: file, in: store) {
          findings.report(text, facts)
        } else {
          findings.remark(text + "; no record there is in use", facts)
        }
      }
    }
  }
}
