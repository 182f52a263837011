import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Passes the attachments of removed pictures to their copies under new SOP Instance UIDs
/// (docs/operate/corrections.md#new-sop-instance-uids). The removal or the copy may come first.
struct RenamingRule: CommitRule {
  /// What a commit has removed or stored.
  private struct Change {
    var files: Set<[UInt8]> = []
    var series: Set<SeriesID> = []
    var pictures: [[UInt8]] = []
    /// Whether these series have removed files.
    var hasRemovals = false
  }

  /// The number of a series' samples by which its copies are searched.
  private static let surveyedSamples = 3

  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    let action = committer.command.action
    guard action == .store || action == .remove, !draft.removesExpired else { return }
    let unattended = committer.unattended
    let side = try Draft(at: draft.owner, unattended.context)
    let change: Change
    if let record {
      change = arrival(of: record, in: draft)
    } else {
      change = try await removal(in: draft, readingInto: side)
    }
    if change.files.isEmpty || change.pictures.isEmpty { return }
    try await side.survey(pictures: change.pictures)
    let series = change.series.union(change.pictures.flatMap { side.holders(ofPicture: $0) })
    guard change.hasRemovals || series != change.series else { return }
    try await unattended.attempting { writing in
      var search = RenamedPictures(writing)
      guard try await search.pass(among: series, near: change.files) else { return }
      try await unattended.commit(writing)
    }
  }

  private func arrival(of record: ObjectRecord, in draft: Draft) -> Change {
    let row = draft[RowName(.object, record.objectID)]
    guard draft.context.isFromGateway, let series = SeriesID(row.facts.parent) else {
      return Change()
    }
    let new = record.files.filter { draft.found.copies($0.instanceToken).isEmpty }
    let tombstones = draft[TombstoneLedger.firstRow(of: .series(series))].value(Tombstones.self)
    return Change(
      files: Set(new.map(\.fileID)), series: [series],
      pictures: Array(draft.samples(of: series).prefix(Self.surveyedSamples)),
      hasRemovals: (tombstones?.instances ?? []).contains { $0.departure != .replaced })
  }

  private func removal(in draft: Draft, readingInto side: Draft) async throws -> Change {
    var change = Change(hasRemovals: true)
    for row in draft.changes where row.name.kind == .object {
      guard let object = draft.found.object(of: row.name) else { continue }
      let removed = Set(row.facts.removed).subtracting(draft.before(row.name).facts.removed)
      for copy in draft.found.files(of: object)
      where removed.contains(copy.file.number) && !copy.file.instanceToken.isEmpty {
        change.files.insert(copy.file.fileID)
        change.series.insert(object.lineage.series)
      }
    }
    let series = change.series.sorted()
    try await side.load([], .samples, typed: series.map { RowName.samples($0).id })
    for id in series { change.pictures += side.samples(of: id).prefix(Self.surveyedSamples) }
    return change
  }
}

/// Finds the removed files of some studies whose pictures a later file has.
private struct RenamedPictures {
  private struct Pair {
    let old: FileCopy
    let new: FileCopy

    var studies: [StudyID] { [old.object.lineage.study, new.object.lineage.study] }
  }

  private let draft: Draft
  private var visible: [FileCopy] = []
  /// The removed files whose instances have no visible copy.
  private var departed: [FileCopy] = []
  /// The ids of the files that a rejection note has removed.
  private var rejected: Set<[UInt8]> = []
  /// The tokens of the pictures, by the ids of their files.
  private var pictures: [[UInt8]: [UInt8]] = [:]

  init(_ draft: Draft) { self.draft = draft }

  /// Drafts the passages between the studies of these series. Returns whether there is one.
  ///
  /// Files arrive in several commits, and the first ones may prove nothing yet. So all pictures
  /// between two studies pass, if one of them is among `files`.
  mutating func pass(among series: Set<SeriesID>, near files: Set<[UInt8]>) async throws -> Bool {
    try await load(studiesOf: series)
    let all = pairs()
    if all.isEmpty { return false }
    let places = all.flatMap { [$0.old.object.lineage, $0.new.object.lineage] }
    try await draft.load(places.map(\.series.bytes), .objects)
    try await PatientRegister(draft).load(Set(places.map(\.patient)))
    var passing: Set<[StudyID]> = []
    for (studies, own) in Dictionary(grouping: all, by: \.studies) {
      let ids: [[UInt8]] = own.flatMap { [$0.old.file.fileID, $0.new.file.fileID] }
      if !files.isDisjoint(with: ids), areProof(own) { passing.insert(studies) }
    }
    for pair in all where passing.contains(pair.studies) { draft.pass(pair.old, to: pair.new) }
    return !passing.isEmpty
  }

  private mutating func load(studiesOf series: Set<SeriesID>) async throws {
    try await draft.load(series.map(\.bytes), .objects)
    let studies = Set(draft.found.all.map(\.lineage.study))
    let named: [[UInt8]] = studies.flatMap { refiledTo(from: $0) }
    try await draft.load(studies.map(\.bytes) + named, .everything)
    var removed: [FileCopy] = []
    for object in draft.found.all {
      for copy in draft.found.files(of: object).sorted(by: { $0.file.number < $1.file.number })
      where !copy.file.instanceToken.isEmpty {
        if draft.isVisible(copy) { visible.append(copy) } else { removed.append(copy) }
      }
    }
    guard let first = removed.map(\.storedAt).min(),
      visible.contains(where: { $0.storedAt > first })
    else { return }

    let ledger = TombstoneLedger(draft)
    let instances = removed.map(\.file.instanceToken)
    try await draft.load(instances, .samples, typed: instances)
    try await ledger.load(instances)
    for copy in removed where draft.rival(of: copy) == nil {
      let id = copy.file.fileID
      let tombstones = ledger.written(of: copy.file.instanceToken)
      guard let own = tombstones.first(where: { $0.fileID == id }), own.departure != .replaced
      else { continue }
      departed.append(copy)
      if own.departure == .rejected { rejected.insert(id) }
    }
    if departed.isEmpty { return }
    try await ledger.files.open(departed + visible)
    for copy in departed + visible {
      pictures[copy.file.fileID] = draft.pictureToken(of: ledger.files.identity(of: copy))
    }
  }

  /// Returns the token of a file's picture, which is empty if equal pixels would prove nothing.
  private func picture(of copy: FileCopy) -> [UInt8] { pictures[copy.file.fileID] ?? [] }

  /// Returns the ids of the studies to which the PACS has given pictures of a study in doubt.
  private func refiledTo(from study: StudyID) -> [[UInt8]] {
    draft.doubts(of: study).open.filter { $0.reason == .refiled }.map(\.otherStudy)
  }

  /// Returns each departed file with the only visible one that has its picture. Later copies come
  /// first, so their labels win.
  private func pairs() -> [Pair] {
    let holders = Dictionary(grouping: visible) { picture(of: $0) }
    let repeats = Dictionary(grouping: departed) { picture(of: $0) + $0.object.id.bytes }
    var found: [Pair] = []
    for old in departed.sorted(by: { $0.storedAt > $1.storedAt }) {
      let token = picture(of: old)
      guard !token.isEmpty, repeats[token + old.object.id.bytes]?.count == 1 else { continue }
      // A refiled study is no longer the place of its pictures.
      let own = (holders[token] ?? []).filter { copy in
        let study = copy.object.lineage.study
        return study == old.object.lineage.study || refiledTo(from: study).isEmpty
      }
      if own.count == 1, own[0].storedAt > old.storedAt {
        found.append(Pair(old: old, new: own[0]))
      }
    }
    return found
  }

  /// Whether all pairs between two studies prove a correction. Studies may share a title page, and
  /// a PACS may have copied a study under a pseudonym.
  private func areProof(_ pairs: [Pair]) -> Bool {
    let from = pairs[0].old.object.lineage
    let to = pairs[0].new.object.lineage
    if from.study == to.study || refiledTo(from: from.study).contains(to.study.bytes) {
      return true
    }
    let shared = Set(pairs.map { picture(of: $0.old) }).count
    let files = (departed + visible).filter { $0.object.lineage.study == from.study }
    let all = Set(files.map { picture(of: $0) }.filter { !$0.isEmpty }).count
    guard shared >= RefiledStudies.severalPictures || 2 * shared > all else { return false }
    return pairs.contains { rejected.contains($0.old.file.fileID) }
      || PatientRegister(draft).agree(from.patient, to.patient)
  }
}
