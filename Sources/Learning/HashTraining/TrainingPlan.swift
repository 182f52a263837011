import Base
import DeepHash
import Glibc
import TrainingSteps

/// The plan of a training on one machine: the network, the stages, and how the pictures are divided
/// among clients, which simulate the sites of a federated training. It is Algorithm 1 of the paper
/// with all clients in one process.
public struct TrainingPlan: Sendable {
  /// A part of a training: a number of epochs that use the same hyperparameters.
  public struct Stage: Sendable {
    public var name: String
    /// The number of epochs of this stage of training: the passes over the pictures of each
    /// simulated site.
    public var epochs: Int
    public var recipe: TrainingRecipe

    public init(name: String, epochs: Int, recipe: TrainingRecipe) {
      self.name = name
      self.epochs = epochs
      self.recipe = recipe
    }
  }

  public var configuration: NetworkConfiguration
  /// The width and height of the network's input in pixels.
  public var side: Int
  public var stages: [Stage]
  /// The number of sites that a training on one machine simulates, to imitate a federated training.
  /// With 1, the network is trained on all pictures together.
  public var clients = 1
  /// The fraction of the simulated sites that train in each round of a federated training. At least
  /// one site trains.
  public var fraction = 1.0
  /// The number of epochs that each simulated site (client) trains in a round, before the sites'
  /// results are averaged.
  public var localEpochs = 1
  /// Whether the mean of the simulated sites' training results weights each site by its number of
  /// pictures (FedAvg, McMahan et al., 2017). If false, all sites count equally (line 27 of the
  /// paper's algorithm).
  public var weighted = true
  /// How unevenly each class's pictures are divided among the simulated sites of a federated
  /// training, as the concentration of a Dirichlet distribution. Smaller values are more uneven.
  /// Nil divides the pictures evenly.
  public var labelSkew: Double?
  /// The momentum with which the mean of the simulated sites' parameter changes is applied to the
  /// shared network after each round of training; see ``Campaigns/CommonModel``.
  public var serverMomentum = 0.0
  public var layerScale: Float = 0.5
  public var seed: UInt64 = 1
  /// The number of threads that share each batch.
  public var lanes = 2

  public init(configuration: NetworkConfiguration, side: Int, stages: [Stage]) {
    self.configuration = configuration
    self.side = side
    self.stages = stages
  }

  func rounds(_ stage: Stage) -> Int { (stage.epochs + localEpochs - 1) / localEpochs }

  /// Number of epochs of a client in a round. The last round of a stage may have fewer.
  func localEpochs(_ stage: Stage, round: Int) -> Int {
    min(localEpochs, stage.epochs - round * localEpochs)
  }

  /// Duration of an epoch, relative to one on clean pictures. A step of an attack is a forward and
  /// a backward pass without gradients of parameters.
  func cost(_ stage: Stage) -> Double {
    stage.recipe.attack.map { 2 + Double($0.steps) * 2 / 3 } ?? 1
  }

  /// Returns the random seed of a simulated site (client) in a stage of training. Each site needs
  /// its own random changes of pictures and its own starting points of attacks, because averaging
  /// does not cancel noise that all sites share.
  package func seed(ofClient client: Int, _ stage: Stage) -> UInt64 {
    if clients == 1 { return stage.recipe.seed }
    var random = SplitMix64(seed: stage.recipe.seed ^ UInt64(client + 1) << 32)
    return random.next()
  }

  /// Divides pictures among the simulated sites (clients) of a federated training, and returns the
  /// indices of each site's pictures. Each list is sorted, like a real participant's pictures.
  ///
  /// `images` are indices in a `TrainingSet`, and `labels` has the labels of all pictures of the
  /// set.
  package func parts(of images: [Int], labels: [Int]) -> [[Int]] {
    if clients == 1 { return [images] }
    var random = SplitMix64(seed: seed ^ 0x636C_6965_6E74_7300)
    guard let labelSkew else {
      let order = images.shuffled(using: &random)
      return (0..<clients).map { client in
        order[order.count * client / clients..<order.count * (client + 1) / clients].sorted()
      }
    }
    var parts = [[Int]](repeating: [], count: clients)
    for label in Set(images.map { labels[$0] }).sorted() {
      let ofClass = images.filter { labels[$0] == label }.shuffled(using: &random)
      // In logarithms, because all shares underflow if the concentration is small.
      let logarithms = (0..<clients).map { _ in random.logGamma(shape: labelSkew) }
      let largest = logarithms.max() ?? 0
      let shares = logarithms.map { exp($0 - largest) }
      let whole = shares.reduce(0, +)
      var end = 0
      var sum = 0.0
      for client in 0..<clients {
        sum += shares[client]
        let next =
          client == clients - 1
          ? ofClass.count : Int((sum / whole * Double(ofClass.count)).rounded())
        parts[client] += ofClass[end..<max(end, next)]
        end = max(end, next)
      }
    }
    return parts.map { $0.sorted() }
  }

  /// Returns the numbers of the simulated sites (clients) that train in this round, in ascending
  /// order. They are a random ``fraction`` of all sites, and the same for the same seed.
  package func selection(stage: Int, round: Int) -> [Int] {
    let count = min(clients, max(1, Int((fraction * Double(clients)).rounded(.up))))
    if count == clients { return Array(0..<clients) }
    var random = SplitMix64(
      seed: seed ^ 0x726F_756E_6400_0000 ^ UInt64(stage) << 20 ^ UInt64(round))
    return Array((0..<clients).shuffled(using: &random)[..<count]).sorted()
  }
}

extension SplitMix64 {
  /// The logarithm of a random number from the gamma distribution with scale 1 (Marsaglia and
  /// Tsang, 2000).
  mutating func logGamma(shape: Double) -> Double {
    if shape < 1 {
      let unit = Double.random(in: Double.leastNonzeroMagnitude..<1, using: &self)
      return logGamma(shape: shape + 1) + log(unit) / shape
    }
    let d = shape - 1.0 / 3
    let c = 1 / (9 * d).squareRoot()
    while true {
      let x = normal()
      let v = (1 + c * x) * (1 + c * x) * (1 + c * x)
      guard v > 0 else { continue }
      let unit = Double.random(in: Double.leastNonzeroMagnitude..<1, using: &self)
      if log(unit) < 0.5 * x * x + d - d * v + d * log(v) { return log(d * v) }
    }
  }
}
