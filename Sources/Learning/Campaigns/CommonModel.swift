import Glibc

/// The network that the sites of a federated training share, during one stage of that training: its
/// parameters, their momentum and their moving average.
///
/// The coordinator and `sfmedir-learn model train --clients` both use this type, so they compute
/// the same models.
public struct CommonModel: Sendable, Equatable {
  /// The parameters of the shared network, as one flat vector. The next round of federated training
  /// starts with them.
  public var parameters: [Float]
  /// The momentum vector of federated training: a decaying sum of the earlier rounds' mean
  /// parameter changes, with one value for each parameter.
  public var velocity: [Float]
  /// The moving average of the parameters over the rounds. It is the result of the training stage.
  public var average: [Float]
  /// The number of rounds of federated training whose result has been applied to the model in this
  /// stage.
  public var rounds = 0

  /// Creates the common model at the start of a training stage. A later stage starts with the
  /// ``average`` of the stage before it.
  public init(parameters: [Float]) {
    self.parameters = parameters
    velocity = [Float](repeating: 0, count: parameters.count)
    average = parameters
  }

  /// Changes the shared parameters by the mean of the participants' parameter changes (updates) in
  /// one round of federated training, with Nesterov momentum (Hsu et al., 2019, FedAvgM).
  ///
  /// A mean of n updates moves the model only as far as one participant does with an nth of the
  /// pictures. Momentum restores the distance. It uses only the mean, so it suits a secure sum.
  /// - Parameters:
  ///   - mean: the mean update, with one value for each parameter.
  ///   - steps: the sum of the participants' training steps in this round. ``average`` then decays
  ///     as fast as in a training on pooled pictures.
  ///   - momentum: the upper limit of the momentum factor, 0 to below 1. Up to this limit, the
  ///     factor is `rounds / (rounds + 4)`. With 0, the mean is simply added (FedAvg).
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
