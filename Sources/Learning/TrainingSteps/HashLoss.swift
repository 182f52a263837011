import Glibc

/// The loss function that trains the hash network: the choice of its terms and their weights
/// (`docs/evaluation/training.md`; paper, Eq. 3 to 6, with the corrections in
/// `docs/evaluation/differences.md`).
public struct HashLoss: Sendable {
  /// The choice of the training loss on pictures without an adversarial attack (L_ori in the
  /// paper).
  public enum Original: String, Sendable, CaseIterable {
    /// A loss that makes the hash codes of two pictures agree if they have the same class, and
    /// differ otherwise: the mean of (h_i u_j / l - s_ij)^2. Here h_i is the code of a picture of
    /// the batch, u_j the stored code of a training picture, l the code length, and s_ij is +1 for
    /// the same class and otherwise -1. The published method SAAT uses it.
    case pairwise
    /// The binary cross-entropy between twice the network's output f and the hash code c that it
    /// should learn for the picture's class (Yuan et al., CSQ, 2020): the mean of log(1 + exp(-2 f
    /// c)).
    case central
  }

  /// The choice of the adversarial loss (L_adl in the paper), which keeps the code of an attacked
  /// image close to that of its class.
  public enum Adversarial: String, Sendable, CaseIterable {
    /// A loss that keeps the hash code h(x*) of an adversarially attacked picture close to the code
    /// M of its class: the negative mean of their product over the l bits, -(1/l) M h(x*) in the
    /// paper's Eq. 3.
    case mainstay
    /// The binary cross-entropy between the network's outputs for an adversarially attacked picture
    /// and the hash code of the picture's class. The gradient of this loss does not vanish when an
    /// attack succeeds.
    case central
  }

  public var original = Original.pairwise
  public var adversarial = Adversarial.mainstay
  /// The weight in the total loss of the loss on adversarially attacked pictures (L_adl in the
  /// paper). Likewise, `phi` weights the quantization loss (L_quant), and `chi` the loss that
  /// balances the bits (L_bit).
  public var lambda = 1.0
  public var phi = 1e-4
  public var chi = 0.1

  public init() {}

  /// The parts of a batch's training loss, and their weighted total. The unweighted parts are the
  /// losses on clean and on attacked pictures, for quantization, and for the balance of the bits.
  public struct Terms: Sendable, Equatable, Codable {
    public var original = 0.0
    public var adversarial = 0.0
    public var quantization = 0.0
    public var balance = 0.0
    public var total = 0.0

    public init() {}

    public static func += (left: inout Terms, right: Terms) {
      left.original += right.original
      left.adversarial += right.adversarial
      left.quantization += right.quantization
      left.balance += right.balance
      left.total += right.total
    }

    public func divided(by count: Double) -> Terms {
      var terms = self
      terms.original /= count
      terms.adversarial /= count
      terms.quantization /= count
      terms.balance /= count
      terms.total /= count
      return terms
    }
  }

  /// The outputs of one head for a batch, within rows of all heads' outputs.
  struct Rows {
    let pointer: UnsafeMutablePointer<Float>
    /// Distance between the rows of two images.
    let stride: Int
  }

  /// Scratch memory for `evaluate`.
  /// It grows to the size of the largest batch and is reused.
  final class Memory {
    private var values = UnsafeMutableBufferPointer<Double>.allocate(capacity: 0)

    deinit { values.deallocate() }

    /// Memory for at least `count` values. Its content is undefined.
    func reserve(_ count: Int) -> UnsafeMutablePointer<Double> {
      if values.count < count || values.baseAddress == nil {
        values.deallocate()
        values = .allocate(capacity: max(count, 1))
      }
      return values.baseAddress!
    }
  }

  /// Computes the losses of one head. Writes the gradient of `weight` times the total with respect
  /// to the outputs to `gradient` and `adversarialGradient`.
  ///
  /// Without adversarial images, L_quant uses the clean images and L_adl is 0.
  /// - Parameters:
  ///   - outputs: f(x).
  ///   - adversarialOutputs: f(x*) for the same images, or nil.
  ///   - codes: M, the code of each class: [class][l].
  ///   - buffer: u_j with their labels, for the pairwise L_ori.
  func evaluate(
    outputs: Rows, adversarialOutputs: Rows?, labels: [Int], codes: [[Float]], buffer: CodeBuffer,
    weight: Double = 1, gradient: Rows, adversarialGradient: Rows?, memory: Memory
  ) -> Terms {
    let count = labels.count
    let bits = buffer.bits
    let values = memory.reserve(
      Batch.values(count: count, bits: bits) + Self.pairwiseValues(bits: bits))
    let rest = values + Batch.values(count: count, bits: bits)
    var terms = Terms()
    let batch = Batch(outputs, count: count, bits: bits, values)
    switch original {
    case .pairwise: terms.original = addPairwise(batch, labels, buffer, rest)
    case .central: terms.original = addCentral(batch, labels, codes, factor: 1)
    }
    terms.balance = addBalance(batch)
    if adversarialOutputs == nil { terms.quantization = addQuantization(batch) }
    batch.writeGradient(to: gradient, weight: weight)
    if let adversarialOutputs, let adversarialGradient {
      // Reuses the memory of the clean outputs.
      let attacked = Batch(adversarialOutputs, count: count, bits: bits, values)
      switch adversarial {
      case .mainstay: terms.adversarial = addMainstay(attacked, labels, codes)
      case .central: terms.adversarial = addCentral(attacked, labels, codes, factor: lambda)
      }
      terms.quantization = addQuantization(attacked)
      attacked.writeGradient(to: adversarialGradient, weight: weight)
    }
    terms.total =
      terms.original + lambda * terms.adversarial + phi * terms.quantization + chi * terms.balance
    return terms
  }

  /// The outputs of a head and the sums for its gradient: [image][l].
  private struct Batch {
    let count: Int
    let bits: Int
    let outputs: UnsafeMutablePointer<Double>
    /// tanh of the outputs, and the gradient with respect to it.
    let codes: UnsafeMutablePointer<Double>
    let slopes: UnsafeMutablePointer<Double>
    /// The gradient with respect to the outputs themselves.
    let direct: UnsafeMutablePointer<Double>

    /// Number of scratch values that a batch needs.
    static func values(count: Int, bits: Int) -> Int { 4 * count * bits }

    init(_ rows: Rows, count: Int, bits: Int, _ memory: UnsafeMutablePointer<Double>) {
      self.count = count
      self.bits = bits
      let elements = count * bits
      outputs = memory
      codes = memory + elements
      slopes = memory + 2 * elements
      direct = memory + 3 * elements
      for at in 0..<elements {
        outputs[at] = Double(rows.pointer[at / bits * rows.stride + at % bits])
        codes[at] = tanh(outputs[at])
        slopes[at] = 0
        direct[at] = 0
      }
    }

    var indices: Range<Int> { 0..<count * bits }
    /// Weight of one bit of one image in a mean.
    var share: Double { 1 / Double(count * bits) }

    func writeGradient(to rows: Rows, weight: Double) {
      for at in indices {
        rows.pointer[at / bits * rows.stride + at % bits] = Float(
          weight * (slopes[at] * (1 - codes[at] * codes[at]) + direct[at]))
      }
    }
  }

  /// Adds the gradient of L_bit and returns that loss: (1/l) sum over bits of (mean of h over the
  /// batch)^2.
  private func addBalance(_ batch: Batch) -> Double {
    let count = batch.count
    let bits = batch.bits
    var loss = 0.0
    for bit in 0..<bits {
      let sum = stride(from: bit, to: count * bits, by: bits).reduce(0) { $0 + batch.codes[$1] }
      let mean = sum / Double(count)
      loss += mean * mean / Double(bits)
      for image in 0..<count {
        batch.slopes[image * bits + bit] += chi * 2 * mean * batch.share
      }
    }
    return loss
  }

  /// Adds the gradient of L_quant and returns that loss: the mean of (h - sign h)^2, where the sign
  /// is treated as a constant.
  private func addQuantization(_ batch: Batch) -> Double {
    var loss = 0.0
    for at in batch.indices {
      let code = batch.codes[at]
      let distance = code - (code >= 0 ? 1 : -1)
      loss += distance * distance * batch.share
      batch.slopes[at] += phi * 2 * distance * batch.share
    }
    return loss
  }

  /// Adds the gradient of L_adl and returns that loss: the mean of -(1/l) M h.
  private func addMainstay(_ batch: Batch, _ labels: [Int], _ codes: [[Float]]) -> Double {
    var loss = 0.0
    for at in batch.indices {
      let code = Double(codes[labels[at / batch.bits]][at % batch.bits])
      loss -= code * batch.codes[at] * batch.share
      batch.slopes[at] -= lambda * code * batch.share
    }
    return loss
  }

  private static func pairwiseValues(bits: Int) -> Int { bits * bits + bits }

  /// Adds the gradient of the pairwise loss and returns it: the mean over i and j of (h_i u_j / l -
  /// s_ij)^2. It is computed from the sums in the buffer: h^T (sum u u^T) h / l^2 - 2 h (sum s_ij
  /// u_j) / l + N. Here sum s_ij u_j is twice the sum of the class minus the sum of all.
  private func addPairwise(
    _ batch: Batch, _ labels: [Int], _ buffer: CodeBuffer, _ memory: UnsafeMutablePointer<Double>
  ) -> Double {
    let bits = buffer.bits
    let length = Double(bits)
    let share = 1 / (Double(labels.count) * Double(buffer.labels.count))
    let moments = memory
    let totals = memory + bits * bits
    for bit in 0..<bits {
      totals[bit] = buffer.counts.indices.reduce(0) { $0 + buffer.sum(of: $1, bit) }
      for other in 0..<bits { moments[bit * bits + other] = buffer.moment(bit, other) }
    }
    var loss = 1.0
    for (image, label) in labels.enumerated() {
      let begin = image * bits
      for bit in 0..<bits {
        var product = 0.0
        for other in 0..<bits {
          product += moments[bit * bits + other] * batch.codes[begin + other]
        }
        let signed = 2 * buffer.sum(of: label, bit) - totals[bit]
        let h = batch.codes[begin + bit]
        loss += share * (h * product / (length * length) - 2 * h * signed / length)
        batch.slopes[begin + bit] += share * 2 * (product / (length * length) - signed / length)
      }
    }
    return loss
  }

  /// Adds the gradient of the central loss, multiplied by `factor`, and returns that loss: the mean
  /// over images and bits of log(1 + exp(-2 f c)).
  private func addCentral(
    _ batch: Batch, _ labels: [Int], _ codes: [[Float]], factor: Double
  ) -> Double {
    var loss = 0.0
    for at in batch.indices {
      let code = Double(codes[labels[at / batch.bits]][at % batch.bits])
      let margin = 2 * batch.outputs[at] * code
      // log(1 + exp(-m)) without overflow for either sign.
      loss += batch.share * (max(-margin, 0) + log1p(exp(-abs(margin))))
      batch.direct[at] -= factor * batch.share * 2 * code / (1 + exp(margin))
    }
    return loss
  }

  /// Replaces an image's outputs by the gradient of the attack's objective, which is minimised: the
  /// mean of h M. For the central adversarial loss it is the negative cross-entropy, whose gradient
  /// does not vanish when codes are certain.
  func attackSlope(_ outputs: UnsafeMutablePointer<Float>, code: [Float]) {
    let share = 1 / Float(code.count)
    for (bit, target) in code.enumerated() {
      switch adversarial {
      case .mainstay:
        let h = tanh(outputs[bit])
        outputs[bit] = share * target * (1 - h * h)
      case .central:
        outputs[bit] = share * 2 * target / (1 + exp(2 * outputs[bit] * target))
      }
    }
  }
}
