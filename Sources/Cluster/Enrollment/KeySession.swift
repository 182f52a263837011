import Base
import Glibc

/// A person's key between login and logout. The key file has a passphrase; the open copy is in a
/// file system in memory, so that a stolen disk or backup does not have it.
struct KeySession {
  private let keyPEM: String
  private let folder: String

  /// Creates the session of an encrypted key file. Returns nil if the key has no passphrase.
  init?(keyPEM: String) {
    guard keyPEM.hasPrefix("-----BEGIN ENCRYPTED") else { return nil }
    self.keyPEM = keyPEM
    // systemd removes this folder when the person logs out of the machine.
    let runtime = "/run/user/\(geteuid())"
    folder = Runtime.disk.exists(runtime) ? "\(runtime)/sfmedir" : "/dev/shm/sfmedir-\(geteuid())"
  }

  private var path: String { "\(folder)/\(sha256(Array(keyPEM.utf8)).hex)" }

  func key() throws(EnrollmentError) -> SigningKey {
    guard var bytes = try? Runtime.disk.readSecret(path, maximumBytes: 32) else {
      throw .loginNeeded
    }
    defer { zero(&bytes) }
    guard let key = SigningKey(secret: SecretBytes(bytes)) else { throw .loginNeeded }
    return key
  }

  func begin(passphrase: SecretBytes) throws(EnrollmentError) {
    guard let key = SigningKey(pem: keyPEM, passphrase: passphrase) else { throw .wrongPassphrase }
    do throws(DiskError) {
      try Runtime.disk.createSecretDirectory(folder)
      // Everybody may create this name in /dev/shm, also as a link.
      guard try Runtime.disk.status(of: folder, followingLinks: false)?.isOwn == true else {
        throw .exposed(path: folder)
      }
      try key.secret.withBytes { (bytes) throws(DiskError) in
        try Runtime.disk.write(bytes, to: path)
      }
    } catch { throw .file(error) }
  }

  func end() { try? Runtime.disk.remove(path) }
}
