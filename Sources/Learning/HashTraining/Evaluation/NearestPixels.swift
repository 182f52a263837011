import CKernels
import DeepHash
import TrainingSteps

/// Retrieval by pixels alone, without learning: the baseline for every result of a network.
///
/// If neighbouring slices of one person are on both sides of a split, this baseline is almost
/// perfect.
public struct NearestPixels: Sendable {
  /// The share of the queries whose nearest picture, by the distance of the pixels, has the query's
  /// class.
  public private(set) var accuracy = 0.0
  /// The retrieval scores when pictures are ranked by the distance of their pixels, for each length
  /// k of the result list. Only identical pictures have equal distances, so the score that allows
  /// for ties (`tieAware`) is a copy of the ordinary one (`retrieval`).
  public private(set) var cuts: [RetrievalScores.Cut]

  public func cut(_ k: Int) -> RetrievalScores.Cut? { cuts.first { $0.k == k } }

  /// The side in pixels to which pictures are reduced, if it divides their side.
  private static let side = 32

  /// Measures retrieval when pictures are ranked by the Euclidean distance of their pixels.
  /// Pictures whose side is a multiple of 32 are first reduced to 32 x 32 pixels.
  ///
  /// `queries` and `database` are indices of pictures in the set, and `ks` the lengths of the
  /// result list. `isCancelled` is called between blocks of queries; if it returns true, the result
  /// is incomplete.
  public init(
    set: TrainingSet, queries: [Int], database: [Int], ks: [Int],
    isCancelled: () -> Bool = { false }
  ) {
    cuts = ks.map { RetrievalScores.Cut(k: $0) }
    guard !queries.isEmpty, !database.isEmpty else { return }
    let stored = Self.features(set, database)
    let asked = Self.features(set, queries)
    let length = asked.count / queries.count
    let norms = (0..<database.count).map {
      Float(sfmedir_sum_of_squares(stored.pointer + $0 * length, length))
    }
    var relevant = [Int](repeating: 0, count: set.classes.count)
    for picture in database { relevant[set.labels[picture]] += 1 }
    let products = FloatBuffer(count: Self.block * database.count)
    let longest = max(ks.max() ?? 1, 1)
    var hits = 0
    for first in stride(from: 0, to: queries.count, by: Self.block) where !isCancelled() {
      let count = min(Self.block, queries.count - first)
      MatrixProduct.apply(
        stored.pointer, to: asked.pointer + first * length, output: products.pointer, rows: count,
        inputs: length, outputs: database.count)
      for row in 0..<count {
        let label = set.labels[queries[first + row]]
        // Without the norm of the query, which is the same for all distances.
        let distances = norms.indices.map {
          norms[$0] - 2 * products.pointer[row * database.count + $0]
        }
        let order = distances.indices.sorted { (distances[$0], $0) < (distances[$1], $1) }
        let relevance = order.prefix(longest).map { set.labels[database[$0]] == label }
        hits += relevance[0] ? 1 : 0
        for index in cuts.indices { cuts[index].add(relevance, relevant: relevant[label]) }
      }
    }
    accuracy = Double(hits) / Double(queries.count)
    for index in cuts.indices {
      cuts[index].tieAware = cuts[index].retrieval
      cuts[index].divide(by: Double(queries.count))
    }
  }

  /// Number of queries in one matrix product.
  private static let block = 64

  /// The means of square blocks: [picture][length].
  private static func features(_ set: TrainingSet, _ pictures: [Int]) -> FloatBuffer {
    let block = set.side % side == 0 ? set.side / side : 1
    let width = set.side / block
    let length = width * width
    let features = FloatBuffer(count: pictures.count * length)
    for (number, picture) in pictures.enumerated() {
      let image = set.image(picture)
      for at in 0..<length {
        let top = at / width * block
        let left = at % width * block
        var sum: Float = 0
        for row in top..<top + block {
          for column in left..<left + block { sum += image[row * set.side + column] }
        }
        features.pointer[number * length + at] = sum / Float(block * block)
      }
    }
    return features
  }
}
