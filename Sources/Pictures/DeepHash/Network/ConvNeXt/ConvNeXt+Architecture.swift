extension ConvNeXt: NetworkArchitecture {
  /// Returns the names and shapes of the parameters. The names are those of timm's ConvNeXt.
  static func parameters(
    of configuration: NetworkConfiguration
  ) -> [(name: String, shape: [Int])] {
    var parameters: [(name: String, shape: [Int])] = []
    func addLayer(_ name: String, weight: [Int], bias: Int) {
      parameters.append(("\(name).weight", weight))
      parameters.append(("\(name).bias", [bias]))
    }
    let dims = configuration.dims
    addLayer("stem.0", weight: [dims[0], configuration.channels, 4, 4], bias: dims[0])
    addLayer("stem.1", weight: [dims[0]], bias: dims[0])
    for stage in dims.indices {
      let width = dims[stage]
      if stage > 0 {
        let previous = dims[stage - 1]
        addLayer("stages.\(stage).downsample.0", weight: [previous], bias: previous)
        addLayer("stages.\(stage).downsample.1", weight: [width, previous, 2, 2], bias: width)
      }
      for block in 0..<configuration.depths[stage] {
        let name = "stages.\(stage).blocks.\(block)"
        addLayer("\(name).conv_dw", weight: [width, 1, 7, 7], bias: width)
        addLayer("\(name).norm", weight: [width], bias: width)
        addLayer("\(name).mlp.fc1", weight: [4 * width, width], bias: 4 * width)
        addLayer("\(name).mlp.fc2", weight: [width, 4 * width], bias: width)
        parameters.append(("\(name).gamma", [width]))
      }
    }
    let last = dims[dims.count - 1]
    addLayer("head.norm", weight: [last], bias: last)
    addLayer("head.fc", weight: [configuration.bits, last], bias: configuration.bits)
    return parameters
  }

  static func configuration(
    of tensors: [String: Tensor]
  ) throws(NetworkError) -> NetworkConfiguration {
    func shape(_ name: String, dimensions: Int) throws(NetworkError) -> [Int] {
      guard let tensor = tensors[name] else { throw .missingTensor(name) }
      if tensor.shape.count != dimensions {
        throw .wrongDimensionCount(name: name, expected: dimensions, actual: tensor.shape)
      }
      return tensor.shape
    }
    let stem = try shape("stem.0.weight", dimensions: 4)
    var dims = [stem[0]]
    for stage in 1..<NetworkConfiguration.stageCount {
      dims.append(try shape("stages.\(stage).downsample.1.weight", dimensions: 4)[0])
    }
    var depths: [Int] = []
    for stage in 0..<NetworkConfiguration.stageCount {
      var depth = 0
      while depth <= NetworkConfiguration.maximumDepth,
        tensors["stages.\(stage).blocks.\(depth).gamma"] != nil
      {
        depth += 1
      }
      if depth == 0 { throw .missingTensor("stages.\(stage).blocks.0.gamma") }
      depths.append(depth)
    }
    let head = try shape("head.fc.weight", dimensions: 2)
    return try NetworkConfiguration(
      kind: .convNeXt, channels: stem[1], depths: depths, dims: dims, bits: head[0])
  }

  static func multiplyAdds(
    of configuration: NetworkConfiguration, height: Int, width: Int
  ) -> Int {
    let channels = configuration.channels
    let depths = configuration.depths
    let dims = configuration.dims
    let input = ImageExtent(count: 1, height: height, width: width, channels: channels)
    let extents = input.stages(of: configuration)
    var sum = extents[0].elements * 16 * channels + dims[dims.count - 1] * configuration.bits
    for (stage, extent) in extents.enumerated() {
      if stage > 0 { sum += extent.elements * 4 * dims[stage - 1] }
      sum += depths[stage] * extent.elements * (49 + 8 * extent.channels)
    }
    return sum
  }

  func forward(
    _ images: UnsafePointer<Float>, input: ImageExtent, in workspace: PassWorkspace,
    purpose: PassPurpose, outputs: UnsafeMutablePointer<Float>,
    branchFactors: UnsafePointer<Float>?, observer: HashNetwork.Observer?
  ) {
    pass(input, in: workspace, purpose).forward(
      images, outputs: outputs, branchFactors: branchFactors, observer: observer)
  }

  func backward(
    _ outputGradient: UnsafePointer<Float>, input: ImageExtent, in workspace: PassWorkspace,
    branchFactors: UnsafePointer<Float>?, parameterGradient: UnsafeMutablePointer<Float>?,
    imageGradient: UnsafeMutablePointer<Float>?
  ) {
    pass(input, in: workspace, parameterGradient == nil ? .inputGradient : .parameterGradient)
      .backward(
        outputGradient, branchFactors: branchFactors, parameterGradient: parameterGradient,
        imageGradient: imageGradient)
  }

  private func pass(
    _ input: ImageExtent, in workspace: PassWorkspace, _ purpose: PassPurpose
  ) -> ConvNeXtPass {
    if let memory = workspace.memory as? ConvNeXtMemory,
      memory.fits(input, configuration: configuration, purpose: purpose)
    {
      return ConvNeXtPass(parameters: self, memory: memory, input: input)
    }
    // Free the old memory before allocating: both together may not fit.
    workspace.memory = nil
    let memory = ConvNeXtMemory(configuration: configuration, capacity: input, purpose: purpose)
    workspace.memory = memory
    return ConvNeXtPass(parameters: self, memory: memory, input: input)
  }
}
