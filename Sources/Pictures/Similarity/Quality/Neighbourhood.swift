/// The nearest cases of other patients, for each of many cases.
package struct Neighbourhood: Sendable {
  package struct Neighbour: Sendable {
    package let index: Int
    /// The squared distance of the two embeddings, from 0 to 4.
    package let distance: Float
  }

  /// The neighbours of each case, the nearest first.
  package private(set) var neighbours: [[Neighbour]] = []

  package static let count = 10
  /// The most cases among which neighbours are sought, so that the time grows only linearly.
  private static let maximumCandidates = 10_000
  private static let casesAtOnce = 256

  /// - Parameters:
  ///   - patients: a number for the patient of each embedding.
  ///   - isCancelled: whether to stop. The remaining cases then have no neighbours.
  package init(_ embeddings: [Embedding], patients: [UInt64], isCancelled: () -> Bool = { false }) {
    let width = min(embeddings.count, Self.maximumCandidates)
    let candidates = (0..<width).map { $0 * embeddings.count / width }
    let all = Embedding.units(of: candidates.map { embeddings[$0] })
    for first in stride(from: 0, to: embeddings.count, by: Self.casesAtOnce) {
      let block = Array(embeddings[first...].prefix(Self.casesAtOnce))
      guard !isCancelled() else {
        neighbours += block.map { _ in [] }
        continue
      }
      let cosines = Matrix.products(Embedding.units(of: block), all, inner: Embedding.count)
      cosines.withUnsafeBufferPointer { cosines in
        for row in block.indices {
          var nearest: [Neighbour] = []
          var limit = Float.infinity
          for column in 0..<width {
            let distance = max(0, 2 - 2 * cosines[row * width + column])
            guard distance < limit, patients[candidates[column]] != patients[first + row] else {
              continue
            }
            if nearest.count == Self.count { nearest.removeLast() }
            nearest.insert(
              Neighbour(index: candidates[column], distance: distance),
              at: nearest.firstIndex { $0.distance > distance } ?? nearest.count)
            if nearest.count == Self.count { limit = nearest[Self.count - 1].distance }
          }
          neighbours.append(nearest)
        }
      }
    }
  }

  /// For each case, how many times farther its neighbours are than those of its neighbours. It is
  /// near 1 in a group of any density, and 1 for a case with too few neighbours.
  package var isolation: [Double] {
    let means = neighbours.map { own in
      own.reduce(0) { $0 + Double($1.distance) } / Double(max(1, own.count))
    }
    // The neighbours of many equal pictures are at no distance.
    let least = max(1e-4, (means.sorted().dropFirst(means.count / 2).first ?? 0) / 2)
    return zip(neighbours, means).map { own, mean in
      guard own.count == Self.count else { return 1 }
      return mean / max(least, own.map { means[$0.index] }.sorted()[Self.count / 2])
    }
  }
}

extension Embedding {
  /// Creates the mean direction of several embeddings. Returns nil if there is none.
  package init?(meanOf embeddings: [Embedding]) {
    var sum = [Float](repeating: 0, count: Self.count)
    for embedding in embeddings {
      for (at, value) in embedding.values.enumerated() { sum[at] += Float(value) * embedding.scale }
    }
    let largest = sum.reduce(1e-20) { max($0, abs($1)) }
    self.init(values: sum.map { Int8((127 * $0 / largest).rounded()) })
  }
}
