import CKernels
import TestScheduling
import Testing

@testable import Shadows

/// Compares the C kernels with each other and with examples computed by hand.
@Suite(.computes) struct FieldTests {
  static let prime: UInt64 = 65537

  /// P for a matrix given row by row, or nil if A^T A is singular.
  static func projection(order: Int, rank: Int, _ matrix: [UInt32]) -> [UInt32]? {
    var projection = [UInt32](repeating: 0, count: order * order)
    return field65537_project_one(order, rank, matrix, &projection) == 1 ? projection : nil
  }

  static func share(order: Int, rank: Int, _ matrix: [UInt32], _ index: Int) -> [UInt32] {
    (0..<order).map { row in
      let sum = (0..<rank).reversed().reduce(UInt64(0)) {
        ($0 * UInt64(index) + UInt64(matrix[row * rank + $1])) % prime
      }
      return UInt32(sum)
    }
  }

  @Test func publishedMatrixVector() throws {
    let matrix: [UInt32] = [1, 2, 3, 4, 5, 6, 7, 8]
    let expected: [UInt32] = [
      58984, 52430, 45876, 39322, 52430, 6554, 26215, 45876, 45876, 26215, 6554, 52430, 39322,
      45876, 52430, 58984,
    ]
    let projection = try #require(Self.projection(order: 4, rank: 2, matrix))
    #expect(projection == expected)
    let shares = (1...3).map { Self.share(order: 4, rank: 2, matrix, $0) }
    #expect(shares == [[3, 7, 11, 15], [5, 11, 17, 23], [7, 15, 23, 31]])
    let secret = (0..<16).map { (n: Int) -> UInt32 in UInt32(4096 * (n / 4) + 257 * (n % 4) + 11) }
    let remainder = zip(secret, projection).map { ($0 + 65537 - $1) % 65537 }
    #expect(
      remainder == [
        6564, 13375, 20186, 26997, 17214, 63347, 43943, 24539, 27864, 47782, 2163, 22081, 38514,
        32217, 25920, 19623,
      ])
    for (left, right) in [(0, 1), (0, 2), (1, 2)] {
      let pair = (0..<4).flatMap { [shares[left][$0], shares[right][$0]] }
      let again = try #require(Self.projection(order: 4, rank: 2, pair))
      #expect(zip(again, remainder).map { ($0 + $1) % 65537 } == secret)
    }
    // v3 = 2 v2 - v1
    #expect(lagrangeCoefficients(at: 3, nodes: [1, 2]) == [65536, 2])
  }

  @Test func anyShareVectorsGiveTheProjection() {
    let seed: UInt64 = 20_261_123
    let entropy = SeededEntropy(seed: seed)
    var tried = 0
    for order in [8, 16] {
      for rank in 2...min(8, order - 1) {
        for _ in 0..<10 {
          let matrix = (0..<order * rank).map { _ in UInt32(entropy.below(65537)) }
          guard let projection = Self.projection(order: order, rank: rank, matrix) else { continue }
          let chosen = entropy.subset(of: Array(1...10), count: rank)
          let shares = chosen.map { Self.share(order: order, rank: rank, matrix, $0) }
          let joined = (0..<order).flatMap { row in shares.map { $0[row] } }
          #expect(
            Self.projection(order: order, rank: rank, joined) == projection,
            "seed \(seed), order \(order), rank \(rank), indices \(chosen)")
          tried += 1
        }
      }
    }
    #expect(tried >= 120)
  }

  @Test(arguments: [16, 64], 2...8) func kernelsAgreeWithTheTextbook(order: Int, rank: Int) {
    let entropy = SeededEntropy(seed: UInt64(977 + rank))
    // The last ones are cases that random matrices hardly ever have.
    var matrices = (0..<8).map { _ in (0..<order * rank).map { _ in UInt32(entropy.below(65537)) } }
    matrices[4] = matrices[4].map { _ in 65536 }
    for row in 0..<order { matrices[5][row * rank] = row == 0 ? 1 : row == 1 ? 256 : 0 }
    for row in 0..<order { matrices[6][row * rank + 1] = matrices[6][row * rank] }
    matrices[7] = matrices[7].map { [65536, 32768, 32769][Int($0) % 3] }
    let block = UnsafeMutablePointer<field65537_block>.allocate(capacity: 1)
    defer { block.deallocate() }
    block.pointee.order = order
    block.pointee.rank = rank
    func words(_ bytes: [UInt8]) -> [UInt32] {
      stride(from: 0, to: bytes.count, by: 2).map { UInt32(bytes[$0]) | UInt32(bytes[$0 + 1]) << 8 }
    }
    for (number, matrix) in matrices.enumerated() {
      // 65537 is no element, and the upper seven bits are ignored.
      let bytes = [1, 0, 1] + BaiVectorTests.encoded(matrix.map { $0 | 0xFE_0000 }) + [0]
      #expect(field65537_draw(block, bytes, bytes.count - 2) == 0)
      #expect(field65537_draw(block, bytes, bytes.count) == bytes.count - 1)
      for index in [1, 2, 10, 255] {
        var vector = [UInt8](repeating: 0, count: 2 * order)
        let expected = Self.share(order: order, rank: rank, matrix, index)
        #expect((field65537_share(block, UInt32(index), &vector) == 1) == expected.contains(65536))
        #expect(words(vector) == expected.map { $0 & 0xFFFF })
      }
      let projection = Self.projection(order: order, rank: rank, matrix)
      #expect((field65537_project(block) == 1) == (projection != nil), "matrix \(number)")
      #expect((projection == nil) == [4, 6].contains(number))
      guard let projection else { continue }
      let triangle = projection.indices.filter { $0 % order >= $0 / order }.map { projection[$0] }
      #expect(
        Array(UnsafeBufferPointer(start: field65537_triangle(block), count: triangle.count))
          == triangle)
      var secret = entropy.bytes(2 * order * order)
      // In every other block the last remainder is 65536.
      let last = UInt16(truncatingIfNeeded: projection[projection.count - 1] &- UInt32(number % 2))
      secret[(secret.count - 2)...] = [UInt8(last & 255), UInt8(last >> 8)]
      for sign: Int32 in [-1, 1] {
        var output = secret
        let expected = zip(words(secret), projection).map {
          (sign < 0 ? $0 + 65537 - $1 : $0 + $1) % 65537
        }
        #expect((field65537_shift(block, sign, secret, &output) == 1) == expected.contains(65536))
        #expect(words(output) == expected.map { $0 & 0xFFFF })
      }
    }
  }

  @Test func inverses() {
    for value: UInt32 in [1, 2, 3, 255, 256, 32768, 32769, 65535, 65536] {
      #expect(UInt64(value) * UInt64(field65537_invert(value)) % Self.prime == 1)
    }
    #expect(field65537_invert(0) == 0)
  }

  @Test func interpolationOfWords() {
    let seed: UInt64 = 5
    let entropy = SeededEntropy(seed: seed)
    let words = (0..<8).map { _ in (0..<37).map { _ in UInt16(truncatingIfNeeded: entropy.next()) }
    }
    let coefficients = (0..<8).map { _ in UInt32(entropy.below(65537)) }
    let flat = words.map { $0.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] } }
    var output = [UInt8](repeating: 0, count: 74)
    let expected = (0..<37).map { at in
      (0..<8).reduce(UInt64(0)) {
        ($0 + UInt64(coefficients[$1]) * UInt64(words[$1][at])) % Self.prime
      }
    }
    let overflow = withArrays(flat) {
      field65537_combine(8, coefficients, $0, 37, &output)
    }
    #expect((overflow != 0) == expected.contains(65536), "seed \(seed)")
    #expect(output == expected.flatMap { [$0, $0 >> 8].map { UInt8(truncatingIfNeeded: $0) } })
    let minusOne = withArrays([[UInt8](repeating: 1, count: 74)]) {
      field65537_combine(1, [65537 - field65537_invert(257)], $0, 37, &output)
    }
    #expect(minusOne == 1)
  }
}
