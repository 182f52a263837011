import Base
import DeepHash

/// Square grey pictures and their classes, in memory.
public final class TrainingSet: @unchecked Sendable {
  /// The width and height of each picture in pixels.
  public let side: Int
  /// The class of each picture, as an index into ``classes``.
  public let labels: [Int]
  public let classes: [String]
  private let images: FloatBuffer

  public var count: Int { labels.count }
  public var imageElements: Int { side * side }

  /// Creates a set with a picture for each label. `fill` writes the pixels of the picture with the
  /// given index, as values from 0 to 1.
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

  /// Returns the SHA-256 of the pixels and labels of the pictures with these indices.
  public func digest(of numbers: [Int]) -> [UInt8] {
    var bytes: [UInt8] = []
    for number in numbers {
      bytes += sha256(pixels(number).withUnsafeBytes { Array($0) })
      bytes += withUnsafeBytes(of: Int64(labels[number]).littleEndian) { Array($0) }
    }
    return sha256(bytes)
  }

  /// Returns a pointer to a picture's pixels, which is valid as long as this set exists.
  package func image(_ number: Int) -> UnsafePointer<Float> {
    precondition(labels.indices.contains(number), "picture \(number) of \(count)")
    return UnsafePointer(images.pointer + number * imageElements)
  }

  /// Returns a copy of a picture's pixels, row by row.
  public func pixels(_ number: Int) -> [Float] {
    withExtendedLifetime(self) {
      Array(UnsafeBufferPointer(start: image(number), count: imageElements))
    }
  }
}
