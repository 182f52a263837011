/// Memory for a pass over some images.
///
/// Activations that a backward pass needs are kept for each layer. Everything else is scratch
/// memory for one tile; see ``ImageExtent/tileImages``.
final class ConvNeXtMemory {
  /// The values of one layer.
  struct Values {
    let pointer: UnsafeMutablePointer<Float>
    /// Whether the values of all images are kept. If not, each tile overwrites those of the tile
    /// before.
    let isKept: Bool

    /// The values from an offset on, counted from the first image.
    func at(_ offset: Int) -> UnsafeMutablePointer<Float> { isKept ? pointer + offset : pointer }
  }

  struct Block {
    /// The input of the block, with a border.
    let padded: Values
    /// The output of the normalisation, and its scale for each row.
    let standardized: Values
    let scales: Values
    /// The output of the activation function, and the derivative of the function.
    let hidden: Values
    let derivative: Values
  }

  /// A normalisation over all images.
  struct Normalization {
    let standardized: UnsafeMutablePointer<Float>
    let scales: UnsafeMutablePointer<Float>
  }

  struct Stage {
    let downsampling: Normalization?
    let blocks: [Block]
  }

  let configuration: NetworkConfiguration
  /// The extent of the input. Its `count` is the largest number of images that fit.
  let capacity: ImageExtent
  /// Extents after the stem and after each downsampling, for `capacity.count` images.
  let extents: [ImageExtent]
  let purpose: PassPurpose

  /// The activations between layers.
  let state: UnsafeMutablePointer<Float>
  /// Gradients with respect to ``state``. A block reads the first and writes the second.
  private(set) var gradient: UnsafeMutablePointer<Float>
  private(set) var nextGradient: UnsafeMutablePointer<Float>
  /// The windows of a strided convolution, one per row.
  let patches: UnsafeMutablePointer<Float>
  /// The windows of the stem, kept for the gradient of its kernel.
  let stemPatches: UnsafeMutablePointer<Float>
  let stem: Normalization
  let stages: [Stage]
  let head: Normalization

  // Scratch memory for one tile.
  let branch: UnsafeMutablePointer<Float>
  let hidden: UnsafeMutablePointer<Float>
  let padded: UnsafeMutablePointer<Float>

  private let buffers: [FloatBuffer]

  init(configuration: NetworkConfiguration, capacity: ImageExtent, purpose: PassPurpose) {
    self.configuration = configuration
    self.capacity = capacity
    self.purpose = purpose
    let extents = capacity.stages(of: configuration)
    let isKept = purpose > .inference
    let keepsAll = purpose == .parameterGradient
    var buffers: [FloatBuffer] = []
    func reserve(_ count: Int) -> UnsafeMutablePointer<Float> {
      let buffer = FloatBuffer(count: count)
      buffers.append(buffer)
      return buffer.pointer
    }
    func largest(_ size: (ImageExtent) -> Int) -> Int { extents.map(size).max() ?? 0 }
    func tile(_ extent: ImageExtent) -> ImageExtent { extent.with(count: extent.tileImages) }

    let state = reserve(largest { $0.elements })
    (gradient, nextGradient) =
      isKept ? (reserve(largest { $0.elements }), reserve(largest { $0.elements })) : (state, state)
    let patchElements = zip(extents, extents.dropFirst()).map { $1.rows * 4 * $0.channels }
    let stemPatchElements = extents[0].rows * 16 * capacity.channels
    patches = reserve(max(stemPatchElements, patchElements.max() ?? 0))
    stemPatches = keepsAll ? reserve(stemPatchElements) : patches
    let rowScales = reserve(largest { $0.rows })
    branch = reserve(largest { tile($0).elements })
    let hidden = reserve(largest { 4 * tile($0).elements })
    let padded = reserve(largest { $0.tileImages * $0.paddedImageElements })
    let standardized = reserve(largest { tile($0).elements })
    func values(_ isKept: Bool, _ count: Int, else scratch: UnsafeMutablePointer<Float>) -> Values {
      Values(pointer: isKept ? reserve(count) : scratch, isKept: isKept)
    }
    /// Reserves the memory of a normalisation, which works in place if nothing is kept.
    func normalization(_ extent: ImageExtent) -> Normalization {
      Normalization(
        standardized: values(isKept, extent.elements, else: state).pointer,
        scales: values(isKept, extent.rows, else: rowScales).pointer)
    }
    func block(_ extent: ImageExtent) -> Block {
      Block(
        padded: values(keepsAll, extent.count * extent.paddedImageElements, else: padded),
        standardized: values(isKept, extent.elements, else: standardized),
        scales: values(isKept, extent.rows, else: rowScales),
        hidden: values(keepsAll, 4 * extent.elements, else: hidden),
        derivative: values(isKept, 4 * extent.elements, else: hidden))
    }
    stem = normalization(extents[0])
    stages = extents.enumerated().map { index, extent in
      Stage(
        downsampling: index == 0 ? nil : normalization(extents[index - 1]),
        blocks: (0..<configuration.depths[index]).map { _ in block(extent) })
    }
    head = Normalization(
      standardized: reserve(capacity.count * extents[extents.count - 1].channels),
      scales: reserve(capacity.count))
    self.extents = extents
    self.state = state
    self.hidden = hidden
    self.padded = padded
    self.buffers = buffers
  }

  func fits(
    _ input: ImageExtent, configuration: NetworkConfiguration, purpose: PassPurpose
  ) -> Bool {
    self.purpose == purpose && capacity.count >= input.count
      && capacity == input.with(count: capacity.count) && self.configuration == configuration
  }

  func swapGradients() { swap(&gradient, &nextGradient) }
}

extension ImageExtent {
  /// Elements of one image including the border for the depthwise convolution.
  var paddedImageElements: Int { (height + 6) * (width + 6) * channels }

  /// The extents after the stem and after each downsampling.
  func stages(of configuration: NetworkConfiguration) -> [ImageExtent] {
    var stages = [divided(by: 4, channels: configuration.dims[0])]
    for width in configuration.dims.dropFirst() {
      stages.append(stages[stages.count - 1].divided(by: 2, channels: width))
    }
    return stages
  }

  /// Number of images that pass through a block at a time. The output of a layer is then still in
  /// the cache when the next layer reads it.
  var tileImages: Int {
    min(count, max(1, Self.tileElements / (4 * pixels * channels)))
  }

  /// Values of the widest activations of a tile: 1 MiB.
  private static let tileElements = 1 << 18
}
