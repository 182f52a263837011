internal import CKernels

/// The offsets of each layer's parameters in the flat vector of ``ParameterLayout``.
struct ConvNeXtMap: Sendable {
  struct Layer: Sendable {
    let weight: Int
    let bias: Int
  }

  /// A layer that is computed as a matrix product: linear, or a convolution without overlap.
  struct Linear: Sendable {
    /// The offset of the weights, which have the shape [outputs][inputs].
    let weight: Int
    let bias: Int
    let inputs: Int
    let outputs: Int
    /// Offsets of its panels in ``ConvNeXt/panels``, for the forward product and for the gradient
    /// of its input.
    let panels: Int
    let backwardPanels: Int
  }

  struct Block: Sendable {
    let width: Int
    let depthwise: Layer
    let normalization: Layer
    /// The pointwise layer from d to 4 d channels.
    let expansion: Linear
    /// The pointwise layer from 4 d to d channels.
    let projection: Linear
    /// Layer scale, one factor per channel.
    let scale: Int
    /// Offset of the mirrored depthwise kernel in ``ConvNeXt/folded``.
    let mirroredKernel: Int
  }

  struct Downsampling: Sendable {
    let normalization: Layer
    let convolution: Linear
  }

  struct Stage: Sendable {
    /// The layers before the blocks, or nil in the first stage, whose input is the stem.
    let downsampling: Downsampling?
    let blocks: [Block]
  }

  let stem: Linear
  let stemNormalization: Layer
  let stages: [Stage]
  let headNormalization: Layer
  let head: Linear
  /// Length of the flat vector plus the mirrored kernels.
  let foldedCount: Int
  let panelCount: Int
  /// The linear layers of all stages.
  let linears: [Linear]

  init(configuration: NetworkConfiguration, layout: ParameterLayout) {
    func begin(_ name: String) -> Int {
      guard let entry = layout.entry(named: name) else {
        preconditionFailure("the layout has no parameter \(name)")
      }
      return entry.range.lowerBound
    }
    func layer(_ name: String) -> Layer {
      Layer(weight: begin("\(name).weight"), bias: begin("\(name).bias"))
    }
    var end = layout.parameterCount
    var panelEnd = 0
    var linears: [Linear] = []
    func linear(_ name: String, inputs: Int, outputs: Int) -> Linear {
      let panels = panelEnd
      let backwardPanels = panels + sfmedir_panel_floats(inputs, outputs)
      panelEnd = backwardPanels + sfmedir_panel_floats(outputs, inputs)
      let layer = layer(name)
      let linear = Linear(
        weight: layer.weight, bias: layer.bias, inputs: inputs, outputs: outputs, panels: panels,
        backwardPanels: backwardPanels)
      linears.append(linear)
      return linear
    }
    func block(_ name: String, width: Int) -> Block {
      defer { end += ConvNeXt.kernelTaps * width }
      return Block(
        width: width, depthwise: layer("\(name).conv_dw"), normalization: layer("\(name).norm"),
        expansion: linear("\(name).mlp.fc1", inputs: width, outputs: 4 * width),
        projection: linear("\(name).mlp.fc2", inputs: 4 * width, outputs: width),
        scale: begin("\(name).gamma"), mirroredKernel: end)
    }
    let dims = configuration.dims
    stem = linear("stem.0", inputs: 16 * configuration.channels, outputs: dims[0])
    stemNormalization = layer("stem.1")
    stages = dims.indices.map { stage in
      Stage(
        downsampling: stage == 0
          ? nil
          : Downsampling(
            normalization: layer("stages.\(stage).downsample.0"),
            convolution: linear(
              "stages.\(stage).downsample.1", inputs: 4 * dims[stage - 1], outputs: dims[stage])),
        blocks: (0..<configuration.depths[stage]).map {
          block("stages.\(stage).blocks.\($0)", width: dims[stage])
        })
    }
    headNormalization = layer("head.norm")
    head = linear("head.fc", inputs: dims[dims.count - 1], outputs: configuration.bits)
    foldedCount = end
    panelCount = panelEnd
    self.linears = linears
  }
}
