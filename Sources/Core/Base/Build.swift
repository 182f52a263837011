import CSystem

/// Version and kind of this build.
public enum Build {
  /// The version number, and in packages also the commit: "0.1.0+1a2b3c4".
  public static let version = ["0.1.0", String(cString: sfm_build_commit())]
    .filter { !$0.isEmpty }.joined(separator: "+")

  /// "debug" or "release". Measurements are meaningless without it.
  public static var kind: String {
    #if DEBUG
      "debug"
    #else
      "release"
    #endif
  }
}
