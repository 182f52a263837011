/// The limits of the calls that store several small objects, or their shadows, at once
/// (docs/design/archive.md#4-commits-and-history).
public enum UploadGroup {
  /// The most objects in one `PutObject` call, and the most shadows in one `PutShadow` call.
  public static let count = 32
  /// The size of the largest encrypted object in a group.
  public static let objectBytes: UInt64 = 512 << 10
  /// The size of the largest record and commit of an object in a group, so that all fit one frame.
  public static let headerBytes = 24 << 10
  /// The most bytes of the encrypted objects in one call.
  public static let bytes: UInt64 = 4 << 20
  /// The most bytes of the shadows in one call. Shadows of tiny files are larger than the files.
  public static let shadowBytes: UInt64 = 16 << 20
}

extension GroupedObject {
  /// The size of the encrypted object.
  public var sealedBytes: UInt64 { record?.sealedBytes ?? 0 }

  /// Whether the object may be in a group. One whose commit removes or restores files may not,
  /// because it needs an entry of its own in the audit.
  public var fitsGroup: Bool {
    sealedBytes <= UploadGroup.objectBytes && encodedByteCount <= UploadGroup.headerBytes
      && commit?.rows.contains { $0.kind == .object && $0.version > 1 } == false
  }
}
