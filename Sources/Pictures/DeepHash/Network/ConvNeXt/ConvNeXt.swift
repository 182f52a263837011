internal import CKernels

/// A ConvNeXt network: its parameters, and the same parameters in the form that the kernels read.
///
/// Architecture: a 4 x 4 stem with stride 4 and layer normalisation; four stages of blocks; mean
/// over the pixels, layer normalisation, and a linear layer with l outputs. A block is a depthwise
/// 7 x 7 convolution, layer normalisation, a pointwise layer to four times the width, exact GELU, a
/// pointwise layer back, layer scale, and a residual connection. Before each stage except the first
/// come layer normalisation and a 2 x 2 convolution with stride 2. Strided convolutions drop rows
/// and columns that do not fill a kernel.
///
/// Three operations are folded into neighbouring layers, so that they cost nothing per pixel:
/// - the weight and bias of a layer normalisation into the linear layer that follows, W (w x + b) =
///   (W w) x + W b;
/// - the layer scale of a block into its second pointwise layer;
/// - the order of a convolution's kernel: channels come innermost, as in the stored images.
///
/// The stem's normalisation is not folded, because no linear layer follows it. Matrices are stored
/// a second time in panels, the form that the product kernel needs.
///
/// Gradients are computed in the folded form. ``unfold(_:)`` converts them to gradients of the
/// parameters.
///
/// Sendable although it contains pointers: only the owner writes, and never while others read.
final class ConvNeXt: @unchecked Sendable {
  static let kernelTaps = 49
  private static let downsamplingTaps = 4

  let configuration: NetworkConfiguration
  let layout: ParameterLayout
  let map: ConvNeXtMap
  /// The flat vector that ``layout`` describes.
  let values: FloatBuffer
  /// The folded form of each parameter at its place in the layout, followed by the mirrored
  /// depthwise kernels.
  let folded: FloatBuffer
  /// The matrices of the folded form, in panels.
  let panels: FloatBuffer
  /// Whether there will be backward passes. Only then the panels for them are made.
  private let isTrained: Bool
  /// Scratch memory for reordering a kernel's gradient.
  private let moved: FloatBuffer

  init(
    configuration: NetworkConfiguration, layout: ParameterLayout, values: FloatBuffer,
    isTrained: Bool
  ) {
    precondition(
      values.count == layout.parameterCount,
      "\(values.count) parameters, but the layout has \(layout.parameterCount)")
    self.configuration = configuration
    self.layout = layout
    self.values = values
    map = ConvNeXtMap(configuration: configuration, layout: layout)
    folded = FloatBuffer(count: map.foldedCount)
    panels = FloatBuffer(count: map.panelCount)
    self.isTrained = isTrained
    let widest = max(configuration.dims.max() ?? 0, configuration.channels)
    moved = FloatBuffer(count: isTrained ? Self.kernelTaps * widest : 0)
    fold(lanes: 1)
  }

  /// Recomputes the folded form and the panels from ``values``.
  func fold(lanes: Int) {
    foldAll()
    Lanes.inParallel(lanes) { [self] lane in
      for number in Lanes.share(of: map.linears.count, lane: lane, lanes: lanes) {
        makePanels(of: map.linears[number])
      }
    }
  }

  private func makePanels(of linear: ConvNeXtMap.Linear) {
    let weight = folded.pointer + linear.weight
    sfmedir_make_panels_of_columns(
      weight, panels.pointer + linear.panels, linear.inputs, linear.outputs)
    if isTrained {
      sfmedir_make_panels_of_rows(
        weight, panels.pointer + linear.backwardPanels, linear.outputs, linear.inputs)
    }
  }

  private func foldAll() {
    let from = values.pointer
    let to = folded.pointer
    to.update(from: from, count: values.count)
    for (index, stage) in map.stages.enumerated() {
      if let downsampling = stage.downsampling {
        foldNormalization(
          downsampling.normalization, into: downsampling.convolution, taps: Self.downsamplingTaps)
      }
      for block in stage.blocks { fold(block, hidden: 4 * configuration.dims[index]) }
    }
    foldNormalization(map.headNormalization, into: map.head)
  }

  private func fold(_ block: ConvNeXtMap.Block, hidden: Int) {
    let from = values.pointer
    let to = folded.pointer
    let width = block.width
    for tap in 0..<Self.kernelTaps {
      for channel in 0..<width {
        let value = from[block.depthwise.weight + channel * Self.kernelTaps + tap]
        to[block.depthwise.weight + tap * width + channel] = value
        to[block.mirroredKernel + (Self.kernelTaps - 1 - tap) * width + channel] = value
      }
    }
    foldNormalization(block.normalization, into: block.expansion)
    for output in 0..<width {
      let scale = from[block.scale + output]
      let begin = block.projection.weight + output * hidden
      for input in 0..<hidden { to[begin + input] = scale * from[begin + input] }
      to[block.projection.bias + output] *= scale
    }
  }

  /// Folds a normalisation into the layer after it. Inlined, so that linear layers have no loop
  /// over taps.
  /// - Parameter taps: the size of the layer's kernel.
  @inline(__always)
  private func foldNormalization(
    _ normalization: ConvNeXtMap.Layer, into layer: ConvNeXtMap.Linear, taps: Int = 1
  ) {
    let from = values.pointer
    let to = folded.pointer
    let inputs = layer.inputs / taps
    for output in 0..<layer.outputs {
      let begin = layer.weight + output * layer.inputs
      var shift: Float = 0
      for input in 0..<inputs {
        let weight = from[normalization.weight + input]
        let bias = from[normalization.bias + input]
        for tap in 0..<taps {
          let value = from[begin + input * taps + tap]
          to[begin + tap * inputs + input] = value * weight
          shift += value * bias
        }
      }
      to[layer.bias + output] += shift
    }
  }

  /// Converts the gradient with respect to the folded form into the gradient with respect to the
  /// parameters, in place.
  ///
  /// Folding computes W w and W b from W, w and b. If G and g are their gradients, the chain rule
  /// gives G w + g b for W, the column sums of W G for w, and W g for b.
  func unfold(_ gradient: UnsafeMutablePointer<Float>) {
    for (index, stage) in map.stages.enumerated() {
      if let downsampling = stage.downsampling {
        unfoldNormalization(
          downsampling.normalization, from: downsampling.convolution, gradient,
          taps: Self.downsamplingTaps)
      }
      for block in stage.blocks { unfold(block, hidden: 4 * configuration.dims[index], gradient) }
    }
    unfoldNormalization(map.headNormalization, from: map.head, gradient)
  }

  private func unfold(
    _ block: ConvNeXtMap.Block, hidden: Int, _ gradient: UnsafeMutablePointer<Float>
  ) {
    let width = block.width
    let kernels = gradient + block.depthwise.weight
    let moved = moved.pointer
    moved.update(from: kernels, count: Self.kernelTaps * width)
    for tap in 0..<Self.kernelTaps {
      for channel in 0..<width {
        kernels[channel * Self.kernelTaps + tap] = moved[tap * width + channel]
      }
    }
    unfoldNormalization(block.normalization, from: block.expansion, gradient)
    for output in 0..<width {
      let scale = values.pointer[block.scale + output]
      let begin = block.projection.weight + output * hidden
      let shift = gradient[block.projection.bias + output]
      var product = values.pointer[block.projection.bias + output] * shift
      for input in 0..<hidden {
        product += values.pointer[begin + input] * gradient[begin + input]
        gradient[begin + input] *= scale
      }
      gradient[block.scale + output] = product
      gradient[block.projection.bias + output] = scale * shift
    }
  }

  @inline(__always)
  private func unfoldNormalization(
    _ normalization: ConvNeXtMap.Layer, from layer: ConvNeXtMap.Linear,
    _ gradient: UnsafeMutablePointer<Float>, taps: Int = 1
  ) {
    let moved = moved.pointer
    let inputs = layer.inputs / taps
    for output in 0..<layer.outputs {
      let begin = layer.weight + output * layer.inputs
      let shift = gradient[layer.bias + output]
      moved.update(from: gradient + begin, count: layer.inputs)
      for input in 0..<inputs {
        let weight = values.pointer[normalization.weight + input]
        let bias = values.pointer[normalization.bias + input]
        for tap in 0..<taps {
          let value = values.pointer[begin + input * taps + tap]
          let slope = moved[tap * inputs + input]
          gradient[normalization.weight + input] += value * slope
          gradient[normalization.bias + input] += value * shift
          gradient[begin + input * taps + tap] = slope * weight + shift * bias
        }
      }
    }
  }
}
