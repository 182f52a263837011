import Messages
import RPC

/// The content of one fact of the audit: pieces of one daemon that follow each other without a gap.
struct AuditBundle {
  private(set) var pieces: [AuditPiece]
  /// The span of all pieces together.
  private(set) var span: AuditSpan
  private(set) var expiresAtMilliseconds: UInt64
  private(set) var sizeBytes: Int

  /// Returns nil unless the pieces are valid, and make one bundle.
  init?(_ pieces: [AuditPiece]) {
    guard var bundle = pieces.first.flatMap(Self.init(one:)) else { return nil }
    for piece in pieces.dropFirst() {
      guard let next = Self(one: piece), bundle.append(next) else { return nil }
    }
    self = bundle
  }

  /// Creates the mark that stands for lost pieces at the end of a daemon's audit. It ends with the
  /// entry of `kept`, so a daemon that still has the later entries sends them again.
  ///
  /// - Parameters:
  ///   - first: The first span that is lost.
  ///   - last: The last span that is lost.
  ///   - kept: The end of what the slaves still have.
  init?(lost first: AuditSpan, through last: AuditSpan, after kept: AuditEnd) {
    var end = kept
    end.piece = last.lastPiece
    end.expiresAtMilliseconds = last.end?.expiresAtMilliseconds ?? 0
    let mark = AuditSpan(
      node: last.node, after: kept, end: end, firstSequence: first.firstSequence,
      sinceMilliseconds: first.sinceMilliseconds, untilMilliseconds: last.untilMilliseconds,
      lostThrough: last.end?.sequence ?? 0)
    self.init(mark: mark)
  }

  /// Creates the bundle of a span that has `lostThrough`. Returns nil for other spans.
  init?(mark: AuditSpan) { self.init(one: AuditPiece(span: mark.encoded())) }

  private init?(one piece: AuditPiece) {
    guard let span = piece.statedSpan, let end = span.end, Identity(uri: span.node) != nil,
      span.lostThrough == 0 ? end.piece == span.firstPiece : end.piece >= span.firstPiece,
      (1..<1 << 48).contains(end.piece), piece.span.count <= 1000,
      piece.sealed.isEmpty == (span.lostThrough != 0),
      piece.encodedByteCount <= AuditTable.maximumBytes
    else { return nil }
    pieces = [piece]
    self.span = span
    expiresAtMilliseconds = end.expiresAtMilliseconds
    sizeBytes = piece.encodedByteCount
  }

  /// Appends the pieces of `next`, unless they do not follow or do not fit. Returns whether it did.
  private mutating func append(_ next: AuditBundle) -> Bool {
    guard next.span.follows(span), span.lostThrough == 0,
      sizeBytes + next.sizeBytes <= AuditTable.maximumBytes
    else { return false }
    pieces += next.pieces
    span.end = next.span.end
    span.sinceMilliseconds = min(span.sinceMilliseconds, next.span.sinceMilliseconds)
    span.untilMilliseconds = max(span.untilMilliseconds, next.span.untilMilliseconds)
    span.hasStopped = next.span.hasStopped
    expiresAtMilliseconds = max(expiresAtMilliseconds, next.expiresAtMilliseconds)
    sizeBytes += next.sizeBytes
    return true
  }

  /// Joins the bundles that follow each other. The result has the same order on all masters.
  static func joined(_ bundles: [AuditBundle]) -> [AuditBundle] {
    var result: [AuditBundle] = []
    let sorted = bundles.sorted {
      ($0.span.node, $0.span.firstPiece) < ($1.span.node, $1.span.firstPiece)
    }
    for bundle in sorted where result.isEmpty || !result[result.count - 1].append(bundle) {
      result.append(bundle)
    }
    return result
  }
}

extension AuditSpan {
  var factKey: FactKey { FactKey(kind: .audit, scope: node, number: firstPiece) }
}

extension JournalBlock {
  /// Whether the block has only audit, and so much that a checkpoint gains nothing by a copy.
  var isFullOfAudit: Bool {
    facts.allSatisfy { $0.key?.kind == .audit }
      && facts.reduce(0) { $0 + ($1.value == nil ? 0 : $1.encodedByteCount) } >= 128 << 10
  }
}
