/// The identifier of a stored image: 16 bytes. The same file of the same owner has the same
/// identifier, so that an upload can be repeated safely.
public struct ImageID: Hashable, Sendable, Comparable, CustomStringConvertible {
  public static let byteCount = 16
  private let high: UInt64
  private let low: UInt64

  /// Returns nil unless there are exactly 16 bytes.
  public init?(_ bytes: [UInt8]) {
    guard bytes.count == Self.byteCount, let high = UInt64(bigEndian: bytes, at: 0),
      let low = UInt64(bigEndian: bytes, at: 8)
    else { return nil }
    self.high = high
    self.low = low
  }

  /// Returns nil unless the text is 32 hexadecimal digits.
  public init?(hex: String) {
    guard let bytes = [UInt8](hex: hex) else { return nil }
    self.init(bytes)
  }

  public var bytes: [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.byteCount)
    bytes.append(bigEndian: high)
    bytes.append(bigEndian: low)
    return bytes
  }

  /// Writes the 16 bytes.
  public func copyBytes(to buffer: UnsafeMutableRawBufferPointer) {
    buffer.storeBytes(of: high.bigEndian, toByteOffset: 0, as: UInt64.self)
    buffer.storeBytes(of: low.bigEndian, toByteOffset: 8, as: UInt64.self)
  }

  public var description: String { bytes.hex }

  public static func < (left: ImageID, right: ImageID) -> Bool {
    (left.high, left.low) < (right.high, right.low)
  }
}

extension ImageID {
  /// The first hexadecimal digits of an id, as people type them.
  public struct Prefix: Sendable {
    /// Tables show so many. A mistyped id then hardly ever names another image.
    public static let shownDigits = 12

    public let digits: String
    /// All ids that begin with the digits.
    public let range: ClosedRange<ImageID>

    /// Nil unless the text has 12 to 32 hexadecimal digits.
    public init?(_ digits: String) {
      let missing = 2 * ImageID.byteCount - digits.utf8.count
      guard missing >= 0, digits.utf8.count >= Self.shownDigits,
        let first = ImageID(hex: digits + String(repeating: "0", count: missing)),
        let last = ImageID(hex: digits + String(repeating: "f", count: missing))
      else { return nil }
      (self.digits, range) = (digits.lowercased(), first...last)
    }

    /// Nil if digits are missing.
    public var whole: ImageID? { range.lowerBound == range.upperBound ? range.lowerBound : nil }
  }
}
