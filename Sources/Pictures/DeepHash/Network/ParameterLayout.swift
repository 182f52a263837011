/// Where each parameter of a network lies in one flat vector.
///
/// Optimizers, gradients and federated averaging work on this vector. They are loops over numbers
/// and need not know the architecture.
public struct ParameterLayout: Sendable, Equatable {
  /// The name, shape and position of one parameter tensor.
  public struct Entry: Sendable, Equatable {
    public let name: String
    /// The extent of each dimension, the slowest-varying first. Convolutions are [out][in][y][x],
    /// as in the library timm.
    public let shape: [Int]
    /// The range of the tensor's elements in the flat vector of all parameters, in row-major order.
    public let range: Range<Int>
  }

  /// The parameter tensors, in the order of the forward pass.
  public let entries: [Entry]
  /// The number of values in the flat vector of all parameters.
  public let parameterCount: Int

  private let indexByName: [String: Int]

  public init(_ configuration: NetworkConfiguration) {
    var entries: [Entry] = []
    var end = 0
    for (name, shape) in configuration.kind.architecture.parameters(of: configuration) {
      let count = shape.reduce(1, *)
      entries.append(Entry(name: name, shape: shape, range: end..<end + count))
      end += count
    }
    self.entries = entries
    self.parameterCount = end
    self.indexByName = Dictionary(
      uniqueKeysWithValues: entries.indices.map { (entries[$0].name, $0) })
  }

  public func entry(named name: String) -> Entry? {
    indexByName[name].map { entries[$0] }
  }
}
