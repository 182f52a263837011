import Base
import Dicom
import Imaging

/// The canvases of an image's pictures, from which another model can compute its codes
/// (docs/formats/inputs.md).
public struct NetworkInputs: Sendable {
  /// By frame.
  private(set) var canvases: [UInt32: GrayImage] = [:]

  /// More than the sealed canvases of 64 frames.
  public static let maximumBytes = 2 << 20
  private static let label = "SFMedIR/inputs/1"
  private static let side = ModelInput.canvasSide

  init() {}

  mutating func add(_ canvas: GrayImage, frame: UInt32) { canvases[frame] = canvas }

  func sealed(of id: ImageID, dataKey: SecretBytes, entropy: any Entropy) -> [UInt8] {
    var text: [UInt8] = []
    for (frame, canvas) in canvases {
      text.append(bigEndian: frame)
      text += canvas.samples.map { UInt8(truncatingIfNeeded: $0) }
    }
    let (deflated, nonce) = (Deflate.compress(text), entropy.bytes(AES256GCM.nonceBytes))
    return dataKey.derived(for: Self.label).withBytes {
      nonce + AES256GCM.seal(deflated, key: $0, nonce: nonce, authenticating: id.bytes)
    }
  }

  /// Empty if the bytes are damaged, or belong to another image or an earlier upload.
  init(sealed: [UInt8], of id: ImageID, dataKey: SecretBytes) {
    let start = AES256GCM.nonceBytes
    guard sealed.count >= start + AES256GCM.tagBytes else { return }
    let deflated = dataKey.derived(for: Self.label).withBytes {
      try? AES256GCM.open(
        Array(sealed[start...]), key: $0, nonce: Array(sealed[..<start]), authenticating: id.bytes)
    }
    guard let deflated else { return }
    let text = Deflate.expand(deflated[...], limit: Self.maximumBytes).bytes
    let size = 4 + Self.side * Self.side
    for at in stride(from: 0, through: text.count - size, by: size) {
      canvases[UInt32(bigEndian: text, at: at) ?? 0] = GrayImage(
        width: Self.side, height: Self.side, bitsPerSample: 8,
        samples: text[at + 4..<at + size].map { UInt16($0) })
    }
  }
}
