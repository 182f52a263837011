import Glibc

/// The parameters that the participants of a federation share during one stage.
///
/// The coordinator and `sfmedir-learn model train --clients` both use this type, so they compute
/// the same models.
public struct CommonModel: Sendable, Equatable {
  /// The parameters with which the next round starts: [P].
  public var parameters: [Float]
  /// The momentum of the mean updates: [P].
  public var velocity: [Float]
  /// The moving average of the parameters: [P]. It is the result of the stage.
  public var average: [Float]
  /// Number of updates that were applied in this stage.
  public var rounds = 0

  /// Starts a stage. A later stage starts with the ``average`` of the stage before it.
  public init(parameters: [Float]) {
    self.parameters = parameters
    velocity = [Float](repeating: 0, count: parameters.count)
    average = parameters
  }

  /// Applies the mean update of a round, with Nesterov momentum (Hsu et al., 2019, FedAvgM).
  ///
  /// A mean of n updates moves the model only as far as one participant does with an nth of the
  /// pictures. Momentum restores the distance. It uses only the mean, so it suits a secure sum.
  /// - Parameters:
  ///   - mean: [P].
  ///   - steps: the sum of the participants' steps. The average then decays as fast as in a
  ///     training on pooled pictures.
  ///   - momentum: the final momentum, 0 to below 1. With 0 this is FedAvg.
  ///   - averageDecay: decay of ``average`` for each step. With 0 it equals ``parameters``.
  public mutating func apply(mean: [Float], steps: Int, momentum: Double, averageDecay: Double) {
    precondition(mean.count == parameters.count, "\(mean.count) of \(parameters.count) values")
    // The first updates of a stage are large and complete. Momentum would repeat them and undo
    // the stage before, so it starts at 0.
    let momentum = Float(min(momentum, Double(rounds) / Double(rounds + 4)))
    for at in parameters.indices {
      velocity[at] = momentum * velocity[at] + mean[at]
      parameters[at] += mean[at] + momentum * velocity[at]
    }
    rounds += 1
    guard averageDecay > 0 else {
      average = parameters
      return
    }
    // A larger share in the first rounds, or the average would consist mostly of the initial
    // parameters.
    let share = Float(max(1 - pow(averageDecay, Double(steps)), 1 / Double(rounds + 1)))
    for at in parameters.indices { average[at] += share * (parameters[at] - average[at]) }
  }
}
