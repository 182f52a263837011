import Base
import Similarity

/// A generator of synthetic descriptors and embeddings that form clusters.
///
/// Patients are scattered around 20 centres, and pictures around their patient. The values are a
/// linear map of 32 hidden dimensions, plus noise.
struct ClusteredPictures {
  private static let dimensions = 32
  private static let width = Embedding.count + Descriptor.byteCount

  /// A fixed table of normally distributed values, from which the centres, the map and the noise
  /// are taken.
  private let normal: [Float]
  private var random: SplitMix64
  private var centre: [Float] = []

  init(seed: UInt64) {
    var fixed = SplitMix64(seed: 0)
    normal = (0..<1 << 18).map { _ in
      (0..<12).reduce(-6) { sum, _ in sum + .random(in: 0..<1, using: &fixed) }
    }
    random = SplitMix64(seed: seed)
  }

  private mutating func draw(_ count: Int) -> ArraySlice<Float> {
    normal[Int.random(in: 0..<normal.count - count, using: &random)...].prefix(count)
  }

  /// Chooses the centre around which the following pictures are scattered.
  mutating func nextPatient() {
    let kind = normal[(Int.random(in: 0..<20, using: &random) * Self.dimensions)...]
    centre = zip(kind, draw(Self.dimensions)).map { $0 + 0.8 * $1 }
  }

  mutating func nextPicture() -> (descriptor: [UInt8], embedding: [UInt8]) {
    var values = draw(Self.width).map { 0.15 * $0 }
    let hidden = zip(centre, draw(Self.dimensions)).map { ($0 + 0.35 * $1) / 5.66 }
    values.withUnsafeMutableBufferPointer { values in
      normal.withUnsafeBufferPointer { normal in
        for (row, weight) in hidden.enumerated() {
          let mix = normal.baseAddress! + (row + 1) * 1000
          for at in 0..<Self.width { values[at] += weight * mix[at] }
        }
      }
    }
    let bytes = values.map { UInt8(bitPattern: Int8(max(-127, min(127, 24 * $0)).rounded())) }
    return (Array(bytes.prefix(Descriptor.byteCount)), Array(bytes.suffix(Embedding.count)))
  }
}
