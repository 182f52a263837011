import Base
import CKernels
import DeepHash
import Glibc

/// An adversarial attack that changes a picture's pixels slightly in order to change its hash code,
/// by projected gradient descent (Madry et al., 2018). The defaults are those with which the
/// published method SAAT is evaluated: 100 steps of 1/255, which change no pixel by more than
/// 8/255.
public struct HashAttack: Sendable, Equatable {
  /// The largest total change that the attack may make to a pixel. Pixels range from 0 to 1.
  public var radius: Float = 8 / 255
  /// The change of a pixel in each step of the attack. Pixels range from 0 to 1.
  public var stepSize: Float = 1 / 255
  public var steps = 100

  public init() {}

  /// Whether an adversarial attack moves a picture's hash code away from a given code (untargeted)
  /// or towards it (targeted).
  public enum Direction: Sendable {
    /// An untargeted attack, which moves a picture's hash code away from a given code.
    case away
    /// A targeted attack, which moves a picture's hash code towards a given code.
    case towards
  }

  /// Returns the factor alpha for one step of an attack. The attack replaces the sign of each
  /// network output by tanh(alpha * output), which has a gradient. Alpha is 0.1 for the first half
  /// of the steps, then 0.2, 0.3, 0.5, 0.7 and 1 for a tenth of the steps each.
  package static func alpha(step: Int, of steps: Int) -> Float {
    let half = steps / 2
    guard step >= half else { return 0.1 }
    return [0.2, 0.3, 0.5, 0.7, 1][min(4, (step - half) * 10 / max(steps, 1))]
  }

  /// Changes pictures slightly so that their hash codes move towards or away from given codes, and
  /// returns the changed pictures: [picture][channels][height][width].
  ///
  /// `images` are indices of pictures in the set, and `codes` has the code to approach or to leave
  /// for each, as +1 and -1: [picture][bit]. `seed` sets the random change with which the attack
  /// starts. `isCancelled` is called before each step; if it returns true, the result is
  /// incomplete.
  ///
  /// The objective is that of the published method SAAT. For each bit, let
  /// s = tanh(alpha * output) * code, multiplied by -1 for ``Direction/away``. The factor alpha
  /// grows from 0.1 to 1 over the steps. The attack maximises the sum of (2 - s) s over all bits
  /// with s < 0.5. Other bits have reached their goal.
  public func run(
    against network: TrainableNetwork, on set: TrainingSet, images: [Int], codes: [[Float]],
    direction: Direction, seed: UInt64, isCancelled: @escaping @Sendable () -> Bool = { false }
  ) -> [Float] {
    network.checkFits(set)
    precondition(images.count == codes.count, "\(images.count) images, \(codes.count) codes")
    let elements = network.imageElements
    let bits = network.configuration.bits
    let sign: Float = direction == .towards ? 1 : -1
    return [Float](unsafeUninitializedCapacity: images.count * elements) { out, written in
      written = images.count * elements
      guard let base = out.baseAddress else { return }
      let adversarial = SharedMemory(base)
      network.inPasses(images.count) { lane, range in
        let clean = lane.scratch(TrainableNetwork.Scratch.images, count: range.count * elements)
        let moved = adversarial.pointer + range.lowerBound * elements
        for (at, image) in range.enumerated() {
          (clean + at * elements).update(from: set.image(images[image]), count: elements)
          var random = TrainingRandom.numbers(seed, .attack, [images[image]])
          Self.start(
            clean + at * elements, moved + at * elements, count: elements, radius: radius,
            random: &random)
        }
        let gradient = lane.scratch(
          TrainableNetwork.Scratch.imageGradient, count: range.count * elements)
        for step in 0..<steps where !isCancelled() {
          let alpha = Self.alpha(step: step, of: steps)
          network.imageGradient(lane: lane, images: moved, count: range.count, into: gradient) {
            outputs in
            for (at, image) in range.enumerated() {
              for bit in 0..<bits {
                outputs[at * bits + bit] = Self.slope(
                  outputs[at * bits + bit], code: sign * codes[image][bit], alpha: alpha)
              }
            }
          }
          sfmedir_projected_step(clean, gradient, stepSize, radius, moved, range.count * elements)
        }
      }
    }
  }

  /// Returns the derivative of the function that an adversarial attack maximises, with respect to
  /// one output of the hash network. `code` is the sign that the attack wants for that output, +1
  /// or -1. The attack approximates the sign by tanh(`alpha` * `output`).
  package static func slope(_ output: Float, code: Float, alpha: Float) -> Float {
    let value = tanh(alpha * output)
    let s = value * code
    return s < 0.5 ? (2 - 2 * s) * code * alpha * (1 - value * value) : 0
  }

  /// Returns the number of batches into which an attack on `lanes` threads divides this many
  /// images. ``run(against:on:images:codes:direction:seed:isCancelled:)`` runs all its steps once
  /// for each batch, so a caller can compute its progress.
  public func passes(of images: Int, lanes: Int) -> Int {
    (0..<lanes).reduce(0) { sum, lane in
      let share = Lanes.share(of: images, lane: lane, lanes: lanes).count
      return sum + (share + TrainableNetwork.passImages - 1) / TrainableNetwork.passImages
    }
  }

  /// Writes a random start within the radius.
  static func start(
    _ clean: UnsafePointer<Float>, _ out: UnsafeMutablePointer<Float>, count: Int, radius: Float,
    random: inout SplitMix64
  ) {
    for at in 0..<count {
      let unit = Float(random.next() >> 40) / Float(1 << 24)
      out[at] = min(max(clean[at] + (2 * unit - 1) * radius, 0), 1)
    }
  }
}
