import Base
import DeepHash

/// Square grey pictures and their classes, in memory.
public final class TrainingSet: @unchecked Sendable {
  /// Width and height of each picture.
  public let side: Int
  /// The class of each picture.
  public let labels: [Int]
  public let classes: [String]
  private let images: FloatBuffer

  public var count: Int { labels.count }
  public var imageElements: Int { side * side }

  /// - Parameter fill: writes the pixels of a picture, from 0 to 1.
  public init<Failure: Error>(
    labels: [Int], classes: [String], side: Int,
    fill: (Int, UnsafeMutableBufferPointer<Float>) throws(Failure) -> Void
  ) throws(Failure) {
    precondition(labels.allSatisfy(classes.indices.contains), "a label has no class")
    self.labels = labels
    self.classes = classes
    self.side = side
    let elements = side * side
    images = FloatBuffer(count: labels.count * elements)
    for number in labels.indices {
      try fill(
        number,
        UnsafeMutableBufferPointer(start: images.pointer + number * elements, count: elements))
    }
  }

  package func labels(of images: [Int]) -> [Int] { images.map { labels[$0] } }

  /// SHA-256 of some pictures and their labels.
  public func digest(of numbers: [Int]) -> [UInt8] {
    var bytes: [UInt8] = []
    for number in numbers {
      bytes += sha256(pixels(number).withUnsafeBytes { Array($0) })
      bytes += withUnsafeBytes(of: Int64(labels[number]).littleEndian) { Array($0) }
    }
    return sha256(bytes)
  }

  package func image(_ number: Int) -> UnsafePointer<Float> {
    precondition(labels.indices.contains(number), "picture \(number) of \(count)")
    return UnsafePointer(images.pointer + number * imageElements)
  }

  /// A copy of a picture, row by row.
  public func pixels(_ number: Int) -> [Float] {
    withExtendedLifetime(self) {
      Array(UnsafeBufferPointer(start: image(number), count: imageElements))
    }
  }
}
