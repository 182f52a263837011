import Base
import Glibc
import Processes

/// Where a node gets the key that seals its other keys.
public enum SealKeySource: Equatable, Sendable, CustomStringConvertible {
  case file(String)
  /// A program, with its arguments, that prints the seal key, for example from a KMS, an HSM or a
  /// TPM.
  case command([String])

  public static let keyBytes = 32

  /// The file or the command that supplies the key for a node's stored keys, as text for messages.
  /// It omits the arguments of a command, because they may have a PIN.
  public var description: String {
    switch self {
    case .file(let path): path
    case .command(let words): "the output of \(words[0])"
    }
  }

  /// Returns the key that encrypts a node's stored keys: reads it from its file, or runs its
  /// command for at most `timeout`. Blocks. Throws unless the key has exactly 32 bytes.
  public func read(timeout: Duration = .seconds(30)) throws(SealKeyError) -> SecretBytes {
    var bytes: [UInt8]
    switch self {
    case .file(let path):
      do { bytes = try Runtime.disk.readSecret(path, maximumBytes: Self.keyBytes) } catch {
        throw error.code == EFBIG ? .wrongLength("\(self)") : .file(error)
      }
    case .command(let words):
      do {
        bytes = try ChildProcess.output(of: words, maximumBytes: Self.keyBytes, timeout: timeout)
      } catch { throw .command(words[0], reason: "\(error)") }
    }
    defer { zero(&bytes) }
    guard bytes.count == Self.keyBytes else { throw .wrongLength("\(self)") }
    return SecretBytes(bytes)
  }
}

/// The reason why a node cannot read its seal key, which encrypts the other keys on its disk.
public enum SealKeyError: Error, Equatable, Sendable, CustomStringConvertible {
  case file(DiskError)
  case wrongLength(String)
  case command(String, reason: String)

  public var description: String {
    switch self {
    case .file(let error): "\(error)"
    case .wrongLength(let source):
      "\(source) is no seal key: it must have \(SealKeySource.keyBytes) raw bytes"
    case .command(let program, let reason):
      "seal_key_command \(program) gave no key: \(reason); run it by hand to see its errors"
    }
  }
}
