internal import CKernels

/// A forward or backward pass over some images, on the calling thread.
struct ConvNeXtPass {
  let parameters: ConvNeXt
  let memory: ConvNeXtMemory
  /// Extent of the images, which are planar: [count][channels][height][width].
  let input: ImageExtent

  /// Epsilon of every layer normalisation, as in the published networks.
  static let normalizationEpsilon: Float = 1e-6
  /// Pixels from 0 to 1 enter the stem as (x - 0.5) / 0.25.
  static let pixelMean: Float = 0.5
  static let pixelScale: Float = 4

  init(parameters: ConvNeXt, memory: ConvNeXtMemory, input: ImageExtent) {
    precondition(
      memory.fits(input, configuration: parameters.configuration, purpose: memory.purpose),
      "memory for \(memory.capacity) is too small for \(input)")
    self.parameters = parameters
    self.memory = memory
    self.input = input
  }

  var map: ConvNeXtMap { parameters.map }
  /// The extent after the stem or the downsampling of a stage.
  func stageExtent(_ stage: Int) -> ImageExtent { memory.extents[stage].with(count: input.count) }
  var lastExtent: ImageExtent { stageExtent(memory.extents.count - 1) }

  /// The folded parameters from an offset on.
  func folded(_ offset: Int) -> UnsafePointer<Float> {
    UnsafePointer(parameters.folded.pointer + offset)
  }

  /// A layer's product: out[r][o] = sum over i of in[r][i] * weight[o][i]. If `adds` is true, the
  /// result is added to `output`.
  func apply(
    _ layer: ConvNeXtMap.Linear, to input: UnsafePointer<Float>,
    output: UnsafeMutablePointer<Float>, rows: Int, adds: Bool = false
  ) {
    sfmedir_panel_product(
      input, parameters.panels.pointer + layer.panels, output, rows, layer.inputs, layer.outputs,
      adds ? 1 : 0)
  }

  /// The gradient with respect to a layer's input: in[r][i] = sum over o of out[r][o] *
  /// weight[o][i].
  func applyBackward(
    _ layer: ConvNeXtMap.Linear, to gradient: UnsafePointer<Float>,
    output: UnsafeMutablePointer<Float>, rows: Int
  ) {
    sfmedir_panel_product(
      gradient, parameters.panels.pointer + layer.backwardPanels, output, rows, layer.outputs,
      layer.inputs, 0)
  }

  /// Adds the gradients with respect to a layer's weight and bias.
  func addGradient(
    of layer: ConvNeXtMap.Linear, _ gradient: UnsafePointer<Float>, input: UnsafePointer<Float>,
    rows: Int, to parameterGradient: UnsafeMutablePointer<Float>, withBias: Bool = true
  ) {
    MatrixProduct.addWeightGradient(
      gradient, input: input, to: parameterGradient + layer.weight, rows: rows,
      inputs: layer.inputs, outputs: layer.outputs)
    if withBias {
      sfmedir_add_column_sums(
        gradient, 1, parameterGradient + layer.bias, rows, layer.outputs)
    }
  }

  /// Calls `body` with rows of a tile and the factor of their residual branch: once for the whole
  /// tile if there are no factors, otherwise for each image.
  func forEachFactor(
    _ factors: UnsafePointer<Float>?, of tile: ImageExtent,
    _ body: (_ first: Int, _ rows: Int, _ factor: Float) -> Void
  ) {
    guard let factors else { return body(0, tile.rows, 1) }
    for image in 0..<tile.count { body(image * tile.pixels, tile.pixels, factors[image]) }
  }

  /// Calls `body` for each tile with the index of its first image and its extent.
  func forEachTile(of extent: ImageExtent, _ body: (Int, ImageExtent) -> Void) {
    let size = extent.tileImages
    for first in stride(from: 0, to: extent.count, by: size) {
      body(first, extent.with(count: min(size, extent.count - first)))
    }
  }
}
