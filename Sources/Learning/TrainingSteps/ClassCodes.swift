import Base
import DeepHash

/// Codes for the classes of a training set. Training pulls pictures towards them, and attacks push
/// pictures away.
extension ClassCodes {
  /// Returns the hash code that represents each class, in the shape [class][bit]: sign(mean of the
  /// codes of its images - mean of all other codes), with sign(0) = +1. The paper calls it the
  /// context-aware code (Eq. 1), and the method SAAT the mainstay code. It is computed from integer
  /// sums of signs, so ties are exact.
  ///
  /// If a class contains all images, its code is the sign of its sum. If it contains none, its code
  /// is the opposite of the sign of the total.
  /// - Parameters:
  ///   - sums: sums of the codes' signs, +1 or -1: [class][bit].
  ///   - counts: number of images in each class.
  public static func mainstay(sums: [[Int]], counts: [Int]) -> [[Float]] {
    var codes = sums.map { [Float](repeating: 1, count: $0.count) }
    putMainstay(sums: sums, counts: counts, into: &codes)
    return codes
  }

  /// Computes the codes of ``mainstay(sums:counts:)`` into existing arrays, without allocating.
  static func putMainstay(sums: [[Int]], counts: [Int], into codes: inout [[Float]]) {
    precondition(
      codes.count == sums.count && zip(codes, sums).allSatisfy { $0.count == $1.count },
      "the codes do not match the sums")
    let all = counts.reduce(0, +)
    for bit in 0..<(sums.first?.count ?? 0) {
      let total = sums.reduce(0) { $0 + $1[bit] }
      for index in sums.indices {
        let inside = counts[index]
        let outside = all - counts[index]
        let sum = sums[index][bit]
        let rest = total - sums[index][bit]
        let difference =
          inside == 0 ? -total : outside == 0 ? sum : sum * outside - rest * inside
        codes[index][bit] = difference >= 0 ? 1 : -1
      }
    }
  }

  /// Returns a hash code of `bits` bits for each class, with large Hamming distances between them.
  /// The values are +1 or -1, in the shape [class][bit]. The caller ensures that `bits` allows that
  /// many distinct codes.
  ///
  /// Let m be `classes` rounded up to a power of two. With at least m - 1 bits, the codes are rows
  /// of a Hadamard matrix without its constant column, repeated to the length. Any two codes then
  /// differ in m / 2 of the first m - 1 bits, the largest possible distance for m codes (Plotkin's
  /// bound). With fewer bits, each code is the one with the largest distance to the codes before
  /// it, out of a fixed set of candidates.
  public static func equidistant(classes: Int, bits: Int) -> [[Float]] {
    var order = 2
    while order < classes { order *= 2 }
    if order - 1 > bits { return farthest(classes: classes, bits: bits) }
    return (0..<classes).map { row in
      (0..<bits).map { bit in
        ((row & (bit % (order - 1) + 1)).nonzeroBitCount & 1) == 0 ? 1 : -1
      }
    }
  }

  /// The code length up to which all codes are candidates. For longer codes, 2 to this power are
  /// drawn.
  private static let lookedAtBits = 12

  private static func farthest(classes: Int, bits: Int) -> [[Float]] {
    let mask = bits == 64 ? UInt64.max : 1 << UInt64(bits) - 1
    var random = SplitMix64(seed: UInt64(bits))
    let candidates =
      bits <= lookedAtBits
      ? Array(0...mask) : (0..<1 << lookedAtBits).map { _ in random.next() & mask }
    var distances = [Int](repeating: .max, count: candidates.count)
    var chosen: [UInt64] = []
    for _ in 0..<classes {
      let best = distances.indices.max { distances[$0] < distances[$1] } ?? 0
      let code = candidates[best]
      chosen.append(code)
      for at in candidates.indices {
        distances[at] = min(distances[at], (candidates[at] ^ code).nonzeroBitCount)
      }
    }
    return chosen.map { code in (0..<bits).map { code >> UInt64($0) & 1 == 1 ? 1 : -1 } }
  }

  /// The smallest number of bits in which any two codes differ.
  public static func smallestDistance(_ codes: [[Float]]) -> Int {
    var smallest = Int.max
    for (index, code) in codes.enumerated() {
      for other in codes[..<index] {
        smallest = min(smallest, zip(code, other).count { $0 * $1 < 0 })
      }
    }
    return smallest
  }
}
