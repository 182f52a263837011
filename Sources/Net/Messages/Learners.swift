import Base

/// What masters and owners must agree on about the rows that say who has learned from whom
/// (docs/formats/rows.md#the-record-of-training).
public enum Learners {
  public static let rowType: UInt32 = 14

  /// The token of a campaign whose pictures are not known.
  public static let anybody = token(for: [])

  /// Returns the token that stands for an id or a token in these rows. It differs from that name,
  /// so that the lookups of uploads do not get these rows.
  public static func token(for name: [UInt8]) -> [UInt8] {
    Array(sha256(Array("SFMedIR/learned/1 ".utf8) + name).prefix(ObjectLimits.tokenBytes))
  }

  /// Whether the text can be a line of a receipt.
  public static func isValid(_ text: String) -> Bool {
    text.utf8.count <= 200 && text.utf8.allSatisfy { $0 >= 32 && $0 < 127 }
  }
}
