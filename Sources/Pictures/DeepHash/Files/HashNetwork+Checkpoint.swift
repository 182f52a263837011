extension HashNetwork {
  /// Loads a network from a safetensors file that contains exactly the tensors of the network.
  ///
  /// The shapes of the tensors determine the sizes of the network. If the file's header also states
  /// the sizes (``ModelField/configuration``), it throws unless both agree.
  public init(safetensors bytes: [UInt8]) throws(NetworkError) {
    var tensors: [String: Tensor] = [:]
    let metadata: [String: String]
    do throws(SafetensorsError) {
      let file = try Safetensors(bytes: bytes)
      metadata = file.metadata
      for entry in file.entries { tensors[entry.name] = try file.tensor(named: entry.name) }
    } catch {
      throw .unreadable(error)
    }
    guard let text = metadata[ModelField.configuration] else {
      try self.init(tensors: tensors)
      return
    }
    let declared = try NetworkConfiguration(metadata: text)
    try self.init(kind: declared.kind, tensors: tensors)
    if declared != configuration {
      throw .contradictoryConfiguration(metadata: declared, tensors: configuration)
    }
  }

  /// Creates a hash network from its parameter tensors, which must be named as in timm, the PyTorch
  /// library of image models. The shapes of the tensors determine the sizes of the network.
  ///
  /// The weights of a linear layer may have the shape [outputs][inputs], or that of the equivalent
  /// 1 x 1 convolution, [outputs][inputs][1][1].
  public init(
    kind: NetworkKind = .convNeXt, tensors: [String: Tensor]
  ) throws(NetworkError) {
    let configuration = try kind.architecture.configuration(of: tensors)
    let layout = ParameterLayout(configuration)
    // The sizes checked here are bounded by the size of the file, so nothing large has been
    // allocated.
    for entry in layout.entries {
      guard let tensor = tensors[entry.name] else { throw .missingTensor(entry.name) }
      if tensor.shape != entry.shape && tensor.shape != entry.shape + [1, 1] {
        throw .wrongShape(name: entry.name, expected: entry.shape, actual: tensor.shape)
      }
    }
    if let name = tensors.keys.sorted().first(where: { layout.entry(named: $0) == nil }) {
      throw .unexpectedTensor(name)
    }
    let values = FloatBuffer(count: layout.parameterCount)
    for entry in layout.entries {
      guard let source = tensors[entry.name]?.storage else { continue }
      withExtendedLifetime(source) {
        (values.pointer + entry.range.lowerBound).update(from: source.pointer, count: source.count)
      }
    }
    try self.init(configuration: configuration, values: values)
  }

  /// The network's parameters as tensors, under the names that they have in timm, the PyTorch
  /// library of image models.
  public var tensors: [String: Tensor] {
    let parameters = parameters
    return Dictionary(
      uniqueKeysWithValues: layout.entries.map { entry in
        (entry.name, Tensor(shape: entry.shape, elements: Array(parameters[entry.range])))
      })
  }

  /// Encodes the network as a safetensors file, which ``init(safetensors:)`` reads. The file's
  /// header gets the texts of `metadata` (see ``ModelField``), and the sizes of the network.
  public func safetensors(
    precision: SafetensorsWriter.Precision = .single, metadata: [String: String] = [:]
  ) throws(SafetensorsError) -> [UInt8] {
    var writer = SafetensorsWriter(metadata: metadata)
    writer.metadata[ModelField.configuration] = configuration.metadata
    for (name, tensor) in tensors { writer.add(tensor, named: name, precision: precision) }
    return try writer.encoded()
  }
}
