import COpenBLAS
import DeepHash
import FoundationEssentials

/// A kind of picture in the training data of a model, such as "chest X-ray".
public struct KnownKind: Sendable, Equatable, Codable {
  public var name: String
  /// Whether similar pictures of this kind do not predict the diagnosis.
  public var isDiagnosisByChance: Bool

  public init(name: String, isDiagnosisByChance: Bool) {
    (self.name, self.isDiagnosisByChance) = (name, isDiagnosisByChance)
  }

  enum CodingKeys: String, CodingKey {
    case name
    case isDiagnosisByChance = "diagnosis_by_chance"
  }
}

/// Detects pictures that differ from the training data of a model. It models the ``Texture`` of
/// each class as a normal distribution; all classes have the same covariance.
public struct KnownPictures: Sendable, Codable {
  /// The kind of each class.
  private var kinds: [KnownKind]
  /// The number of each class's codeword in the code space.
  public private(set) var codewords: [Int]
  /// [class][24], whitened.
  private var means: [[Float]]
  /// [24][24]. Whitened statistics have the identity as covariance within a class.
  private var whitening: [[Float]]
  /// Largest squared distance from the nearest class for a known picture. 95 % of known pictures
  /// are below it.
  private var limit: Float

  private static let ridge = 1e-3
  private static let nearerShare = 0.95

  /// The statistics in a model file are invalid.
  public struct Malformed: Error, Sendable {}

  /// - Parameters:
  ///   - statistics: statistics of the training pictures; see ``Texture``.
  ///   - labels: the classes of these pictures.
  ///   - heldOut: statistics of other pictures of the same classes. They determine the limit.
  public init(
    statistics: [[Float]], labels: [Int], heldOut: [[Float]], kinds: [KnownKind],
    codewords: [Int]
  ) throws {
    precondition(statistics.count == labels.count && kinds.count == codewords.count)
    let count = Texture.count
    var sums = [[Double]](repeating: [Double](repeating: 0, count: count), count: kinds.count)
    var counts = [Double](repeating: 0, count: kinds.count)
    for (values, label) in zip(statistics, labels) {
      counts[label] += 1
      for at in 0..<count { sums[label][at] += Double(values[at]) }
    }
    guard counts.allSatisfy({ $0 > 0 }), !heldOut.isEmpty else { throw Malformed() }
    let centers = zip(sums, counts).map { sum, count in sum.map { $0 / count } }
    var covariance = [Double](repeating: 0, count: count * count)
    for (values, label) in zip(statistics, labels) {
      let difference = (0..<count).map { Double(values[$0]) - centers[label][$0] }
      for row in 0..<count {
        for column in 0..<count {
          covariance[row * count + column] +=
            difference[row] * difference[column] / Double(statistics.count)
        }
      }
    }
    let trace = (0..<count).reduce(0) { $0 + covariance[$1 * count + $1] }
    var unit = [Double](repeating: 0, count: count * count)
    for at in 0..<count {
      covariance[at * count + at] += Self.ridge * trace / Double(count)
      unit[at * count + at] = 1
    }
    var variances = [Double](repeating: 0, count: count)
    guard sfmedir_symmetric_eigenvectors(Int32(count), &covariance, &unit, &variances) == 0,
      variances.allSatisfy({ $0 > 0 })
    else { throw Malformed() }
    // Each row is an eigenvector divided by its standard deviation.
    whitening = (0..<count).map { row in
      (0..<count).map { Float(covariance[row * count + $0] / variances[row].squareRoot()) }
    }
    (self.kinds, self.codewords, means, limit) = (kinds, codewords, [], 0)
    means = centers.map { whitened($0.map { Float($0) }) }
    let distances = heldOut.map { distance(of: $0) }.sorted()
    limit = distances[min(Int(Self.nearerShare * Double(distances.count)), distances.count - 1)]
  }

  /// Reads the metadata of a model file. Nil if it has no statistics.
  init?(metadata: [String: String]) throws(Malformed) {
    guard let text = metadata[ModelField.knownPictures] else { return nil }
    guard let known = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)),
      known.isWellFormed
    else { throw Malformed() }
    self = known
  }

  private var isWellFormed: Bool {
    let numbers = Array((means + whitening).joined()) + [limit]
    return !kinds.isEmpty && kinds.count == codewords.count && kinds.count == means.count
      && whitening.count == Texture.count
      && codewords.allSatisfy((0..<ClassCodes.codewordCount(bits: 16)).contains)
      && (means + whitening).allSatisfy { $0.count == Texture.count }
      && numbers.allSatisfy(\.isFinite)
  }

  /// JSON for the metadata of a model file.
  public var encoded: String {
    get throws {
      let encoder = JSONEncoder()
      encoder.outputFormatting = [.sortedKeys]
      return String(decoding: try encoder.encode(self), as: UTF8.self)
    }
  }

  private func whitened(_ statistics: [Float]) -> [Float] {
    whitening.map { row in zip(row, statistics).reduce(0) { $0 + $1.0 * $1.1 } }
  }

  /// The squared Mahalanobis distance between a picture's statistics and the nearest class.
  public func distance(of statistics: [Float]) -> Float {
    let values = whitened(statistics)
    return means.reduce(.infinity) { least, mean in
      min(least, zip(values, mean).reduce(0) { $0 + ($1.0 - $1.1) * ($1.0 - $1.1) })
    }
  }

  /// The kind of a picture: that of the class whose codeword is nearest to the code. Nil if the
  /// picture differs from the training data.
  func kind(of statistics: [Float], code: HashCode) -> KnownKind? {
    guard distance(of: statistics) <= limit else { return nil }
    var nearest: (distance: Int, kind: KnownKind)?
    // A code space can have more classes than there are short codewords.
    for (kind, number) in zip(kinds, codewords)
    where number < ClassCodes.codewordCount(bits: code.length) {
      let word = HashCode(outputs: ClassCodes.codeword(number, bits: code.length))
      let distance = code.hammingDistance(to: word)
      if distance < nearest?.distance ?? .max { nearest = (distance, kind) }
    }
    return nearest?.kind
  }
}
