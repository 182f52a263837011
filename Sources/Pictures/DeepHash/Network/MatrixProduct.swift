internal import CKernels
internal import COpenBLAS

/// Matrix products through OpenBLAS. They are for matrices that are not known in advance; a
/// network's fixed weights are instead rearranged once for the faster routines of `CKernels`. All
/// matrices are row-major and must not overlap.
package enum MatrixProduct {
  /// Applies a linear layer to each row of `input`: output[r][o] = sum over i of input[r][i] *
  /// weight[o][i], for r below `rows`, i below `inputs` and o below `outputs`. If `adds` is true,
  /// the result is added to `output` and does not replace it.
  package static func apply(
    _ weight: UnsafePointer<Float>, to input: UnsafePointer<Float>,
    output: UnsafeMutablePointer<Float>, rows: Int, inputs: Int, outputs: Int, adds: Bool = false
  ) {
    cblas_sgemm(
      CblasRowMajor, CblasNoTrans, CblasTrans, blasint(rows), blasint(outputs), blasint(inputs), 1,
      input, blasint(inputs), weight, blasint(inputs), adds ? 1 : 0, output, blasint(outputs))
  }

  /// Adds the gradient with respect to the weight: weight[o][i] += sum over r of out[r][o] *
  /// in[r][i].
  static func addWeightGradient(
    _ gradient: UnsafePointer<Float>, input: UnsafePointer<Float>,
    to weight: UnsafeMutablePointer<Float>, rows: Int, inputs: Int, outputs: Int
  ) {
    cblas_sgemm(
      CblasRowMajor, CblasTrans, CblasNoTrans, blasint(outputs), blasint(inputs), blasint(rows), 1,
      gradient, blasint(outputs), input, blasint(inputs), 1, weight, blasint(inputs))
  }
}
