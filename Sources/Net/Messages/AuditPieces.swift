extension AuditPiece {
  /// The most bytes of records that one piece has.
  public static let maximumRecordBytes = 256 << 10

  /// What the piece states about itself, or nil if that cannot be decoded. Only the key control
  /// entity can check whether it is true.
  public var statedSpan: AuditSpan? { try? AuditSpan(decoding: span) }
}

extension AuditSpan {
  public var firstPiece: UInt64 { (after?.piece ?? 0) &+ 1 }
  public var lastPiece: UInt64 { end?.piece ?? 0 }

  /// Whether the entries of this span follow those of `earlier` without a gap.
  public func follows(_ earlier: AuditSpan) -> Bool {
    continues && node == earlier.node && after == earlier.end
  }
}
