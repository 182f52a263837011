import CSystem

/// Version and kind of this build.
public enum Build {
  /// The version number. A packaged build appends its commit: "1.0.0-rc.1+1a2b3c4".
  /// cluster/packaging/version.sh reads the literal, and checks its copies.
  public static let version = ["1.0.0-rc.2", String(cString: sfm_build_commit())]
    .filter { !$0.isEmpty }.joined(separator: "+")

  /// The build configuration, "debug" or "release". Results of benchmarks should state it, because
  /// it changes their speed.
  public static var kind: String {
    #if DEBUG
      "debug"
    #else
      "release"
    #endif
  }
}
