import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteRules

/// Keeps each legal hold on what it covers.
struct HoldRule: CommitRule {
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    try await draft.extendHolds(storing: record)
  }

  func explain(_ refusal: RPCError, of rows: [PlainRow], in draft: Draft) async -> RPCError? {
    refusal.reason == .underHold ? await draft.explaining(refusal, of: rows) : nil
  }
}

extension Draft {
  /// Returns the masters' refusal of a commit with the reasons of its holds.
  func explaining(_ refusal: RPCError, of rows: [PlainRow]) async -> RPCError {
    let objects = rows.filter { $0.name.kind == .object && !$0.facts.removed.isEmpty }
    let found = (try? await holds(under: objects.map(\.name.id))) ?? [:]
    return objects.lazy.compactMap { found[$0.name.id] }.first?.refusal(of: "a file to be removed")
      ?? refusal
  }

  /// Extends the holds over files that get another patient, study or place, so that no merge,
  /// split, move, correction or undo ends a hold.
  ///
  /// - Parameter record: the object that is stored with the draft.
  func extendHolds(storing record: ObjectRecord?) async throws {
    let moves = moves(storing: record)
    if moves.isEmpty { return }
    let found = try await holds(under: moves.map(\.from))
    var additions: [RowName: [(narrow: [UInt8], wide: [UInt8])]] = [:]
    for move in moves {
      let study = self[RowName(.study, move.study)].facts
      let names = [move.to, move.study, study.parent] + study.consents
      for name in (found[move.from] ?? []).map({ RowName(.typed, $0.id) })
      where Set(self[name].facts.tokens).isDisjoint(with: names.map(Holds.token)) {
        additions[name, default: []].append((move.to, study.parent))
      }
    }
    for (name, added) in additions {
      let choices = [added.map(\.narrow), added.map(\.wide)].map {
        Set(self[name].facts.tokens + $0.map(Holds.token))
      }
      guard !damaged.contains(name),
        let tokens = choices.first(where: { $0.count <= RowLimits.tokens })
      else { throw [hold(in: name)].refusal(of: "a study that would leave it") }
      self[name].facts.tokens = tokens.sorted { $0.lexicographicallyPrecedes($1) }
    }
  }

  /// The id that names some files now, the id that will name them, and their future study.
  private typealias Move = (from: [UInt8], to: [UInt8], study: [UInt8])

  /// Returns where the draft takes stored files.
  private func moves(storing record: ObjectRecord?) -> [Move] {
    let series = record.map { self[RowName(.object, $0.objectID)].facts.parent }
    let arriving = series.map { self[RowName(.series, $0)].facts.parent }
    return changes.filter { $0.version > 0 }.flatMap { row -> [Move] in
      let old = before(row.name).facts
      let id = row.name.id
      switch row.name.kind {
      case .study:
        let stays = old.parent == row.facts.parent
        return stays && old.consents.allSatisfy(row.facts.consents.contains) ? [] : [(id, id, id)]
      case .series: return old.parent == row.facts.parent ? [] : [(id, id, row.facts.parent)]
      case .object:
        // A correction may state another Study Instance UID, and so may the copy that returns.
        let removed = Set(row.facts.removed).subtracting(old.removed)
        guard !removed.isEmpty, let object = found.object(of: row.name) else { return [] }
        let rivals = found.files(of: object).filter { removed.contains($0.file.number) }
          .compactMap(rival).map { self[.series($0.object.lineage.series)].facts.parent }
        return Set(rivals + [arriving ?? []]).subtracting([[], object.lineage.study.bytes])
          .map { (id, $0, $0) }
      default: return []
      }
    }
  }

  /// Loads the present rows of a type, and returns their names.
  func loadRows(of type: RowType) async throws -> [RowName] {
    var request = ReadRowsRequest(selection: .type(type.number))
    var names: [RowName] = []
    while true {
      let rows = try await owner.rows.read(request, context).rows
      try add(rows, keys: owner.keys.ring)
      names += rows.map(\.name)
      guard let last = rows.last, request.id.lexicographicallyPrecedes(last.id) else {
        return names
      }
      request.id = last.id
    }
  }
}
