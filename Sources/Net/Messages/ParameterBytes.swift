/// Converts Float32 values, such as a network's parameters, to and from the raw little-endian bytes
/// in which RPC calls transfer them.
public enum ParameterBytes {
  public static func encode(_ values: [Float]) -> [UInt8] { values.withUnsafeBytes { Array($0) } }

  /// Decodes little-endian Float32 values. Returns nil if the number of bytes is not a multiple of
  /// 4.
  public static func decode(_ bytes: [UInt8]) -> [Float]? {
    guard bytes.count % 4 == 0 else { return nil }
    var values = [Float](repeating: 0, count: bytes.count / 4)
    values.withUnsafeMutableBytes { $0.copyBytes(from: bytes) }
    return values
  }
}
