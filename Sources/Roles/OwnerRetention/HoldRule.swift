import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteRules

/// Says which legal hold has made the masters refuse a commit.
struct HoldRule: CommitRule {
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
