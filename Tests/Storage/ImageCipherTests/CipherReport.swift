import Base

@testable import ImageCipher

/// The usual measurements of image ciphers with their acceptance limits, for the chaos layer alone
/// and for the sealed cipher text.
///
/// Good values are necessary, but no evidence of security, because every good generator has them.
/// By design, a single change rate or intensity exceeds its 5 % limits in one of twenty
/// measurements.
struct CipherReport {
  /// One measurement and its limits.
  struct Figure {
    let name: String
    let value: Double
    let accepted: ClosedRange<Double>
    var isAccepted: Bool { accepted.contains(value) }
  }

  /// The measurements of one kind of cipher text.
  struct Layer {
    let statistics: ByteStatistics
    /// After changing the lowest bit of one byte in the picture, with the same random input.
    let pixelChange: ByteDifference
    /// After changing one bit of the key, with the same nonce.
    let keyChange: ByteDifference

    /// All measurements with their limits.
    var figures: [Figure] {
      let limits = CipherLimits(byteCount: statistics.byteCount)
      return [
        ("entropy (bits a byte)", statistics.entropy, limits.entropy),
        ("chi-square", statistics.chiSquare, CipherLimits.chiSquare),
        ("horizontal correlation", statistics.horizontalCorrelation, limits.correlation),
        ("vertical correlation", statistics.verticalCorrelation, limits.correlation),
        ("diagonal correlation", statistics.diagonalCorrelation, limits.correlation),
        ("NPCR, pixel change (%)", pixelChange.changeRatePercent, limits.changeRate),
        ("UACI, pixel change (%)", pixelChange.changeIntensityPercent, limits.changeIntensity),
        ("NPCR, key change (%)", keyChange.changeRatePercent, limits.changeRate),
        ("UACI, key change (%)", keyChange.changeIntensityPercent, limits.changeIntensity),
      ].map { Figure(name: $0, value: $1, accepted: $2) }
    }
  }

  /// The picture before encryption.
  let plain: ByteStatistics
  /// The output of the chaos layer.
  let chaos: Layer
  /// The payload of the container.
  let sealed: Layer
  /// Whether the container fails to open under the key with one changed bit.
  let wrongKeyIsRejected: Bool

  /// Encrypts the picture three times and measures the results.
  ///
  /// - Parameters:
  ///   - pixels: 8-bit samples in whole rows, at least two rows of two.
  ///   - rowBytes: the length of a row.
  ///   - key: a 32-byte key that is used only for the measurement.
  ///   - entropy: draws the random part of the nonce, the changed byte and the changed key bit.
  init(pixels: [UInt8], rowBytes: Int, key: SecretBytes, entropy: some Entropy) {
    plain = ByteStatistics(of: pixels, rowBytes: rowBytes)
    let random = FixedEntropy(source: entropy.bytes(QMS1.randomBytes))
    var changedPixels = pixels
    changedPixels[Int(entropy.uniform(below: UInt64(pixels.count)))] ^= 1
    let keyBit = Int(entropy.uniform(below: UInt64(8 * key.count)))
    let changedKey = key.withBytes { bytes in
      var changed = bytes
      changed[keyBit / 8] ^= 1 << UInt8(keyBit % 8)
      defer { zero(&changed) }
      return SecretBytes(changed)
    }
    let width = UInt32(rowBytes)
    let height = UInt32(pixels.count / rowBytes)
    func encrypted(_ pixels: [UInt8]) -> Ciphertexts {
      let container = QMS1.encrypt(
        plaintext: pixels, key: key, width: width, height: height, channels: 1, bitsPerSample: 8,
        entropy: random)
      return Ciphertexts(container, of: pixels, key)
    }
    let original = encrypted(pixels)
    let afterPixel = encrypted(changedPixels)
    let afterKey = Ciphertexts(
      QMS1.encrypt(
        plaintext: pixels, key: changedKey, width: width, height: height, channels: 1,
        bitsPerSample: 8, nonce: original.nonce), of: pixels, changedKey)
    func layer(_ bytes: (Ciphertexts) -> [UInt8]) -> Layer {
      Layer(
        statistics: ByteStatistics(of: bytes(original), rowBytes: rowBytes),
        pixelChange: ByteDifference(bytes(original), bytes(afterPixel)),
        keyChange: ByteDifference(bytes(original), bytes(afterKey)))
    }
    chaos = layer(\.chaos)
    sealed = layer(\.sealed)
    wrongKeyIsRejected = failure(original.container, key: changedKey) != nil
  }
}

/// One encryption, cut to the length of the picture. The padding does not belong to the picture.
private struct Ciphertexts {
  let container: [UInt8]
  let nonce: [UInt8]
  let sealed: [UInt8]
  let chaos: [UInt8]

  init(_ container: [UInt8], of pixels: [UInt8], _ key: SecretBytes) {
    self.container = container
    nonce = Array(container[QMS1.Header.nonceOffset..<QMS1.Header.byteCount])
    sealed = Array(container.dropFirst(QMS1.Header.byteCount).prefix(pixels.count))
    let layer = ChaosLayer(key: ImageKeys(dataKey: key, nonce: nonce).chaosKey)
    chaos = Array(layer.encrypt(pixels, cores: QMS1.availableCores).prefix(pixels.count))
  }
}
