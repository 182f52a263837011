/// A few thousand embedded pictures that are compared with one another, to calibrate the guard and
/// to validate heads.
struct PictureSample {
  /// The distances from one picture to all pictures.
  struct Distances {
    let descriptors: [Float]
    let embeddings: [Float]
    let fused: [Float]
  }

  private let patients: [UInt64]
  private let descriptors: [Descriptor]
  /// The embeddings with the length 1, in the shape [picture][768].
  private let rows: [Float]

  init(_ pictures: [(embedding: Embedding, descriptor: Descriptor, patient: UInt64)]) {
    patients = pictures.map(\.patient)
    descriptors = pictures.map(\.descriptor)
    rows = Embedding.units(of: pictures.map(\.embedding))
  }

  func compare(_ queries: [Int], _ visit: (_ query: Int, Distances) -> Void) {
    let size = Embedding.count
    let count = patients.count
    let cosines = Matrix.products(
      queries.flatMap { rows[$0 * size..<($0 + 1) * size] }, rows, inner: size)
    for (number, query) in queries.enumerated() {
      let p = descriptors.map { Float(descriptors[query].distance(to: $0)) }
      let e = cosines[number * count..<(number + 1) * count].map { max(0, 2 - 2 * $0) }
      visit(
        query,
        Distances(
          descriptors: p, embeddings: e, fused: zip(e, p).map(Match.fused)))
    }
  }

  /// The best picture of each of the nearest patients, the nearest first.
  func nearest(_ count: Int, by distances: [Float], besides patient: UInt64? = nil) -> [Int] {
    var best: [Int] = []
    var worst = Float.infinity
    for (at, distance) in distances.enumerated() where distance < worst && patients[at] != patient {
      if let known = best.firstIndex(where: { patients[$0] == patients[at] }) {
        if distances[best[known]] <= distance { continue }
        best.remove(at: known)
      }
      best.insert(at, at: best.firstIndex { distances[$0] > distance } ?? best.count)
      if best.count > count { best.removeLast() }
      if best.count == count { worst = distances[best[count - 1]] }
    }
    return best
  }
}
