import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Keeps the derived row of each series equal to what its visible files state
/// (docs/formats/rows.md#derived-attributes).
///
/// A change that cannot know the result without reading stored files takes the row's mark away. The
/// job then reads them.
extension Draft {
  /// The most objects of a series whose attributes are read. A series that came file by file has
  /// an object for each.
  private static let readObjects = 8

  /// Drafts the row for files that are being stored.
  ///
  /// - Parameter replaced: the number of stored files of the series whose place they take.
  func derive(_ series: SeriesID, adding files: [PreparedFile], replacing replaced: Int) {
    guard !Attribute.derived.isEmpty else { return }
    let name = RowName.derived(series)
    let old: DerivedAttributes? = before(name).value()
    let isMarked = before(name).facts.tokens.contains(DerivedAttributes.mark)
    var new = DerivedAttributes(joining: files.map(\.attributes))
    if found.counts(series.bytes).files <= replaced {
      let hadFiles = before(.series(series)).version > 0
      let differs = !isMarked || old?.varies == true || old?.attributes != new.attributes
      new.varies = new.varies || hadFiles && differs
      set(new, of: series, isCurrent: true)
    } else if let old, isMarked {
      new = DerivedAttributes(joining: [new, old])
      set(new, of: series, isCurrent: replaced == 0 || !new.varies)
    } else {
      // The job may be reading the former files, and must not overwrite this.
      set(DerivedAttributes(varies: true), of: series, isCurrent: false)
    }
  }

  /// Forgets the attributes of each series that loses or regains files, if its files differ. It
  /// also replaces the rows that do not open, because no undo can repair them.
  func outdateDerivedRows() {
    let rows = changes
    let drafted = Set(rows.map(\.name))
    for name in damaged.subtracting(drafted) {
      guard let series = SeriesID(before(name).facts.parent), name == .derived(series) else {
        continue
      }
      set(DerivedAttributes(varies: true), of: series, isCurrent: false)
    }
    for row in rows where row.name.kind == .object && row.version > 0 {
      guard row.facts.removed != before(row.name).facts.removed,
        let series = SeriesID(row.facts.parent), !drafted.contains(.derived(series)),
        self[.derived(series)].value(DerivedAttributes.self)?.varies == true
      else { continue }
      set(DerivedAttributes(varies: true), of: series, isCurrent: false)
    }
  }

  /// Drafts the row of a stored series from the headers of its files.
  fileprivate func deriveFromStoredFiles(_ series: SeriesID) async throws {
    let all = found.objects(of: .series(series))
    let visible = all.filter { before($0.row).facts.removed.count < $0.record.fileCount }
      .sorted { $0.record.storedAtMilliseconds > $1.record.storedAtMilliseconds }
    let opened = visible.filter { $0.view != nil }
    guard visible.isEmpty || !opened.isEmpty else {
      throw RPCError(.sealBroken, "no record of the series \(series) opens")
    }
    var files: [DerivedAttributes] = []
    // A correction in progress has new values in the latest objects, and old ones in the first.
    for object in opened.dropLast().prefix(Self.readObjects - 1) + opened.suffix(1) {
      depend(on: object.row)
      files.append(DerivedAttributes(reading: try await attributes(in: object)))
    }
    var value = DerivedAttributes(joining: files)
    value.varies = value.varies || all.contains { !before($0.row).facts.removed.isEmpty }
    set(value, of: series, isCurrent: true)
  }

  private func set(_ value: DerivedAttributes, of series: SeriesID, isCurrent: Bool) {
    // A series that begins now needs no row of its own to say that its forms are current.
    let hasCurrentForms =
      before(.series(series)).version == 0 && self[.series(series)].facts.parent != []
      || before(.derived(series)).facts.tokens.contains(FormsRenewed.mark)
    self[.derived(series)].set(
      value, parent: .series(series),
      tokens: [isCurrent ? DerivedAttributes.mark : [], hasCurrentForms ? FormsRenewed.mark : []])
  }
}

extension RowName {
  static func derived(_ series: SeriesID) -> RowName {
    DerivedAttributes.rowType.name(for: series.bytes)
  }
}

extension Backfill {
  static let attributes = Backfill(
    name: "attributes", level: .series, mark: DerivedAttributes.mark,
    fill: { subject, draft in
      guard case .series(let series) = subject else { return }
      try await draft.deriveFromStoredFiles(series)
    })
}

/// Lets the derived row of a series follow each change of its files.
struct DerivedRowRule: CommitRule {
  func add(_ files: [PreparedFile], to series: SeriesID, replacing replaced: Int, in draft: Draft) {
    draft.derive(series, adding: files, replacing: replaced)
  }

  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    draft.outdateDerivedRows()
  }

  /// Returns the series whose rows the commit leaves without their mark.
  static func outdated(by commit: CommitSummary) -> [Subject] {
    commit.rows.filter {
      $0.facts.type == DerivedAttributes.rowType.number
        && !$0.facts.tokens.contains(DerivedAttributes.mark)
    }.compactMap { Subject($0.facts.parent) }
  }
}
