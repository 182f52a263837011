import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Asks the masters about legal holds, which they enforce.
extension Draft {
  /// Returns the holds over the files under each of these ids, and loads their rows. Ids without
  /// holds are omitted.
  package func holds(under names: some Sequence<[UInt8]>) async throws -> [[UInt8]: [LegalHold]] {
    var found: [[UInt8]: [LegalHold]] = [:]
    for part in Array(Set(names)).parts(of: RowLimits.targets) {
      found.merge(try await holds(LookupRequest(heldNames: part))) { $1 }
    }
    return found
  }

  /// Returns the holds for which masters would refuse the order, or else those over the statements
  /// that are kept for its patients.
  package func holds(against order: ErasureOrder) async throws -> [LegalHold] {
    if let refusing = try await holds(LookupRequest(erasure: order))[[]] { return refusing }
    let patients = order.subjectIDs.filter { Subject($0)?.level == .patient }
    let kept = try await keptRows(under: patients).filter { !$0.value.labels.isEmpty }
    var seen: Set<[UInt8]> = []
    return try await holds(under: kept.map(\.anchor.bytes)).values.joined()
      .filter { seen.insert($0.id).inserted }
  }

  private func holds(_ request: LookupRequest) async throws -> [[UInt8]: [LegalHold]] {
    let replies = try await owner.rows.collect(MasterCloudMethods.lookup, request, context)
    let rows = replies.flatMap(\.typedRows)
    try add(rows, keys: await owner.keys.ring(opening: rows, at: owner.identity.site))
    let pairs = replies.flatMap(\.holds).map { found in
      (found.name, found.holdIDs.map { hold(in: RowName(.typed, $0)) })
    }
    return Dictionary(pairs) { $1 }
  }

  /// Returns the hold in a loaded row. A row that does not open holds all the same.
  package func hold(in name: RowName) -> LegalHold {
    var hold = holdWithPatientIDs(in: name)
    hold.patientIDs = []
    return hold
  }

  /// Returns the same as an export gets it.
  package func holdWithPatientIDs(in name: RowName) -> LegalHold {
    before(name).value() ?? LegalHold(unreadable: name.id)
  }
}
