import CKernels
import COpenBLAS

/// Computes gradients of a ``VisionTransformer`` with respect to its input pixels. Adversarial
/// attacks, which test the robustness of the search, need them.
package struct TransformerGradient: Sendable {
  private let network: VisionTransformer

  package init(_ model: EncoderModel, side: Int? = nil) {
    network = VisionTransformer(model, side: side ?? model.configuration.input.side, for: .gradient)
  }

  /// Returns the gradient of a function of the transformer's output with respect to the input
  /// pixels. The result has the shape of `pixels`.
  ///
  /// - Parameters:
  ///   - pixels: values from 0 to 1, in the shape [3][side][side].
  ///   - objective: a closure that receives the transformer's output tokens, in the shape [1 +
  ///     patches][width], and returns the gradient of the function with respect to them.
  package func gradient(
    at pixels: [Float], of objective: ([Float], EncoderConfiguration) -> [Float]
  ) -> [Float] {
    var activations: [VisionTransformer.Activations] = []
    let (tokens, last) = network.norm(network.forward(pixels) { activations.append($0) })
    var gradient = network.norm.backward(objective(tokens, network.configuration), last)
    for (block, saved) in zip(network.blocks, activations).reversed() {
      let expanded = zip(block.contract.backward(gradient), saved.slopes).map(*)
      let second = block.secondNorm.backward(block.expand.backward(expanded), saved.second)
      gradient = zip(gradient, second).map(+)
      let qkv = attentionBackward(block.mix.backward(gradient), saved.qkv)
      let first = block.firstNorm.backward(block.qkv.backward(qkv), saved.first)
      gradient = zip(gradient, first).map(+)
    }
    let patches = network.stem.backward(Array(gradient[network.configuration.width...]))
    var result = pixels
    network.forEachPixel { channel, inPicture, inPatches in
      result[inPicture] = patches[inPatches] / Float(network.configuration.deviations[channel])
    }
    return result
  }

  private func attentionBackward(_ gradient: [Float], _ qkv: [Float]) -> [Float] {
    let width = network.configuration.width
    let heads = network.configuration.heads
    let count = gradient.count / width
    let headWidth = width / heads
    let n = blasint(count)
    let d = blasint(headWidth)
    let stride = blasint(3 * width)
    let scale = 1 / Float(headWidth).squareRoot()
    var weights = [Float](repeating: 0, count: count * count)
    var scores = weights
    func compute(
      _ qkv: UnsafePointer<Float>, _ given: UnsafePointer<Float>, _ out: UnsafeMutablePointer<Float>
    ) {
      let order = CblasRowMajor
      let plain = CblasNoTrans
      let turned = CblasTrans
      let q = qkv
      let k = qkv + width
      let v = qkv + 2 * width
      cblas_sgemm(order, plain, turned, n, n, d, scale, q, stride, k, stride, 0, &weights, n)
      sfmedir_softmax_rows(&weights, count, count)
      cblas_sgemm(order, plain, turned, n, n, d, 1, given, blasint(width), v, stride, 0, &scores, n)
      for row in (0..<count).map({ $0 * count..<($0 + 1) * count }) {
        let mean = row.reduce(0) { $0 + weights[$1] * scores[$1] }
        for at in row { scores[at] = weights[at] * (scores[at] - mean) }
      }
      cblas_sgemm(order, plain, plain, n, d, n, scale, scores, n, k, stride, 0, out, stride)
      cblas_sgemm(
        order, turned, plain, n, d, n, scale, scores, n, q, stride, 0, out + width, stride)
      cblas_sgemm(
        order, turned, plain, n, d, n, 1, weights, n, given, blasint(width), 0, out + 2 * width,
        stride)
    }
    func eachHead(
      _ qkv: UnsafePointer<Float>, _ given: UnsafePointer<Float>, _ out: UnsafeMutablePointer<Float>
    ) {
      for first in (0..<heads).map({ $0 * headWidth }) {
        compute(qkv + first, given + first, out + first)
      }
    }
    var result = [Float](repeating: 0, count: qkv.count)
    eachHead(qkv, gradient, &result)
    return result
  }
}

extension Linear {
  fileprivate func backward(_ gradient: [Float]) -> [Float] {
    guard let transposed else { preconditionFailure("the layer was made without gradient") }
    return transposed.product(gradient)
  }
}

extension LayerNorm {
  fileprivate func backward(_ gradient: [Float], _ saved: Standardized) -> [Float] {
    let rows = saved.scales.count
    let width = weight.count
    return [Float](count: gradient.count) {
      sfmedir_scale_rows(gradient, weight, $0, rows, width)
      sfmedir_standardize_rows_backward($0, saved.values, saved.scales, $0, rows, width)
    }
  }
}
