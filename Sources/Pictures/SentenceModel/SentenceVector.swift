/// The meaning of a text as a direction, rounded to signed bytes.
public struct SentenceVector: Sendable {
  let values: [Int8]
  private let inverseLength: Float

  static let largest: Float = 127

  /// Rounds a vector. One that is zero or not finite resembles nothing.
  public init(_ floats: [Float]) {
    let factor = Self.largest / floats.reduce(0) { max($0, abs($1)) }
    let isUsable = factor.isFinite && floats.allSatisfy(\.isFinite)
    values = floats.map { isUsable ? Int8(($0 * factor).rounded()) : 0 }
    inverseLength = isUsable ? 1 / Float(Self.product(values, values)).squareRoot() : 0
  }

  /// Returns the cosine of the angle between two vectors.
  public func similarity(to other: SentenceVector) -> Float {
    Float(Self.product(values, other.values)) * inverseLength * other.inverseLength
  }

  private static func product(_ first: [Int8], _ second: [Int8]) -> Int32 {
    first.withUnsafeBufferPointer { first in
      second.withUnsafeBufferPointer { second in
        var sum: Int32 = 0
        for at in 0..<min(first.count, second.count) {
          sum &+= Int32(first[at]) &* Int32(second[at])
        }
        return sum
      }
    }
  }
}
