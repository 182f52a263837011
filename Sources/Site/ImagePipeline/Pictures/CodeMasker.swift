import DeepHash
import Enrollment
import ImageCipher
import Keys
import Messages

/// Masks hash codes under the secret index key (K_IDX) before masters get them. Masters can compute
/// Hamming distances between codes that are masked under the same version of the key. The paper
/// calls a masked code a trapdoor.
public struct CodeMasker: Sendable {
  private let codeSpace: String
  private let keys: KeyRing

  public init(codeSpace: String, keys: KeyRing) {
    self.codeSpace = codeSpace
    self.keys = keys
  }

  /// Returns the code masked with the current version of the index key (K_IDX), for storing.
  public func current(_ code: HashCode) throws(PipelineError) -> MaskedCode {
    guard let current = keys.current(.index) else { throw .keyMissing(.index, version: 0) }
    return try masked(code, version: current.version)
  }

  /// Returns the code masked with every version of the index key (K_IDX). A search then also finds
  /// files that were stored before a key rotation.
  public func all(_ code: HashCode) throws(PipelineError) -> [MaskedCode] {
    let versions = keys.versions(.index)
    guard !versions.isEmpty else { throw .keyMissing(.index, version: 0) }
    var codes: [MaskedCode] = []
    for version in versions { codes.append(try masked(code, version: version)) }
    return codes
  }

  /// The same code under the current version of K_IDX.
  func renewed(_ code: MaskedCode) throws(PipelineError) -> MaskedCode {
    var renewed = code
    renewed.indexKeyVersion = keys.current(.index)?.version ?? 0
    renewed.code = try mask(renewed.indexKeyVersion, bits: Int(code.bits)).mask(plain(code))
    return renewed
  }

  /// The bits of a stored code of this code space.
  private func plain(_ code: MaskedCode) throws(PipelineError) -> UInt64 {
    try mask(code.indexKeyVersion, bits: Int(code.bits)).unmask(code.code)
  }

  private func masked(_ code: HashCode, version: UInt32) throws(PipelineError) -> MaskedCode {
    MaskedCode(
      codeSpace: codeSpace, indexKeyVersion: version, bits: UInt32(code.length),
      code: try mask(version, bits: code.length).mask(code.bits))
  }

  private func mask(_ version: UInt32, bits: Int) throws(PipelineError) -> CodeMask {
    guard CodeMask.codeLengths.contains(bits) else {
      throw .malformedRecord("it has a code of \(bits) bits")
    }
    guard let key = keys.key(.index, version: version) else {
      throw .keyMissing(.index, version: version)
    }
    return CodeMask(key: key, keyVersion: version, codeSpace: codeSpace, codeBits: bits)
  }
}
