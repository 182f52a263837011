/// A matrix of 16 x 16 words modulo 65537: the attacker's own arithmetic for Bai's scheme.
struct FieldBlock: Equatable {
  static let prime = 65537
  static let order = 16
  static let wordCount = order * order
  static let byteCount = 2 * wordCount
  /// The index of the attacked block. Block 0 has the public header of the encryption.
  static let attacked = 1

  /// The words of the matrix, row by row. Invariant: 0 <= word < prime.
  private(set) var words = [Int](repeating: 0, count: wordCount)

  /// Reads the little-endian 16-bit words of one block, if each block has `count` words.
  static func words(in bytes: [UInt8], block: Int, perBlock count: Int) -> [Int] {
    (block * count..<(block + 1) * count).map { Int(bytes[2 * $0]) | Int(bytes[2 * $0 + 1]) << 8 }
  }

  /// Returns the matrix that projects onto the span of the vectors, by the method of Gram and
  /// Schmidt. The vectors may be linearly dependent.
  static func projection(onto vectors: [[Int]]) -> FieldBlock {
    var result = FieldBlock()
    // One direction in 65537 is orthogonal to itself. A second pass adds it after the others.
    for vector in vectors + vectors {
      let direction = zip(vector, result.applied(to: vector)).map { ($0 - $1 + prime) % prime }
      let square = dot(direction[...], direction)
      if square == 0 { continue }
      let scale = inverse(square)
      for index in 0..<wordCount {
        let term = direction[index / order] * direction[index % order] * scale
        result.words[index] = (result.words[index] + term) % prime
      }
    }
    return result
  }

  var firstRow: [Int] { Array(words[..<Self.order]) }

  /// The words on and above the diagonal.
  var upperTriangle: [Int] {
    words.indices.filter { $0 / Self.order <= $0 % Self.order }.map { words[$0] }
  }

  /// The 120 differences between the words above the diagonal and their mirror images.
  var differences: [Int] {
    words.indices.compactMap { index in
      let (row, column) = index.quotientAndRemainder(dividingBy: Self.order)
      guard row < column else { return nil }
      return (words[index] - words[column * Self.order + row] + Self.prime) % Self.prime
    }
  }

  func applied(to vector: [Int]) -> [Int] {
    (0..<Self.order).map { Self.dot(words[($0 * Self.order)...], vector) }
  }

  static func + (left: FieldBlock, right: FieldBlock) -> FieldBlock {
    FieldBlock(words: zip(left.words, right.words).map { ($0 + $1) % prime })
  }

  static func - (left: FieldBlock, right: FieldBlock) -> FieldBlock {
    FieldBlock(words: zip(left.words, right.words).map { ($0 - $1 + prime) % prime })
  }

  private static func dot(_ left: ArraySlice<Int>, _ right: [Int]) -> Int {
    zip(left, right).reduce(0) { $0 + $1.0 * $1.1 } % prime
  }

  /// Returns the inverse modulo the prime p. By Fermat's little theorem it is the power p - 2, and
  /// that exponent has 16 bits that are all 1.
  private static func inverse(_ value: Int) -> Int {
    (0..<16).reduce(1) { power, _ in power * power * value % prime }
  }
}

extension FieldBlock {
  /// Reads the attacked block from the bytes of a secret or of a remainder.
  init(in bytes: [UInt8]) {
    words = Self.words(in: bytes, block: Self.attacked, perBlock: Self.wordCount)
  }
}
