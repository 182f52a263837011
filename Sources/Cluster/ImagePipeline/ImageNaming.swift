import Base
import Dicom
import Enrollment
import ImageCipher
import Keys
import Messages
import RPC

/// Derives image identifiers. The same file of the same owner always gets the same identifier, so
/// uploads can be repeated. Only the owner has its id secret, so others cannot see whether it has
/// a given file or patient.
///
/// id = first 16 bytes of HMAC-SHA256(key, owner || 0 || SHA-256 of the file), where key =
/// HKDF-SHA256(id secret, "SFMedIR/image-id/1"). The id secret is never rotated, so identifiers of
/// stored images stay valid.
public struct ImageNaming: Sendable {
  private let owner: String
  private let key: SecretBytes
  private let tokenKey: SecretBytes
  private let pseudonymKey: SecretBytes

  /// Throws ``PipelineError/keyMissing(_:version:)`` if the ring lacks the owner's id secret.
  public init(owner: String, keys: KeyRing) throws(PipelineError) {
    guard let root = keys.current(.identity(of: owner))?.key else {
      throw .keyMissing(.identity(of: owner), version: 0)
    }
    self.owner = owner
    key = root.derived(for: "SFMedIR/image-id/1")
    tokenKey = root.derived(for: "SFMedIR/subject-token/1")
    pseudonymKey = root.derived(for: "SFMedIR/pseudonym/1")
  }

  public enum Attribute: UInt8, Sendable {
    case study = 1
    case series = 8
    case instance = 9
    case accession = 10
  }

  /// The 16 bytes by which masters find a UID or an accession number. Empty for an empty value.
  public func token(_ attribute: Attribute, _ value: String) -> [UInt8] {
    value.isEmpty ? [] : token([[attribute.rawValue], Array(value.utf8)], byteCount: 16)
  }

  func pseudonymiser(allowing risks: Set<BurnedInRisk> = []) -> Pseudonymiser {
    pseudonymKey.withBytes { Pseudonymiser(secret: $0, allowing: risks) }
  }

  /// The 16 bytes by which a patient is withheld. They stand for all who have this id.
  public func patientToken(_ id: String) -> [UInt8] {
    token([[7], Array(Patient.id(from: id).utf8)], byteCount: 16)
  }

  /// The same for an id that a person has typed. Throws `PlaceholderId`.
  public func patientToken(typed id: String) throws(RPCError) -> [UInt8] {
    guard !Patient.id(from: id).isEmpty else {
      throw RPCError(.placeholderId, "this id is a placeholder, which many patients may have")
    }
    return patientToken(id)
  }

  /// A token, equal for equal parts. The length of each part is included in the hash.
  func token(_ parts: [[UInt8]], byteCount: Int = SubjectTokens.byteCount) -> [UInt8] {
    var message: [UInt8] = []
    for part in parts {
      message.append(bigEndian: UInt32(part.count))
      message += part
    }
    let code = tokenKey.withBytes { hmacSHA256(key: $0, parts: [message]) }
    return Array(code.prefix(byteCount))
  }

  /// The same files get the same pack, so that an upload can be repeated.
  func packID(of files: [ImageID]) -> ImageID {
    guard let id = ImageID(token([[12]] + files.map(\.bytes), byteCount: ImageID.byteCount)) else {
      preconditionFailure("a token has too few bytes")
    }
    return id
  }

  /// - Parameter fileDigest: SHA-256 of the original file, not of the pseudonymised one.
  public func imageID(fileDigest: [UInt8]) -> ImageID {
    precondition(fileDigest.count == 32, "a SHA-256 has 32 bytes, not \(fileDigest.count)")
    let code = key.withBytes { hmacSHA256(key: $0, parts: [Array(owner.utf8), [0], fileDigest]) }
    guard let id = ImageID(Array(code.prefix(ImageID.byteCount))) else {
      preconditionFailure("HMAC-SHA256 returned \(code.count) bytes")
    }
    return id
  }
}
