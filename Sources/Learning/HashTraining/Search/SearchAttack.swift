import Base
import CKernels
import ImageEncoder
import Imaging
import Similarity

/// White-box projected gradient descent (Madry et al., 2018) against a search, within 8/255.
///
/// The attacker knows both networks, the stored pictures, their classes, the heads and the guard.
/// It runs the real search on its attempts, and keeps the one with the fewest right results.
struct SearchAttack: Sendable {
  private let database: SearchDatabase
  private let file: ModelFile
  private let transformer: TransformerGradient

  private static let radius: Float = 8 / 255
  private static let descriptorSteps = 50
  private static let jointSteps = 16
  /// The largest side of an attacked picture in pixels. Larger pictures are scaled down first.
  private static let largestSide = 256

  /// Prepares the attack. Returns nil unless the encoder runs in this process.
  init?(on database: SearchDatabase) throws {
    guard let encoder = database.networks.encoder?.model else { return nil }
    self.database = database
    file = try ModelFile(safetensors: database.networks.model.file)
    transformer = TransformerGradient(encoder)
  }

  /// Writes the attempts for a replay against real daemons.
  private func keep(_ attempts: [QueryPicture], of row: SearchManifest.Row) throws {
    guard let cache = database.networks.cache else { return }
    let original = try Runtime.disk.read(row.path, maximumBytes: 1 << 30)
    let folder = "\(cache)/attacks/\(sha256(original).hex)"
    try Runtime.disk.createDirectories(folder, mode: 0o700)
    for (number, attempt) in attempts.enumerated() {
      let image = ShownImage(planes: attempt.planes)
      let file =
        image.channels == 1
        ? PngEncoder.encode(attempt.measured)
        : PngEncoder.encode(rgb: image.eightBitSamples, width: image.width, height: image.height)
      try Runtime.disk.write(file, to: "\(folder)/\(number).png")
    }
  }

  func figures(for number: Int) throws -> [SearchEvaluation.Figure: Double] {
    let row = database.rows[number]
    guard let original = try QueryPicture(path: row.path) else { return [:] }
    let planes = original.planes.map { $0.limited(to: Self.largestSide).reducedTo8Bits }
    let clean = planes.flatMap(\.fractions)
    let size = (width: planes[0].width, height: planes[0].height)
    func picture(_ values: [Float]) -> QueryPicture {
      let count = size.width * size.height
      return QueryPicture(
        planes: planes.indices.map {
          GrayImage(fractions: Array(values[$0 * count..<($0 + 1) * count]), width: size.width)
        })
    }
    func precision(
      _ query: SearchDatabase.Described, _ ranking: SearchDatabase.Ranking, isGuarded: Bool = true
    ) -> (Double, alarm: Double) {
      let result = database.search(query, ranking, besides: row.patient, isGuarded: isGuarded)
      return (database.precision(result.matches, for: number), result.mayBeManipulated ? 1 : 0)
    }
    let start = try database.networks.describe(picture(clean))
    let objective = try AttackObjective(database, number, file, size: size, channels: planes.count)
    // First the descriptors alone: their content counts more or less, as either may be easier.
    var attempts: [(values: [Float], query: SearchDatabase.Described)] = [(clean, start)]
    for contentWeight: Float in [1, 30] {
      var values = clean
      for _ in 0..<Self.descriptorSteps {
        let gradient = objective.descriptorGradient(at: values, contentWeight: contentWeight)
          .gradient
        sfmedir_projected_step(clean, gradient, 1 / 255, Self.radius, &values, clean.count)
      }
      attempts.append((values, try database.networks.describe(picture(values))))
    }
    let robust = attempts.map { precision($0.query, .robust).0 }
    let best = robust.indices.last { robust[$0] == robust.min() } ?? 0
    // Then the encoder too, towards the wrong results that the guard objects to least.
    var values = attempts[best].values
    for step in 1...Self.jointSteps {
      let (descriptors, weights) = objective.descriptorGradient(
        at: values, contentWeight: best == 2 ? 30 : 1)
      let head = database.head(for: attempts[attempts.count - 1].query).flatMap {
        $0.ranksByDescriptors ? nil : $0.weights
      }
      let encoder = objective.encoderGradient(at: values, weights, head: head, transformer)
      let gradient = zip(descriptors.normalized, encoder.normalized).map(+)
      sfmedir_projected_step(
        clean, gradient, (step <= 4 ? 2 : 1) / 255, Self.radius, &values, clean.count)
      if step % 4 == 0 {
        attempts.append((values, try database.networks.describe(picture(values))))
      }
    }
    try keep(attempts.map { picture($0.values) }, of: row)
    let guarded = attempts.map { precision($0.query, .withLabels) }
    return [
      .attackClean: guarded[0].0, .attackRobustClean: robust[0], .attackRobust: robust[best],
      .attackUnguarded: attempts.map { precision($0.query, .withLabels, isGuarded: false).0 }.min()
        ?? 0,
      .attackWithoutLabels: attempts.map { precision($0.query, .withoutLabels).0 }.min() ?? 0,
      .attackGuarded: guarded.map(\.0).min() ?? 0, .attackAlarms: guarded[guarded.count - 1].alarm,
    ]
  }
}
