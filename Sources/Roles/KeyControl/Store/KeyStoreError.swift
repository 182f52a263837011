import Base
import DaemonSupport
import Enrollment
import Glibc
import Keys

/// An error in reading, writing or unsealing the key store of the key control entity.
public enum KeyStoreError: Error, Equatable, Sendable, CustomStringConvertible,
  ExitStatusConvertible
{
  case file(DiskError)
  case sealKey(SealKeyError)
  /// The key store cannot be encrypted under a new key, because the configured command that should
  /// print the new key prints the present one.
  case sameSealKey
  case truncated(path: String)
  case notAKeyStore(path: String)
  case unknownVersion(path: String, UInt8)
  /// The key store belongs to a cluster whose level this version does not support.
  case laterFormat(path: String, UInt32)
  /// The key store at `path` was encrypted under another key than the one given to open it.
  case sealedKey(path: String)
  case altered(path: String)
  /// The key store decrypts correctly, but its content is invalid: a faulty program wrote it.
  case malformed(path: String, reason: String)
  case wrongCluster(path: String, wanted: String, found: String)
  case malformedShare(path: String)
  /// The file at `path` is an officer's part (a share) of another key than the one that encrypts
  /// this key store.
  case foreignShare(path: String)
  case sharesNeeded(needed: Int, given: Int)
  /// No KCE with the state folder at `path` is waiting for officers to send their parts (shares) of
  /// the key that encrypts its key store.
  case notWaiting(path: String)
  /// Another process has locked the state folder at `path`.
  case inUse(path: String)

  private static let replacement = "; promote a standby or restore it, see the runbook kce-sealed"

  public var description: String {
    switch self {
    case .file(let error): "\(error)"
    case .sealKey(let error): "\(error)"
    case .sameSealKey:
      "seal_key_command prints the present key; set a new command, and name a file with the old "
        + "one as --old-config"
    case .truncated(let path): "the key store \(path) is truncated" + Self.replacement
    case .notAKeyStore(let path): "\(path) is not a key store" + Self.replacement
    case .unknownVersion(let path, let version):
      "the key store \(path) has format version \(version); this program reads version "
        + "\(KeyStoreFormat.version)"
    case .laterFormat(let path, let format):
      "the key store \(path) has the archive format \(format), which this program does not know;"
        + " nothing was changed; install the version that the other daemons run"
    case .sealedKey(let path): "the seal key does not open the key store \(path)"
    case .altered(let path):
      "the key store \(path) was altered: its seal is not valid" + Self.replacement
    case .malformed(let path, let reason): "the key store \(path) is malformed: \(reason)"
    case .wrongCluster(let path, let wanted, let found):
      "the key store \(path) belongs to cluster '\(found)', the configuration says '\(wanted)'"
    case .malformedShare(let path): "\(path) is not a share of a seal key, or it is damaged"
    case .foreignShare(let path): "\(path) is a share of another seal key"
    case .sharesNeeded(let needed, let given):
      "the seal key is split and takes \(needed) different shares, not \(given): "
        + "name each with --share"
    case .notWaiting(let path):
      "no key control entity waits for shares in \(path): it is unsealed, or not started"
    case .inUse(let path): "another key control entity uses \(path); stop its daemon first"
    }
  }

  public var exitStatus: ExitStatus {
    switch self {
    case .file(let error) where error == .exposed(path: error.path): .notPermitted
    case .sealKey(.command): .unavailable
    case .sealKey, .sealedKey, .malformedShare, .foreignShare,
      .sharesNeeded:
      .notPermitted
    case .file(let error) where error == .missing(path: error.path) || error.code == EEXIST:
      .configuration
    case .wrongCluster, .sameSealKey: .configuration
    case .inUse, .notWaiting: .unavailable
    case .file, .truncated, .notAKeyStore, .unknownVersion, .laterFormat, .altered, .malformed:
      .inputOutput
    }
  }
}
