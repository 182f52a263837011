import CSandbox
import CSystem
import Glibc

/// The sandbox of `sfmedir-reader` and `sfmedir-detector`
/// (docs/design/site.md#the-confined-reader).
package enum Confinement {
  /// The limit of the process's address space. The largest picture needs about half of it.
  private static let memoryBytes: UInt64 = 4 << 30

  /// Confines this process, which must have no further thread. Returns nil, or why that has failed.
  package static func enter() -> String? {
    // Keep freed memory for the next file: new pages cost as much as decoding a small picture.
    sfm_sandbox_keep_freed_memory()
    // These two protections are optional, because containers may forbid them.
    _ = (sfm_sandbox_raise_oom_score(), sfm_sandbox_limit_files(nil, nil))
    let missing = [
      ("parent-death signal", sfm_sandbox_follow_parent()),
      ("protection from other processes", sfm_protect_process()),
      ("memory limit", sfm_sandbox_limit_address_space(memoryBytes)),
      ("seccomp", sfm_sandbox_allow_only_computing()),
    ].first { $1 != 0 }
    return missing.map { "it cannot confine itself (\($0): \(String(cString: strerror($1))))" }
  }
}
