import Base
import Foundation
import ImageCipher
import Imaging
import Similarity

/// The plaintext that an owner computes for pictures, before masking and sealing.
struct PlainCodes {
  let codes: [UInt64]
  /// The decrypted descriptors.
  let descriptors: [[UInt8]]
  let bits: Int
  private let codeSpace: String

  init(paths: [String], modelPath: String) throws {
    let model = try HashModel(path: modelPath)
    codeSpace = model.codeSpace
    bits = model.codeBits
    var codes: [UInt64] = []
    var descriptors: [[UInt8]] = []
    for path in paths {
      let file = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
      let image = try ImageDecoder.decode(file).image
      let description = model.description(of: image)
      codes.append(description.code.bits)
      descriptors.append(description.descriptor.bytes)
    }
    self.codes = codes
    self.descriptors = descriptors
  }

  func mask(_ code: UInt64, key: SecretBytes, version: UInt32) -> UInt64 {
    CodeMask(key: key, keyVersion: version, codeSpace: codeSpace, codeBits: bits).mask(code)
  }
}
