internal import Base

/// The architecture and the sizes of a hash network.
public struct NetworkConfiguration: Hashable, Sendable, CustomStringConvertible {
  /// The number of stages of a hash network, which is four in every architecture. A stage is a run
  /// of blocks of layers that work at one resolution.
  public static let stageCount = 4

  public let kind: NetworkKind
  /// Channels of the input image: 1 for grey, 3 for colour.
  public let channels: Int
  /// The number of blocks in each of the network's four stages.
  public let depths: [Int]
  /// The number of channels in each of the network's four stages.
  public let dims: [Int]
  /// The number of the network's outputs, which is the length of its hash code in bits. If one
  /// network is trained for codes of several lengths at once, it is the sum of these lengths.
  public let bits: Int

  /// The largest accepted sizes. They are far above any published network, and small enough that no
  /// product of sizes overflows.
  static let maximumChannels = 16
  static let maximumDepth = 64
  static let maximumWidth = 4096
  static let maximumOutputs = 1 << 15
  /// The most parameters of a network, checked before they are allocated. A published ConvNeXt-L
  /// has 198 million.
  static let maximumParameters = 1 << 28

  public init(
    kind: NetworkKind = .convNeXt, channels: Int, depths: [Int], dims: [Int], bits: Int
  ) throws(NetworkError) {
    func check(_ holds: Bool, _ reason: String) throws(NetworkError) {
      if !holds { throw .unusableConfiguration(reason: reason) }
    }
    let stages = Self.stageCount
    try check(depths.count == stages && dims.count == stages, "there are four stages")
    try check((1...Self.maximumChannels).contains(channels), "\(channels) input channels")
    try check(depths.allSatisfy { (1...Self.maximumDepth).contains($0) }, "depths of \(depths)")
    try check(dims.allSatisfy { (1...Self.maximumWidth).contains($0) }, "widths of \(dims)")
    try check((1...Self.maximumOutputs).contains(bits), "\(bits) outputs")
    self.kind = kind
    self.channels = channels
    self.depths = depths
    self.dims = dims
    self.bits = bits
    let count = kind.architecture.parameters(of: self).reduce(0) { $0 + $1.shape.reduce(1, *) }
    try check(count <= Self.maximumParameters, "\(count) parameters")
  }

  /// Returns the same configuration with another number of outputs.
  public func with(bits: Int) throws(NetworkError) -> NetworkConfiguration {
    try NetworkConfiguration(
      kind: kind, channels: channels, depths: depths, dims: dims, bits: bits)
  }

  /// Creates a network that has this configuration and can run passes. Throws if the number of
  /// `values` does not fit the configuration.
  /// - Parameters:
  ///   - values: all parameters as one flat vector, in the order of ``ParameterLayout``. The
  ///     network keeps the buffer.
  ///   - isTrained: whether there will be backward passes.
  package func network(
    _ values: FloatBuffer, isTrained: Bool
  ) throws(NetworkError) -> any NetworkArchitecture {
    let layout = ParameterLayout(self)
    if values.count != layout.parameterCount {
      throw .wrongParameterCount(expected: layout.parameterCount, actual: values.count)
    }
    return kind.architecture.init(
      configuration: self, layout: layout, values: values, isTrained: isTrained)
  }

  /// Returns the number of multiply-adds in the convolutions and linear layers for one image.
  public func multiplyAdds(height: Int, width: Int) -> Int {
    kind.architecture.multiplyAdds(of: self, height: height, width: width)
  }

  /// Reads the JSON text that checkpoints carry under the metadata name `config`.
  ///
  /// Checkpoints without an architecture are ConvNeXt networks.
  init(metadata text: String) throws(NetworkError) {
    guard case .object(let object)? = try? JSONValue(parsing: text),
      let channels = object.integer("chans"), let bits = object.integer("bits"),
      let depths = object["depths"]?.sizes, let dims = object["dims"]?.sizes
    else {
      throw .unusableConfiguration(reason: "the metadata lack chans, depths, dims or bits")
    }
    let name = object.string("architecture") ?? NetworkKind.convNeXt.rawValue
    guard let kind = NetworkKind(rawValue: name) else {
      throw .unusableConfiguration(reason: "the architecture '\(name)' is unknown")
    }
    try self.init(
      kind: kind, channels: Int(channels), depths: depths, dims: dims, bits: Int(bits))
  }

  /// The JSON text that ``init(metadata:)`` reads.
  var metadata: String {
    "{\"architecture\":\"\(kind.rawValue)\",\"chans\":\(channels),\"depths\":\(depths),"
      + "\"dims\":\(dims),\"bits\":\(bits)}"
  }

  public var description: String {
    "\(kind.rawValue), \(channels) channels, depths \(depths), dims \(dims), \(bits) bits"
  }
}
