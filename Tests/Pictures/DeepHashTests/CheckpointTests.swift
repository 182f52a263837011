import DeepHash
import TestScheduling
import Testing

@Suite(.computes) struct CheckpointTests {
  private func tensors() throws -> [String: Tensor] {
    try GoldenCase("odd-3x33x40").model.tensors
  }

  private func error(of tensors: [String: Tensor]) -> NetworkError? {
    do throws(NetworkError) {
      _ = try HashNetwork(tensors: tensors)
      return nil
    } catch {
      return error
    }
  }

  @Test func savesWhatItLoads() throws {
    let golden = try GoldenCase("odd-3x33x40")
    let bytes = try golden.model.safetensors(metadata: ["protocol": "split"])
    let loaded = try HashNetwork(safetensors: bytes)
    #expect(loaded.configuration == golden.model.configuration)
    #expect(loaded.tensors == golden.model.tensors)
    #expect(try loaded.safetensors(metadata: ["protocol": "split"]) == bytes)
    #expect(try Safetensors(bytes: bytes).metadata["protocol"] == "split")

    let flat = golden.model.parameters
    let rebuilt = try HashNetwork(configuration: golden.model.configuration, parameters: flat)
    #expect(rebuilt.tensors == golden.model.tensors)
    let half = try HashNetwork(safetensors: golden.model.safetensors(precision: .half))
    let deviation = Deviation(half.parameters, from: flat)
    #expect(deviation.relative > 0 && deviation.relative < 1e-3, "\(deviation)")
  }

  @Test func acceptsPointwiseLayersAsConvolutions() throws {
    var tensors = try tensors()
    for (name, tensor) in tensors where name.contains(".mlp.fc") && name.hasSuffix("weight") {
      tensors[name] = Tensor(shape: tensor.shape + [1, 1], elements: tensor.elements)
    }
    #expect(try HashNetwork(tensors: tensors).tensors == self.tensors())
  }

  @Test func reportsMissingExtraAndMisshapenTensors() throws {
    let intact = try tensors()
    for name in intact.keys.sorted() {
      var tensors = intact
      tensors[name] = nil
      // Without the scale of its last block, the stage has one block less, and the block's other
      // tensors are unexpected.
      let expected: NetworkError =
        name == "stages.2.blocks.1.gamma"
        ? .unexpectedTensor("stages.2.blocks.1.conv_dw.bias") : .missingTensor(name)
      #expect(error(of: tensors) == expected, "\(name)")
    }
    var tensors = intact
    tensors["optimizer.step"] = Tensor(shape: [], elements: [3])
    #expect(error(of: tensors) == .unexpectedTensor("optimizer.step"))

    tensors = intact
    tensors["head.fc.bias"] = Tensor(shape: [9], elements: Array(repeating: 0, count: 9))
    #expect(
      error(of: tensors) == .wrongShape(name: "head.fc.bias", expected: [8], actual: [9]))
    tensors = intact
    tensors["stem.0.weight"] = Tensor(shape: [1], elements: [0])
    #expect(
      error(of: tensors)
        == .wrongDimensionCount(name: "stem.0.weight", expected: 4, actual: [1]))
  }

  @Test func refusesValuesThatAreNotFinite() throws {
    for value in [Float.nan, .infinity, -.infinity] {
      var tensors = try tensors()
      let bias = try #require(tensors["stem.1.bias"])
      var elements = bias.elements
      elements[3] = value
      tensors["stem.1.bias"] = Tensor(shape: bias.shape, elements: elements)
      #expect(error(of: tensors) == .nonFiniteValue(name: "stem.1.bias"))
    }
  }

  @Test func refusesUnusableSizes() throws {
    for (channels, depths, dims, bits) in [
      (0, [1, 1, 1, 1], [8, 8, 8, 8], 8), (17, [1, 1, 1, 1], [8, 8, 8, 8], 8),
      (1, [1, 1, 1], [8, 8, 8, 8], 8), (1, [1, 0, 1, 1], [8, 8, 8, 8], 8),
      (1, [1, 1, 65, 1], [8, 8, 8, 8], 8), (1, [1, 1, 1, 1], [8, 8, 8], 8),
      (1, [1, 1, 1, 1], [8, 8, 8, 4097], 8), (1, [1, 1, 1, 1], [8, 8, 8, 8], 32_769),
      (1, [1, 1, 1, 1], [8, 8, 8, 8], 0),
    ] {
      #expect(throws: NetworkError.self) {
        try NetworkConfiguration(channels: channels, depths: depths, dims: dims, bits: bits)
      }
    }
    let configuration = try NetworkConfiguration(
      channels: 1, depths: [1, 1, 1, 1], dims: [8, 8, 8, 8], bits: 8)
    let count = ParameterLayout(configuration).parameterCount
    #expect(throws: NetworkError.wrongParameterCount(expected: count, actual: 3)) {
      try HashNetwork(configuration: configuration, parameters: [1, 2, 3])
    }
  }

  @Test func refusesMetadataThatDifferFromTheTensors() throws {
    let model = try GoldenCase("odd-3x33x40").model
    func load(config: String) throws -> HashNetwork {
      var writer = SafetensorsWriter(metadata: ["config": config])
      for (name, tensor) in model.tensors { writer.add(tensor, named: name) }
      return try HashNetwork(safetensors: writer.encoded())
    }
    let other = try NetworkConfiguration(
      channels: 3, depths: [1, 1, 2, 1], dims: [8, 16, 24, 40], bits: 16)
    #expect(
      throws: NetworkError.contradictoryConfiguration(
        metadata: other, tensors: model.configuration)
    ) {
      try load(config: "{\"chans\":3,\"depths\":[1,1,2,1],\"dims\":[8,16,24,40],\"bits\":16}")
    }
    #expect(throws: NetworkError.self) { try load(config: "{\"chans\":3}") }
    #expect(
      try load(
        config: "{\"chans\":3,\"depths\":[1,1,2,1],\"dims\":[8,16,24,40],\"bits\":8,\"g\":0.5}"
      ).configuration == model.configuration)
    #expect(throws: NetworkError.unreadable(.truncatedHeader(sizeBytes: 0))) {
      try HashNetwork(safetensors: [])
    }
  }

  @Test func tensorsOfOtherShapesDiffer() {
    let tensor = Tensor(shape: [2], elements: [1, 2])
    #expect(tensor == Tensor(shape: [2], elements: [1, 2]))
    #expect(tensor != Tensor(shape: [2], elements: [1, 3]))
    #expect(tensor != Tensor(shape: [2, 1], elements: [1, 2]))
  }
}
