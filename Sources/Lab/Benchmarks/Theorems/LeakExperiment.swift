import Base
import DeepHash
import Glibc
import HashTraining
import Terminal
import TrainingSteps

/// Lets clients train on secret pictures, attacks their updates and scores the results.
struct LeakExperiment: Sendable {
  /// The least number of attacked pictures (victims) in a scenario. The attack is repeated until it
  /// has that many.
  var minimumVictims = 6
  var steps = 120
  private let model: ModelFile
  private let set: TrainingSet
  /// The clients' pictures in random order. The first ones are the victims.
  private let secret: [Int]
  /// The edges of all secret pictures, as a matrix with one row for each picture.
  private let gallery: [Float]
  /// The attacker's first guess for each class.
  private let classMeans: [[Float]]
  private let seed: UInt64

  /// Prepares attacks on the pictures `secret` of a set.
  ///
  /// - Parameter known: the numbers of the pictures that the attacker has.
  init(model: ModelFile, set: TrainingSet, secret: [Int], known: [Int], seed: UInt64) {
    self.model = model
    self.set = set
    self.seed = seed
    var random = SplitMix64(seed: seed)
    self.secret = secret.shuffled(using: &random)
    gallery = self.secret.flatMap { Self.edges(set.pixels($0), side: set.side) }
    classMeans = set.classes.indices.map { label in
      let participants = known.filter { set.labels[$0] == label }
      return participants.reduce([Float](zeros: set.imageElements)) {
        $0.adding(set.pixels($1), times: 1 / Float(participants.count))
      }
    }
  }

  func run(_ scenarios: [LeakScenario], progress: @Sendable (String) -> Void) throws -> Leaks {
    let results = Locked([Int: Result<Leaks.Row, any Error>]())
    Lanes.inParallel(scenarios.count) { index in
      progress("inverting: " + scenarios[index].cells.joined(separator: ", "))
      let result = Result { try measure(scenarios[index]) }
      results.withLock { $0[index] = result }
    }
    return Leaks(
      rows: try results.withLock { $0 }.sorted { $0.key < $1.key }.map { try $0.value.get() },
      originals: secret.prefix(minimumVictims).map(set.pixels), side: set.side,
      gallerySize: secret.count, steps: steps)
  }

  private func measure(_ scenario: LeakScenario) throws -> Leaks.Row {
    let configuration = model.configuration
    let parameters =
      scenario.isTrained
      ? model.parameters : HashNetwork.initialParameters(configuration, layerScale: 0.5, seed: seed)
    let codes = ClassCodes.equidistant(classes: set.classes.count, bits: configuration.bits)
    var row = Leaks.Row(scenario: scenario)
    for first in stride(from: 0, to: minimumVictims, by: scenario.victimCount) {
      let size = scenario.picturesPerClient
      guard first + size * scenario.clientCount <= secret.count else {
        throw CommandFailure(.badInput, "\(secret.count) training pictures are too few")
      }
      let updates = try (0..<scenario.clientCount).map {
        try update(from: parameters, Array(secret[(first + $0 * size)...].prefix(size)), scenario)
      }
      let seen =
        switch scenario.view {
        case .client: updates[0]
        case .sum: try ObservedSum(of: updates).mean
        case .masked: try ObservedSum(of: updates).masked
        }
      let victims = first..<first + scenario.victimCount
      let labels = secret[victims].map { set.labels[$0] }
      let guesses = labels.map { classMeans[$0] }
      let found = try GradientInversion(
        configuration, parameters: parameters, side: set.side, update: seen,
        isFromAdam: scenario.adamSteps != nil
      ).run(from: guesses, codes: labels.map { codes[$0] }, steps: steps, seed: seed)
      row.attack += score(found, victims: victims)
      row.baseline += score(guesses, victims: victims)
      row.norms += updates.map { Double($0.norm) }
    }
    return row
  }

  private func update(
    from parameters: [Float], _ images: [Int], _ scenario: LeakScenario
  ) throws -> [Float] {
    let network = try TrainableNetwork(
      configuration: model.configuration, parameters: parameters, height: set.side, width: set.side,
      lanes: 1)
    let trainer = try HashTrainer(
      network: network, set: set, images: images,
      recipe: scenario.recipe(bits: model.configuration.bits))
    _ = try trainer.run(epoch: 0, of: 1) { _, _ in true }
    // After one step, the momentum of SGD is the clipped gradient.
    return scenario.adamSteps == nil
      ? trainer.state.vectors["first", default: []] : parameters.subtracting(network.parameters)
  }

  /// Scores the guesses against each victim. An update does not reveal the order of its pictures,
  /// so each victim gets the guess that correlates best with it.
  private func score(_ guesses: [[Float]], victims: Range<Int>) -> [Leaks.Score] {
    func best(_ values: [Float]) -> Int { values.indices.max { values[$0] < values[$1] } ?? 0 }
    let similarities = guesses.flatMap { Self.edges($0, side: set.side) }
      .products(with: gallery, columns: set.imageElements).rows(of: secret.count)
    // A blank guess ties with all pictures and must not identify the first.
    let identified = similarities.filter { $0.norm > 0 }.map(best)
    return victims.map { victim in
      let original = set.pixels(secret[victim])
      let guess = guesses[best(guesses.map(original.correlation))]
      let error = Double(guess.subtracting(original).norm) / Double(set.side)
      return Leaks.Score(
        picture: guess, psnr: -20 * log10(max(error, 1e-6)),
        correlation: Double(guess.correlation(with: original)),
        isIdentified: identified.contains(victim))
    }
  }

  /// Returns the differences of neighbouring pixels, scaled to length 1. All scans of heads have a
  /// similar outline, but different edges.
  private static func edges(_ pixels: [Float], side: Int) -> [Float] {
    pixels.indices.map { index -> Float in
      guard index >= side, index % side > 0 else { return 0 }
      return 2 * pixels[index] - pixels[index - 1] - pixels[index - side]
    }.normalized
  }
}
