import Base
import Enrollment
import Messages
import Secrets

/// Signs the records of models with Ed25519 and ML-DSA-65. A forger must break both.
public struct ModelSigner {
  private let signer: HybridSigner

  /// Derives both key pairs from one secret of the key store.
  public init(secret: SecretBytes) throws {
    func seed(_ scheme: String) -> [UInt8] {
      secret.withBytes {
        HKDF.derive(
          salt: [], inputKeyMaterial: $0, info: "SFMedIR/model-key/1/\(scheme)", byteCount: 32)
      }
    }
    var (first, second) = (seed("Ed25519"), seed("ML-DSA-65"))
    defer {
      zero(&first)
      zero(&second)
    }
    signer = try HybridSigner(seeds: (first, second))
  }

  public func publicKeys(signedBy authority: SigningKey) -> ModelKeys {
    var keys = ModelKeys(ed25519: signer.publicKeys.ed25519, mldsa: signer.publicKeys.mldsa)
    keys.authoritySignature = authority.signature(for: keys.signedBytes)
    return keys
  }

  public func sign(_ record: [UInt8]) throws -> SignedModelRecord {
    var signed = SignedModelRecord(record: record)
    (signed.ed25519Signature, signed.mldsaSignature) = try signer.sign(signed.signedBytes)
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
      HybridSigner.isValid(
        (record.ed25519Signature, record.mldsaSignature), for: record.signedBytes,
        publicKeys: (keys.ed25519, keys.mldsa))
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
