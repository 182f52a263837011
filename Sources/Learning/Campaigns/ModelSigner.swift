import Base
import Crypto
import FoundationEssentials
import Messages

/// Signs the records of models with Ed25519 and ML-DSA-65. A forger must break both.
public struct ModelSigner {
  private let classical: Curve25519.Signing.PrivateKey
  private let postQuantum: MLDSA65.PrivateKey

  /// Derives both key pairs from one secret of the key store.
  public init(secret: SecretBytes) throws {
    func seed(_ scheme: String) -> [UInt8] {
      secret.withBytes {
        Base.HKDF.derive(
          salt: [], inputKeyMaterial: $0, info: "SFMedIR/model-key/1/\(scheme)", byteCount: 32)
      }
    }
    var (first, second) = (seed("Ed25519"), seed("ML-DSA-65"))
    defer {
      zero(&first)
      zero(&second)
    }
    classical = try Curve25519.Signing.PrivateKey(rawRepresentation: first)
    postQuantum = try MLDSA65.PrivateKey(seedRepresentation: second, publicKey: nil)
  }

  public func publicKeys(signedBy authority: SigningKey) -> ModelKeys {
    var keys = ModelKeys(
      ed25519: Array(classical.publicKey.rawRepresentation),
      mldsa: Array(postQuantum.publicKey.rawRepresentation))
    keys.authoritySignature = authority.signature(for: keys.signedBytes)
    return keys
  }

  public func sign(_ record: [UInt8]) throws -> SignedModelRecord {
    var signed = SignedModelRecord(record: record)
    signed.ed25519Signature = Array(try classical.signature(for: signed.signedBytes))
    signed.mldsaSignature = Array(try postQuantum.signature(for: signed.signedBytes))
    return signed
  }
}

extension ModelRecordReply {
  /// The record's bytes; nil unless an authority has signed the keys, and both keys the record.
  public func verified(by authorities: [Certificate]) -> [UInt8]? {
    guard let keys, let record,
      authorities.contains(where: {
        $0.publicKey.isValid(keys.authoritySignature, for: keys.signedBytes)
      }),
      let classical = try? Curve25519.Signing.PublicKey(rawRepresentation: keys.ed25519),
      let postQuantum = try? MLDSA65.PublicKey(rawRepresentation: keys.mldsa),
      classical.isValidSignature(record.ed25519Signature, for: record.signedBytes),
      postQuantum.isValidSignature(record.mldsaSignature, for: record.signedBytes)
    else { return nil }
    return record.record
  }
}

extension ModelKeys {
  fileprivate var signedBytes: [UInt8] { Array("SFMedIR/model-keys/1".utf8) + ed25519 + mldsa }
}

extension SignedModelRecord {
  fileprivate var signedBytes: [UInt8] { Array("SFMedIR/model-record/1".utf8) + record }
}
