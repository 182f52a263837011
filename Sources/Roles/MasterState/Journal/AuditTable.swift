import Base
import Enrollment
import Messages
import RPC
import SQLite

/// The table that says which blocks of the journal have the daemons' sealed audit
/// (docs/formats/kept-audit.md). The state does not store the entries themselves.
package struct AuditTable: StateTable {
  package let database: Database

  static let schema = """
    -- One row for each fact of the audit. last is the number of its last piece, and span an
    -- AuditSpan of all its pieces.
    CREATE TABLE audit (
      node TEXT NOT NULL, last INTEGER NOT NULL, expires_at INTEGER NOT NULL,
      size INTEGER NOT NULL, span BLOB NOT NULL, PRIMARY KEY (node, last)
    ) WITHOUT ROWID;
    CREATE INDEX audit_by_expiry ON audit (expires_at);
    """

  /// The most bytes of pieces in one fact, in one command, and in one reply to an auditor.
  package static let maximumBytes = 400 << 10

  /// Where the journal has some consecutive pieces of a daemon's audit.
  package struct Place: Sendable {
    package let span: AuditSpan
    package let sizeBytes: Int
    package let block: BlockName
    /// The key under which slaves store the block, or nil until this master has sent it.
    package let blockKey: [UInt8]?
    /// The plain text of the block if this master has not sent it yet, otherwise nil.
    package let unsent: [UInt8]?

    /// Returns the pieces of this place among the facts of its block, as `KeepAudit.copied` has
    /// them. The fact has no value if `read` is nil, or lacks them.
    package func fact(in read: JournalBlock?) -> Fact {
      let key = span.factKey
      return Fact(
        key: key, position: block.sequence, value: read?.facts.last { $0.key == key }?.value)
    }
  }

  // MARK: Reading

  /// Returns the end of a daemon's audit, which is empty if the slaves have none of it.
  package func end(of node: String) throws -> AuditEnd {
    let span: AuditSpan? = try database.message(
      "SELECT span FROM audit WHERE node = ? ORDER BY last DESC LIMIT 1", [.text(node)])
    return span?.end ?? AuditEnd()
  }

  /// Returns the spans that follow a piece of a daemon, in the order of daemons and pieces.
  package func spans(after node: String, piece: UInt64, limit: Int) throws -> [AuditSpan] {
    try database.all(
      "SELECT span FROM audit WHERE (node, last) > (?, ?) ORDER BY node, last LIMIT ?",
      [.text(node), .number(piece), .number(limit)]
    ) { $0.blob(0) }.map { try database.decode($0) }
  }

  /// Returns the places of the first of these spans: as many as one message can hold.
  package func places(of spans: [AuditSpan]) throws -> [Place] {
    var places: [Place] = []
    var bytes = 0
    for span in spans {
      guard let place = try place(of: span) else { continue }
      bytes += place.sizeBytes
      if bytes > Self.maximumBytes, !places.isEmpty { break }
      places.append(place)
    }
    return places
  }

  private func place(of span: AuditSpan) throws -> Place? {
    try database.first(
      """
      SELECT a.size, name, checksum, text FROM audit a, facts
      CROSS JOIN blocks b ON b.sequence = block
      LEFT JOIN block_checksums c ON c.sequence = block LEFT JOIN outbox o ON o.sequence = block
      WHERE node = ? AND last = ? AND key = ?
      """, [.text(span.node), .number(span.lastPiece), .blob(span.factKey.encoded())]
    ) { row in
      BlockName(row.blob(1)).map {
        Place(
          span: span, sizeBytes: Int(row.integer(0)), block: $0,
          blockKey: row.byteCount(2) == 0 ? nil : $0.bytes + row.blob(2),
          unsent: row.byteCount(3) == 0 ? nil : row.blob(3))
      }
    } ?? nil
  }

  private func span(of key: FactKey) throws -> AuditSpan? {
    try spans(after: key.scope, piece: key.number &- 1, limit: 1).first { $0.factKey == key }
  }

  /// Returns the places of the next facts that the running checkpoint must copy. The leader must
  /// read them from the slaves. The list is empty until the checkpoint has copied all other facts.
  package func nextToCopy() throws -> [Place] {
    guard try database.meta("checkpoint_kind") >= FactKind.audit.rawValue else { return [] }
    let leaving = try checkpoints.leaving(Int64(FactKind.audit.rawValue), limit: 500)
    return try places(of: leaving.compactMap { try span(of: FactKey(decoding: $0.key)) })
  }

  /// Returns some spans whose pieces have all expired before `time`. The last one of a daemon
  /// stays, because the daemon would otherwise send its journal again.
  package func expired(before time: Timestamp) throws -> [AuditSpan] {
    try database.all(
      """
      SELECT span FROM audit a INDEXED BY audit_by_expiry
      WHERE expires_at < ? AND last < (SELECT max(last) FROM audit WHERE node = a.node)
      ORDER BY expires_at, node, last LIMIT 1000
      """, [.time(time)]
    ) { $0.blob(0) }.map { try database.decode($0) }
  }

  // MARK: Changing

  func apply(_ keep: KeepAudit, of command: LogCommand) throws {
    var change = try BlockWriter(.change, for: command, in: database)
    for piece in keep.pieces {
      guard !piece.sealed.isEmpty, let bundle = AuditBundle([piece]),
        try bundle.span.after ?? AuditEnd() == end(of: bundle.span.node)
      else { continue }
      try add(bundle, to: &change)
    }
    for span in try expired(before: Timestamp(milliseconds: keep.expiredBeforeMilliseconds)) {
      try drop(span, in: &change)
    }
    try change.finish()
    if !keep.copied.isEmpty { try copy(keep.copied, of: command) }
  }

  /// Writes the supplied facts into a new block, except those that have moved since the leader read
  /// them. Consecutive ones become one fact, so that the table stays small.
  private func copy(_ supplied: [Fact], of command: LogCommand) throws {
    var part = try BlockWriter(.part, for: command, in: database)
    var bundles: [AuditBundle] = []
    var lost: [AuditSpan] = []
    for fact in supplied {
      guard let key = fact.key, let span = try span(of: key),
        try place(of: span)?.block.sequence == fact.position
      else { continue }
      if case .audit(let read) = fact.value {
        guard let bundle = AuditBundle(read.pieces), bundle.span == span else { continue }
        bundles.append(bundle)
      } else if let mark = AuditBundle(mark: span) {
        bundles.append(mark)
      } else {
        lost.append(span)
      }
      try database.query(
        "DELETE FROM audit WHERE node = ? AND last = ?",
        [.text(span.node), .number(span.lastPiece)])
    }
    for bundle in AuditBundle.joined(bundles) { try add(bundle, to: &part) }
    for mark in try marks(of: lost) { try add(mark, to: &part) }
    for key in supplied.compactMap(\.key) where try key.kind == .audit && span(of: key) == nil {
      try part.add(Fact(key: key))
    }
    try part.finish()
    if let next = try checkpoints.leaving(Int64(FactKind.audit.rawValue), limit: 1).first,
      try database.meta("checkpoint_kind") >= FactKind.audit.rawValue
    {
      try database.setMeta("checkpoint_block", next.block)
    }
  }

  /// Returns a mark for each daemon whose audit ended with lost spans. Other lost spans need none,
  /// because the next piece shows their gap.
  private func marks(of lost: [AuditSpan]) throws -> [AuditBundle] {
    try Dictionary(grouping: lost, by: \.node).sorted { $0.key < $1.key }.compactMap { node, all in
      let kept = try end(of: node)
      let tail = all.filter { $0.lastPiece > kept.piece }.sorted { $0.lastPiece < $1.lastPiece }
      guard let first = tail.first, let last = tail.last else { return nil }
      // The earlier pieces may all have expired.
      return AuditBundle(
        lost: first, through: last, after: kept.piece > 0 ? kept : first.after ?? kept)
    }
  }

  /// Appends the pieces that arrived after the time to which a restore returns.
  func append(_ later: [AuditPiece], of command: LogCommand) throws {
    var seen: Set<[UInt8]> = []
    let bundles = try later.compactMap { AuditBundle([$0]) }.filter {
      try $0.span.firstPiece > end(of: $0.span.node).piece
        && seen.insert($0.span.factKey.encoded()).inserted
    }
    var change = try BlockWriter(.change, for: command, in: database)
    for bundle in AuditBundle.joined(bundles) { try add(bundle, to: &change) }
    try change.finish()
  }

  /// Inserts a fact that a restore has read. Returns false if it is not valid.
  func insert(_ fact: AuditPieces, as key: FactKey) throws -> Bool {
    guard let bundle = AuditBundle(fact.pieces), bundle.span.factKey == key else { return false }
    // If the block that has joined some facts is lost in part, a piece can be in two of them.
    let next = try spans(after: key.scope, piece: key.number &- 1, limit: 1).first
    if let next, next.node == key.scope, next.firstPiece <= bundle.span.lastPiece { return false }
    try insert(bundle)
    return true
  }

  private func insert(_ bundle: AuditBundle) throws {
    let span = bundle.span
    try database.query(
      "INSERT INTO audit VALUES (?, ?, ?, ?, ?)",
      [
        .text(span.node), .number(span.lastPiece), .number(bundle.expiresAtMilliseconds),
        .number(bundle.sizeBytes), .blob(span.encoded()),
      ])
  }

  private func add(_ bundle: AuditBundle, to writer: inout BlockWriter) throws {
    try insert(bundle)
    try writer.add(
      Fact(key: bundle.span.factKey, value: .audit(AuditPieces(pieces: bundle.pieces))))
  }

  private func drop(_ span: AuditSpan, in writer: inout BlockWriter) throws {
    try database.query(
      "DELETE FROM audit WHERE node = ? AND last = ?", [.text(span.node), .number(span.lastPiece)])
    try writer.add(Fact(key: span.factKey))
  }
}
