/// A dense, immutable array of single-precision numbers with a shape, in row-major order.
///
/// Copies share storage. The number of elements is the product of the shape; a tensor without
/// dimensions has one element.
public struct Tensor: @unchecked Sendable {
  /// The extent of each dimension of the tensor, the slowest-varying first.
  public let shape: [Int]
  let storage: FloatBuffer

  /// Creates a tensor. The number of elements must be the product of the shape.
  public init(shape: [Int], elements: [Float]) {
    self.init(shape: shape, storage: FloatBuffer(elements))
  }

  init(shape: [Int], storage: FloatBuffer) {
    precondition(
      Tensor.elementCount(of: shape) == storage.count,
      "shape \(shape) does not match \(storage.count) elements")
    self.shape = shape
    self.storage = storage
  }

  public var count: Int { storage.count }

  /// A copy of all elements in row-major order.
  public var elements: [Float] { storage.values }

  /// Product of a shape's extents, or nil if one is negative or the product overflows.
  static func elementCount(of shape: [Int]) -> Int? {
    var product = 1
    for extent in shape {
      let (next, overflow) = product.multipliedReportingOverflow(by: extent)
      if extent < 0 || overflow { return nil }
      product = next
    }
    return product
  }
}

extension Tensor: Equatable {
  /// True for equal shapes and equal elements. As with plain numbers, NaN equals nothing.
  public static func == (left: Tensor, right: Tensor) -> Bool {
    left.shape == right.shape && left.elements.elementsEqual(right.elements)
  }
}
