import Base
import Enrollment
import Messages
import RPC
import SQLite

/// Why a record has a token. Tokens of patients, studies and instances never collide.
package enum TokenPurpose: Int64 {
  case describes = 0
  case rejects = 1
  /// Officers have erased this instance. The row outlives the record.
  case erased = 2
}

/// The index of tokens, and the rules for DICOM instances.
///
/// Invariant: of an owner's images with one instance token, at most one is not removed.
package struct TokenTable: StateTable {
  package let database: Database

  private func tokenRows(of record: ObjectRecord) -> [[DatabaseValue]] {
    func rows(_ tokens: [[UInt8]], _ purpose: TokenPurpose) -> [[DatabaseValue]] {
      tokens.filter { !$0.isEmpty }.map {
        [.blob($0), .integer(purpose.rawValue), .blob(record.objectID)]
      }
    }
    let tokens = record.tokens ?? StudyTokens()
    let own = [
      record.patientToken, record.aliasToken, tokens.study, tokens.series, tokens.instance,
      tokens.accession, record.isRemoved ? [] : record.coding.token(of: record.owner),
    ]
    return rows(own, .describes) + rows(tokens.rejected, .rejects)
  }

  func insertTokens(of record: ObjectRecord) throws(DatabaseError) {
    for row in tokenRows(of: record) {
      try database.query("INSERT OR IGNORE INTO tokens VALUES (?, ?, ?)", row)
    }
  }

  func deleteTokens(of record: ObjectRecord) throws(DatabaseError) {
    for row in tokenRows(of: record) {
      try database.query(
        "DELETE FROM tokens WHERE token = ? AND purpose = ? AND object_id = ?", row)
    }
  }

  func keepTombstone(_ token: [UInt8], of id: [UInt8]) throws(DatabaseError) {
    if token.isEmpty { return }
    try database.query(
      "INSERT OR IGNORE INTO tokens VALUES (?, ?, ?)",
      [.blob(token), .integer(TokenPurpose.erased.rawValue), .blob(id)])
  }

  /// The id of the owner's first image that has the token and is not removed.
  package func image(
    that purpose: TokenPurpose, _ token: [UInt8], owner: String, inStudy study: [UInt8]? = nil
  ) throws(DatabaseError) -> [UInt8]? {
    if purpose == .describes, let id = try packTable.instance(token, owner: owner) { return id }
    return try database.first(
      """
      SELECT t.object_id FROM tokens t CROSS JOIN pictures p ON p.object_id = t.object_id
      CROSS JOIN images i ON i.object_id = t.object_id
      WHERE token = ? AND purpose = ? AND removed_at = 0 AND owner = ? AND (? OR EXISTS (
        SELECT 1 FROM tokens s WHERE s.token = ? AND s.object_id = t.object_id
        AND s.purpose = \(TokenPurpose.describes.rawValue)))
      ORDER BY t.object_id LIMIT 1
      """,
      [
        .blob(token), .integer(purpose.rawValue), .text(owner), .integer(study == nil ? 1 : 0),
        .blob(study ?? []),
      ]
    ) { $0.blob(0) }
  }

  /// Why an upload of this instance must not take effect; nil if it may.
  ///
  /// Only the owner can compare two copies. It names the one that it has compared.
  package func instanceRefusal(of record: ObjectRecord, replacing expected: [UInt8])
    throws(DatabaseError)
    -> LogOutcome?
  {
    if record.isPack { return try packTable.refusal(of: record) }
    guard let token = record.tokens?.instance else { return nil }
    if try image(that: .rejects, token, owner: record.owner, inStudy: record.tokens?.study) != nil {
      return LogOutcome(.instanceRejected, "a rejection note names this instance")
    }
    let present = try image(that: .describes, token, owner: record.owner)
    // For a person, the owner overrides an erasure by naming the new image itself.
    if expected != record.objectID, expected != present,
      try database.hasRow(
        "tokens WHERE token = ? AND purpose = ?",
        [.blob(token), .integer(TokenPurpose.erased.rawValue)])
    {
      return LogOutcome(.instanceErased, "officers have erased this instance")
    }
    guard let present, present != expected
    else { return nil }
    return LogOutcome(.instanceExists, "another copy of this instance is stored")
  }
}

extension Coding {
  /// Lets an owner find its new images without a scan of all records. Empty without codes.
  package func token(of owner: String) -> [UInt8] {
    // One byte shorter than the tokens that owners choose, so that the two never collide.
    codeSpace.isEmpty ? [] : Array(sha256(encoded() + [0] + owner.utf8).prefix(15))
  }
}
