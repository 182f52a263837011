import CIntegerLayers
import CKernels
import DeepHash

extension [Float] {
  /// An array whose values `fill` must all write.
  init(count: Int, fill: (UnsafeMutablePointer<Float>) -> Void) {
    self.init(unsafeUninitializedCapacity: count) { values, written in
      if let start = values.baseAddress { fill(start) }
      written = count
    }
  }
}

/// A matrix, arranged for products with rows of tokens.
struct Panels: @unchecked Sendable {
  private let storage: FloatBuffer
  private let (inputs, outputs): (Int, Int)

  /// Arranges a matrix in panels.
  ///
  /// - Parameter matrix: the values as [outputs][inputs], or if transposed as [inputs][outputs].
  init(_ matrix: [Float], inputs: Int, isTransposed: Bool = false) {
    self.inputs = inputs
    outputs = matrix.count / inputs
    storage = FloatBuffer(count: sfmedir_panel_floats(inputs, outputs))
    (isTransposed ? sfmedir_make_panels_of_rows : sfmedir_make_panels_of_columns)(
      matrix, storage.pointer, inputs, outputs)
  }

  func product(_ rows: [Float]) -> [Float] {
    [Float](count: rows.count / inputs * outputs) {
      sfmedir_panel_product(rows, storage.pointer, $0, rows.count / inputs, inputs, outputs, 0)
    }
  }

  func addProduct(_ rows: [Float], to sums: inout [Float]) {
    sfmedir_panel_product(rows, storage.pointer, &sums, rows.count / inputs, inputs, outputs, 1)
  }
}

/// A matrix, rounded to bytes and arranged for products with rows of tokens.
struct BytePanels: @unchecked Sendable {
  private let storage: FloatBuffer
  private let (inputs, outputs): (Int, Int)

  /// Rounds a matrix [outputs][inputs]. Returns nil if this processor has no product for its size.
  init?(_ matrix: [Float], inputs: Int) {
    guard sfmedir_has_byte_product(inputs, matrix.count / inputs) else { return nil }
    self.inputs = inputs
    outputs = matrix.count / inputs
    storage = FloatBuffer(count: sfmedir_byte_panel_floats(inputs, outputs))
    sfmedir_make_byte_panels(matrix, storage.pointer, inputs, outputs)
  }

  func product(_ rows: [Float], bias: [Float], into out: UnsafeMutablePointer<Float>, adds: Bool) {
    let count = rows.count / inputs
    let scratch = FloatBuffer(count: sfmedir_byte_scratch_floats(count, inputs))
    withExtendedLifetime(scratch) {
      sfmedir_byte_product(
        rows, storage.pointer, bias, out, scratch.pointer, count, inputs, outputs, adds,
        sfmedir_best_units())
    }
  }
}

/// What a network is prepared for.
enum Preparation {
  case integers, floats
  /// Floats, and the way back.
  case gradient
}

struct Linear: Sendable {
  private enum Weight {
    case floats(Panels)
    case bytes(BytePanels)
  }

  private let weight: Weight
  private let inputs: Int
  let bias: [Float]
  /// The matrix that maps gradients of the outputs to those of the inputs, if gradients are wanted.
  let transposed: Panels?

  /// Creates a linear layer.
  ///
  /// - Parameters:
  ///   - weight: the matrix as [outputs][inputs].
  ///   - scales: a factor for each output, which is folded into weight and bias.
  init(weight: [Float], bias: [Float], scales: [Float]? = nil, for preparation: Preparation) {
    inputs = weight.count / bias.count
    var weight = weight
    for (output, scale) in (scales ?? []).enumerated() {
      for at in output * inputs..<(output + 1) * inputs { weight[at] *= scale }
    }
    if preparation == .integers, let bytes = BytePanels(weight, inputs: inputs) {
      self.weight = .bytes(bytes)
    } else {
      self.weight = .floats(Panels(weight, inputs: inputs))
    }
    self.bias = scales.map { zip(bias, $0).map(*) } ?? bias
    transposed =
      preparation == .gradient ? Panels(weight, inputs: bias.count, isTransposed: true) : nil
  }

  func callAsFunction(_ rows: [Float]) -> [Float] {
    let count = rows.count / inputs
    switch weight {
    case .bytes(let panels):
      return [Float](count: count * bias.count) {
        panels.product(rows, bias: bias, into: $0, adds: false)
      }
    case .floats(let panels):
      var outputs = panels.product(rows)
      sfmedir_add_row(bias, 1, &outputs, count, bias.count)
      return outputs
    }
  }

  func add(_ rows: [Float], to sums: inout [Float]) {
    switch weight {
    case .bytes(let panels): panels.product(rows, bias: bias, into: &sums, adds: true)
    case .floats(let panels):
      sfmedir_add_row(bias, 1, &sums, sums.count / bias.count, bias.count)
      panels.addProduct(rows, to: &sums)
    }
  }
}

struct LayerNorm: Sendable {
  /// What the gradient needs.
  struct Standardized {
    let values: [Float]
    let scales: [Float]
  }

  let weight: [Float]
  let bias: [Float]
  let epsilon: Float

  func callAsFunction(_ rows: [Float]) -> (outputs: [Float], Standardized) {
    let count = rows.count / weight.count
    var scales = [Float](repeating: 0, count: count)
    let values = [Float](count: rows.count) {
      sfmedir_standardize_rows(rows, epsilon, $0, &scales, count, weight.count)
    }
    let outputs = [Float](count: rows.count) {
      sfmedir_scale_and_shift_rows(values, weight, bias, $0, count, weight.count)
    }
    return (outputs, Standardized(values: values, scales: scales))
  }
}

struct TransformerBlock: Sendable {
  let (firstNorm, secondNorm): (LayerNorm, LayerNorm)
  /// Queries, keys and values in one product.
  let qkv: Linear
  let mix: Linear
  let (expand, contract): (Linear, Linear)

  init(_ model: EncoderModel, layer: Int, for preparation: Preparation) {
    let prefix = "encoder.layer.\(layer)."
    func linear(_ names: String..., scale: Int? = nil) -> Linear {
      let isScaled = model.configuration.hasLayerScale
      return Linear(
        weight: names.reduce(into: []) { $0 += model["\(prefix)\($1).weight"] },
        bias: names.flatMap { model["\(prefix)\($0).bias"] },
        scales: isScaled ? scale.map { model["\(prefix)layer_scale\($0).lambda1"] } : nil,
        for: preparation)
    }
    firstNorm = model.norm(prefix + "norm1")
    secondNorm = model.norm(prefix + "norm2")
    qkv = linear(
      "attention.attention.query", "attention.attention.key", "attention.attention.value")
    mix = linear("attention.output.dense", scale: 1)
    expand = linear("mlp.fc1")
    contract = linear("mlp.fc2", scale: 2)
  }
}

extension EncoderModel {
  func norm(_ name: String) -> LayerNorm {
    LayerNorm(
      weight: self[name + ".weight"], bias: self[name + ".bias"],
      epsilon: Float(configuration.epsilon))
  }
}
