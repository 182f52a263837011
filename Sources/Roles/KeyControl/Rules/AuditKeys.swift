import Base
import Keys
import Messages

/// The keys that seal the audit on the slaves (docs/formats/kept-audit.md#seal). Only the key
/// control entity has them, and none is ever destroyed.
extension KeyStoreContents {
  private static let auditKey = KeyName(.audit)
  private static let auditNonce = [UInt8](repeating: 0, count: AES256GCM.nonceBytes)

  /// The newest version of the audit key, or nil before the archive has format 2.
  var auditKeyVersion: UInt32? {
    secrets.keys.filter { $0.name == Self.auditKey }.map(\.version).max()
  }

  /// Adds a version of the audit key, if the archive's format has one. Its number starts from the
  /// date, so that an older copy of the store does not make another key with a number in use.
  mutating func addAuditKey(at now: Timestamp) {
    guard state.format >= 2 else { return }
    let minutes = UInt32(clamping: now.milliseconds / 60_000)
    let version = max(min(minutes, 1 << 29), (auditKeyVersion ?? 0) + 1)
    secrets[KeyID(Self.auditKey, version)] = SecretBytes(
      randomCount: KeyRing.keyBytes, entropy: Runtime.entropy)
  }

  /// Takes the audit keys that only `other` has. A thief may have made it, so this takes few.
  mutating func takeAuditKeys(of other: KeyStoreContents) {
    let ids = other.secrets.keys.filter {
      $0.name == Self.auditKey && $0.version < 1 << 30 && secrets[$0] == nil
    }
    let room = max(0, 256 - secrets.keys.count { $0.name == Self.auditKey })
    for id in ids.sorted(by: { $0.version < $1.version }).prefix(room) {
      secrets[id] = other.secrets[id]
    }
  }

  /// Seals records of an audit journal. Returns nil if the store has no audit key.
  func seal(_ records: [UInt8], as span: AuditSpan) -> AuditPiece? {
    var piece = AuditPiece(
      span: span.encoded(), keyVersion: auditKeyVersion ?? 0, salt: Runtime.entropy.bytes(16))
    guard var key = key(of: piece) else { return nil }
    defer { zero(&key) }
    piece.sealed = AES256GCM.seal(
      records, key: key, nonce: Self.auditNonce, authenticating: piece.span)
    return piece
  }

  /// Returns the records of a piece, or nil if it was altered or has an unknown key.
  func open(_ piece: AuditPiece) -> [UInt8]? {
    guard var key = key(of: piece) else { return nil }
    defer { zero(&key) }
    return try? AES256GCM.open(
      piece.sealed, key: key, nonce: Self.auditNonce, authenticating: piece.span)
  }

  private func key(of piece: AuditPiece) -> [UInt8]? {
    secrets[KeyID(Self.auditKey, piece.keyVersion)]?.withBytes {
      HKDF.derive(
        salt: piece.salt, inputKeyMaterial: $0, info: "SFMedIR/audit/1",
        byteCount: AES256GCM.keyBytes)
    }
  }
}
