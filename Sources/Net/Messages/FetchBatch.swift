/// The limits for one answer of the RPC `MasterCloud/FetchFiles`, with which a master returns
/// several encrypted files at once.
public enum FetchBatch {
  public static let maximumFiles = 64
  /// The size limit for the records of all objects in one answer of `FetchFiles`, in bytes. The
  /// first file's record is sent even if it exceeds the limit.
  public static let recordBytes = 256 << 10
  /// The size limit for the encrypted content of all files in one answer of `FetchFiles`, in bytes.
  /// A larger file must be fetched by byte ranges.
  public static let contentBytes: UInt64 = 4 << 20
}

extension ByteRange {
  public init(_ range: Range<Int>) {
    self.init(offset: UInt64(range.lowerBound), length: UInt64(range.count))
  }

  /// Returns the byte range as indices into `count` bytes, or nil if it is empty or ends beyond
  /// them.
  public func within(_ count: Int) -> Range<Int>? {
    guard length > 0, offset < count, length <= UInt64(count) - offset else { return nil }
    return Int(offset)..<Int(offset + length)
  }
}
