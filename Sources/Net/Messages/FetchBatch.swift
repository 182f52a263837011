/// Limits of one answer of `MasterCloud/FetchFiles`.
public enum FetchBatch {
  public static let maximumFiles = 64
  /// A single record may exceed it.
  public static let recordBytes = 256 << 10
  /// A larger file is fetched by ranges.
  public static let contentBytes: UInt64 = 4 << 20
}

extension ByteRange {
  public init(_ range: Range<Int>) {
    self.init(offset: UInt64(range.lowerBound), length: UInt64(range.count))
  }

  /// Nil if the range is empty, or ends after so many bytes.
  public func within(_ count: Int) -> Range<Int>? {
    guard length > 0, offset < count, length <= UInt64(count) - offset else { return nil }
    return Int(offset)..<Int(offset + length)
  }
}
