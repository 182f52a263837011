/// Limits of one answer of `MasterCloud/FetchImage`. A single image may exceed those for bytes.
public enum FetchBatch {
  public static let maximumImages = 64
  public static let recordBytes = 256 << 10
  public static let imageBytes: UInt64 = 4 << 20
}
