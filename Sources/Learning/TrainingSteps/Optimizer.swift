import CKernels
import DeepHash
import Glibc

/// The optimizer of training, which updates a network's parameters from their gradient.
public struct Optimizer: Sendable {
  /// The algorithm of an optimizer.
  public enum Kind: String, Sendable, CaseIterable {
    /// Adam with decoupled weight decay (Loshchilov and Hutter, 2019), betas 0.9 and 0.999, epsilon
    /// 1e-8.
    case adamW = "adamw"
    /// Stochastic gradient descent with momentum 0.9.
    case sgd
  }

  public let kind: Kind
  /// The factor of weight decay. It applies only to tensors with two or more dimensions: kernels
  /// and matrices.
  public let weightDecay: Float
  /// The optimizer's momentum (the first moment of the gradient), with one value for each
  /// parameter. AdamW also keeps second moments in `second`; SGD does not.
  public internal(set) var first: [Float]
  public internal(set) var second: [Float]
  public internal(set) var steps = 0

  private static let beta1: Float = 0.9
  private static let beta2: Float = 0.999
  private static let epsilon: Float = 1e-8
  private static let momentum: Float = 0.9
  private let ranges: [(range: Range<Int>, decays: Bool)]

  public init(_ kind: Kind, layout: ParameterLayout, weightDecay: Float) {
    self.kind = kind
    self.weightDecay = weightDecay
    first = [Float](repeating: 0, count: layout.parameterCount)
    second = kind == .adamW ? first : []
    ranges = layout.entries.map { ($0.range, $0.shape.count >= 2) }
  }

  /// Performs one step.
  /// - Parameter gradient: [parameterCount].
  mutating func step(
    _ parameters: UnsafeMutablePointer<Float>, gradient: UnsafePointer<Float>, rate: Float,
    lanes: Int
  ) {
    steps += 1
    let kind = kind
    let decay = weightDecay
    let ranges = ranges
    let stepSize = rate / Float(1 - pow(Double(Self.beta1), Double(steps)))
    let root = Float((1 - pow(Double(Self.beta2), Double(steps))).squareRoot())
    first.withUnsafeMutableBufferPointer { first in
      second.withUnsafeMutableBufferPointer { second in
        guard let first = first.baseAddress else { return }
        let memory = Memory(
          parameters: parameters, gradient: gradient, first: first, second: second.baseAddress)
        Lanes.inParallel(lanes) { lane in
          // Each lane takes a part of each range, because the sizes of the ranges differ too much.
          for (range, decays) in ranges {
            let share = Lanes.share(of: range.count, lane: lane, lanes: lanes)
            let begin = range.lowerBound + share.lowerBound
            let count = share.count
            let decay = decays ? decay : 0
            switch kind {
            case .adamW:
              sfmedir_adamw(
                memory.parameters + begin, memory.gradient + begin, memory.first + begin,
                memory.second! + begin, count, rate * decay, Self.beta1, Self.beta2, stepSize, root,
                Self.epsilon)
            case .sgd:
              sfmedir_momentum(
                memory.parameters + begin, memory.gradient + begin, memory.first + begin, count,
                decay, Self.momentum, rate)
            }
          }
        }
      }
    }
  }

  private struct Memory: @unchecked Sendable {
    let parameters: UnsafeMutablePointer<Float>
    let gradient: UnsafePointer<Float>
    let first: UnsafeMutablePointer<Float>
    let second: UnsafeMutablePointer<Float>?
  }
}

/// The schedule of the learning rate over a stage of training: a warm-up and then a decay.
public struct LearningRateSchedule: Sendable {
  /// How the learning rate decays over a stage.
  public enum Shape: String, Sendable, CaseIterable {
    /// The learning rate decreases from its highest value to zero along half a cosine.
    case cosine
    /// The learning rate drops to a tenth after half of the epochs, and to a hundredth after three
    /// quarters.
    case steps
    case constant
  }

  public var shape = Shape.cosine
  public var rate = 2e-3
  /// The number of epochs at the start in which the learning rate grows linearly from zero.
  public var warmUpEpochs = 1.0

  public init() {}

  /// Returns the learning rate after `position` epochs of a stage that has `epochs` epochs.
  public func rate(at position: Double, of epochs: Double) -> Double {
    let done = min(1, position / max(epochs, 1e-9))
    let warm = warmUpEpochs > 0 ? min(1, position / warmUpEpochs) : 1
    switch shape {
    case .cosine: return rate * warm * 0.5 * (1 + cos(.pi * done))
    case .steps: return rate * warm * (done < 0.5 ? 1 : done < 0.75 ? 0.1 : 0.01)
    case .constant: return rate * warm
    }
  }
}
