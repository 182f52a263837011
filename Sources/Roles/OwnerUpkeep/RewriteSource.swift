import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages

/// A stored object with the history of its row.
struct RewriteSource: Sendable {
  let view: CaseView
  /// The versions of the row that open. Invariant: the oldest is first, and the present one last.
  let versions: [PlainRow]

  /// The size of the largest merged object. The daemon holds it in memory, plain and encrypted.
  private static let mergedBytes: UInt64 = 128 << 20

  var storedAt: Timestamp { Timestamp(milliseconds: view.record.storedAtMilliseconds) }
  var present: PlainRow { versions[versions.count - 1] }
  var files: [ObjectFile] { view.record.files.filter { !$0.isGone } }
  private var common: FileMetadata { view.summary.common ?? FileMetadata() }

  /// Returns the objects that an id covers, except those that do not open.
  static func all(named id: [UInt8], in draft: Draft) async throws -> [RewriteSource] {
    try await draft.load([id], .everything)
    let history = try await draft.owner.rows.read(
      ReadRowsRequest(selection: .historyOf(id)), draft.context)
    let rows = Dictionary(grouping: history.rows, by: \.name)
    return draft.found.objects(named: id).compactMap { object in
      guard let view = object.view, let present = view.rows[object.row] else { return nil }
      let former = rows[object.row, default: []].filter { $0.version < present.version }
      return RewriteSource(
        view: view, versions: former.compactMap { try? history.cipher.open($0) } + [present])
    }
  }

  /// Whether the object is small, may share an object, and has no removal that can be undone.
  var isMergeable: Bool {
    common.fileBytes < Self.mergedBytes / 4 && files.count < ObjectLimits.files / 2
      && common.frames <= 1 && !common.isSeriesOfItsOwn && !common.isRejectionNote
      && versions.allSatisfy(\.facts.removed.isEmpty)
  }

  /// Returns the groups of objects to merge: objects with the same common metadata and collection
  /// that one person has stored within an hour. So a late file keeps its own history.
  static func groups(of sources: [RewriteSource]) -> [[RewriteSource]] {
    let kinds = Dictionary(grouping: sources) {
      [
        $0.common.common.encoded(), Array($0.present.facts.collection.utf8),
        Array($0.versions[0].content.person.utf8),
      ]
    }
    var groups: [[RewriteSource]] = []
    for kind in kinds.values {
      var rest = kind.sorted { $0.storedAt < $1.storedAt }[...]
      while let start = rest.first?.storedAt {
        var files = 0
        var bytes: UInt64 = 0
        let group = rest.prefix {
          files += $0.files.count
          bytes += $0.common.fileBytes
          return files <= ObjectLimits.files && bytes <= mergedBytes
            && $0.storedAt.duration(since: start) <= ChangeEffects.lateAfter
        }
        rest = rest.dropFirst(max(1, group.count))
        if group.count > 1 { groups.append(Array(group)) }
      }
    }
    return groups
  }
}
