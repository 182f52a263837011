import Base
import Messages
import RPC
import SQLite

/// Tells an owner which patients and images it must leave out of training.
extension MasterService {
  func checkExcluded(_ request: CheckExcludedRequest, _ context: CallContext) async throws
    -> CheckExcludedReply
  {
    guard request.names.count <= Self.maximumQueriedIDs else {
      throw RPCError(.invalidArgument, "a call may have \(Self.maximumQueriedIDs) names")
    }
    try await log.readBarrier()
    let owner = context.identity.node
    return try await queries.run(for: context.caller) {
      try await state.read { try $0.exclusions(among: request.names, of: owner) }
    }
  }
}

extension StateMachine {
  func exclusions(among names: [[UInt8]], of owner: String) throws(DatabaseError)
    -> CheckExcludedReply
  {
    let asked = Set(names)
    var found: Set<[UInt8]> = []
    var version: [UInt8] = []
    try database.query(
      "SELECT patient FROM withheld WHERE owner = ? ORDER BY patient", [.text(owner)]
    ) { (row) throws(DatabaseError) in
      found.insert(row.blob(0))
      version += row.blob(0)
    }
    // Rows of erasures are never deleted, so their number identifies them.
    try database.query("SELECT count(*) FROM erasures", []) { (row) throws(DatabaseError) in
      version.append(bigEndian: row.integer(0))
    }
    if !asked.isEmpty {
      try database.query("SELECT image_id FROM erasures", []) { (row) throws(DatabaseError) in
        if asked.contains(row.blob(0)) { found.insert(row.blob(0)) }
      }
    }
    for name in asked
    where try database.hasRow(
      "tokens WHERE token = ? AND purpose = ?",
      [.blob(name), .integer(TokenPurpose.erased.rawValue)])
    {
      found.insert(name)
    }
    return CheckExcludedReply(excluded: names.map(found.contains), version: sha256(version))
  }
}
