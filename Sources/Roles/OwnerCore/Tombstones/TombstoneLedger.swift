import Base
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// Reads and writes the tombstones of replaced and removed files in a draft
/// (docs/formats/rows.md#tombstones-of-versions).
///
/// The first row of a series or a study is named after it. Each change of a series' tombstones
/// writes that row, so an upload that depends on it notices a removal.
package final class TombstoneLedger {
  package let draft: Draft
  package let files: StoredCopies
  /// What the kept copies show that no row says yet.
  package var kept = KeptRemovals()
  private var rows: [RowName: Tombstones] = [:]
  private var rowsByInstance: [[UInt8]: Set<RowName>] = [:]
  private var changed: Set<RowName> = []

  /// The most tombstones in a row. A single correction writes the whole row again.
  private static let perRow = 128

  package init(_ draft: Draft) {
    self.draft = draft
    files = StoredCopies(draft)
  }

  // MARK: Reading

  /// Returns the names under which a lookup finds the tombstones of instances, series and studies.
  package static func names(of instances: [[UInt8]], in subjects: some Sequence<Subject>)
    -> [[UInt8]]
  {
    instances + subjects.map { firstRow(of: $0).id }
  }

  package static func firstRow(of subject: Subject) -> RowName {
    Tombstones.rowType.name(for: subject.bytes)
  }

  /// Reads the tombstones of instances, series and studies. It asks the leader only for those that
  /// the draft has not looked up.
  package func load(_ instances: [[UInt8]], in subjects: some Sequence<Subject> = [Subject]())
    async throws
  {
    let names = Self.names(of: instances, in: subjects)
    try await draft.load([], .samples, typed: names.filter { !draft.typedNames.contains($0) })
    for row in draft.storedRows(of: Tombstones.rowType) where rows[row.name] == nil {
      let value = row.value(Tombstones.self) ?? Tombstones()
      rows[row.name] = value
      for tombstone in value.instances {
        rowsByInstance[tombstone.instanceToken, default: []].insert(row.name)
      }
    }
  }

  /// Returns the tombstones that the rows have for an instance.
  package func written(of instance: [UInt8]) -> [InstanceTombstone] {
    rowsByInstance[instance, default: []].flatMap { rows[$0]?.instances ?? [] }
      .filter { $0.instanceToken == instance }
  }

  /// Returns the tombstones of an instance, or of a file that has no instance token.
  package func tombstones(of name: [UInt8]) -> [InstanceTombstone] {
    let written = written(of: name)
    return written
      + kept.tombstones[name, default: []].map(\.tombstone).filter { found in
        !written.contains { $0.fileID == found.fileID }
      }
  }

  /// Returns when a person has removed a series or a study as a whole, or nil if that removal is
  /// not in force. The draft must have looked the subject up.
  package func removal(of subject: Subject) -> Timestamp? {
    guard draft.found.counts(subject.bytes).files == 0 else { return nil }
    return Timestamp(nonzero: rows[Self.firstRow(of: subject)]?.removedAtMilliseconds ?? 0)
      ?? kept.wholes[subject]
  }

  // MARK: Writing

  package func add(_ tombstone: InstanceTombstone, to series: SeriesID) {
    let first = Self.firstRow(of: .series(series))
    if let full = rows[first]?.instances, full.count >= Self.perRow {
      let name = Tombstones.rowType.name(for: Runtime.entropy.bytes(ObjectLimits.tokenBytes))
      rows[name] = Tombstones(instances: full)
      rows[first]?.instances = []
      changed.insert(name)
      for moved in full { rowsByInstance[moved.instanceToken, default: []].insert(name) }
    }
    rows[first, default: Tombstones()].instances.append(tombstone)
    rowsByInstance[tombstone.instanceToken, default: []].insert(first)
    changed.insert(first)
  }

  /// Changes each tombstone of an instance, and deletes those for which `change` returns nil.
  package func update(_ instance: [UInt8], _ change: (InstanceTombstone) -> InstanceTombstone?) {
    for name in rowsByInstance[instance, default: []] {
      let before = rows[name]?.instances ?? []
      let after = before.compactMap { $0.instanceToken == instance ? change($0) : $0 }
      guard after != before else { continue }
      rows[name]?.instances = after
      changed.insert(name)
    }
  }

  /// Records when a series or a study was removed as a whole. Nil ends that removal.
  package func setRemoval(of subject: Subject, at time: Timestamp?) {
    let name = Self.firstRow(of: subject)
    guard time != nil || rows[name]?.removedAtMilliseconds ?? 0 > 0 else { return }
    rows[name, default: Tombstones()].removedAtMilliseconds = time?.milliseconds ?? 0
    changed.insert(name)
  }

  /// Gives the tombstones of these instances the digests of their versions, as far as the copies
  /// can still be read. Without a digest, a tombstone knows its version in one encoding only.
  package func addVersions(of instances: [[UInt8]], from copies: [FileCopy]) async {
    let lacking = Set(instances.flatMap(tombstones).filter { $0.version == nil }.map(\.fileID))
    let versions = await files.versions(of: copies.filter { lacking.contains($0.file.fileID) })
    if versions.isEmpty { return }
    func completed(_ tombstone: InstanceTombstone) -> InstanceTombstone {
      var result = tombstone
      result.version = tombstone.version ?? versions[tombstone.fileID]
      return result
    }
    for instance in instances {
      update(instance, completed)
      kept.tombstones[instance] = kept.tombstones[instance]?.map {
        (completed($0.tombstone), $0.series)
      }
    }
  }

  /// Puts the changed rows into the draft.
  package func save() {
    for name in exchange(&changed, with: []) {
      let value = rows[name] ?? Tombstones()
      draft[name].set(value, parent: nil, tokens: value.instances.map(\.instanceToken))
    }
  }
}

extension Lineage {
  /// The series and the study, which can be removed as a whole.
  package var removable: [Subject] { [.series(series), .study(study)] }
}
