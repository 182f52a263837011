import CKernels
import COpenBLAS

/// 48 bytes in place of each embedding of a segment: its first 47 principal components, and the
/// length of the rest (docs/design/site.md#the-index).
struct EmbeddingSketches: Sendable {
  /// A query in the coordinates of these sketches.
  struct Probe {
    fileprivate var weights: [Int16] = []
    fileprivate var scale: Float = 0
    fileprivate var offset: Float = 0
  }

  /// The principal axes as [47][768], and the reciprocal length of each row.
  private var basis: [Int8] = []
  private var scales: [Float] = []
  /// The middle and the step of each of the 48 coordinates. A coordinate is its middle plus its
  /// byte times its step.
  private var middles: [Float] = []
  private var steps: [Float] = []
  /// The sketches, in the layout [block][pair][picture][2].
  private var values: [Int8] = []
  /// The squared distance from the middle, or infinity without an embedding. Empty if no picture
  /// has one.
  private var squares: [Float] = []

  private static let size = 48
  private static let block = SFMEDIR_DESCRIPTOR_BLOCK
  private static let iterations = 2
  /// The assumed cosine between the rests of two near embeddings.
  private static let restCosine: Float = 0.5

  init(_ embeddings: [Embedding?]) {
    let present = embeddings.compactMap { $0 }
    if present.isEmpty { return }
    for axis in Self.principalAxes(of: present) {
      let largest = axis.reduce(1e-20) { max($0, abs($1)) }
      let row = axis.map { Int8((127 * $0 / largest).rounded()) }
      basis += row
      scales.append(Embedding(values: row)?.scale ?? 0)
    }
    let all = present.map(coordinates)
    for at in 0..<Self.size {
      let least = all.reduce(Float.infinity) { min($0, $1[at]) }
      let most = all.reduce(-Float.infinity) { max($0, $1[at]) }
      middles.append((least + most) / 2)
      steps.append(max(most - least, 1e-3) / 254)
    }
    squares = Array(repeating: .infinity, count: PictureSegment.capacity)
    values = Array(repeating: 0, count: PictureSegment.capacity * Self.size)
    for (slot, own) in zip(embeddings.indices.filter { embeddings[$0] != nil }, all) {
      let first = slot / Self.block * Self.block * Self.size + slot % Self.block * 2
      var square: Float = 0
      for at in 0..<Self.size {
        let value = ((own[at] - middles[at]) / steps[at]).rounded()
        values[first + at / 2 * 2 * Self.block + at % 2] = Int8(value)
        square += value * value * steps[at] * steps[at]
      }
      squares[slot] = square
    }
  }

  /// Finds the axes by subspace iteration (Halko et al., 2011) without centring. Axes beyond the
  /// rank are zeros.
  private static func principalAxes(of embeddings: [Embedding]) -> [[Float]] {
    let width = Embedding.count
    let count = size - 1
    let rows = Embedding.units(of: embeddings)
    var axes = orthonormal((0..<count).map { embeddings[$0 * embeddings.count / count].unit })
    for _ in 0..<iterations {
      var next = Array(axes.joined())
      let products = Matrix.products(next, rows, inner: width)
      let inner = blasint(embeddings.count)
      cblas_sgemm(
        CblasRowMajor, CblasNoTrans, CblasNoTrans, blasint(count), blasint(width), inner, 1,
        products, inner, rows,
        blasint(width), 0, &next, blasint(width))
      axes = orthonormal((0..<count).map { Array(next[$0 * width..<($0 + 1) * width]) })
    }
    return axes
  }

  /// Gram-Schmidt, twice for each vector.
  private static func orthonormal(_ vectors: [[Float]]) -> [[Float]] {
    let width = blasint(Embedding.count)
    return vectors.reduce(into: []) { done, vector in
      var rest = vector.normalized
      for other in done + done {
        let share = cblas_sdot(width, other, 1, rest, 1)
        cblas_saxpy(width, -share, other, 1, &rest, 1)
      }
      done.append(rest.length > 1e-7 ? rest.normalized : rest.map { _ in 0 })
    }
  }

  private func coordinates(of embedding: Embedding) -> [Float] {
    var products = [Int32](repeating: 0, count: scales.count)
    sfmedir_embedding_products(basis, scales.count, embedding.values, &products)
    let own = zip(products, scales).map { Float($0) * $1 * embedding.scale }
    return own + [max(0, own.reduce(1) { $0 - $1 * $1 }).squareRoot()]
  }

  func probe(for query: Embedding) -> Probe {
    if squares.isEmpty { return Probe() }
    var own = coordinates(of: query)
    let rest = own[Self.size - 1]
    own[Self.size - 1] *= Self.restCosine
    let shifted = zip(own, middles).map(-)
    let weights = zip(shifted, steps).map(*)
    let unit = weights.reduce(1e-20) { max($0, abs($1)) } / 32_000
    return Probe(
      weights: weights.map { Int16($0 / unit) }, scale: -2 * unit,
      offset: shifted.reduce((1 - Self.restCosine * Self.restCosine) * rest * rest) { $0 + $1 * $1 }
    )
  }

  /// Writes an estimate of e for each picture of the blocks, or infinity.
  func distances(
    to probe: Probe, in blocks: Range<Int>, into distances: UnsafeMutablePointer<Float>
  ) {
    if squares.isEmpty {
      return distances.update(repeating: .infinity, count: blocks.count * Self.block)
    }
    let first = blocks.lowerBound * Self.block
    values.withUnsafeBufferPointer { values in
      squares.withUnsafeBufferPointer {
        sfmedir_sketch_distances(
          values.baseAddress! + first * Self.size, blocks.count, Self.size / 2,
          $0.baseAddress! + first,
          probe.weights, probe.scale, probe.offset, distances)
      }
    }
  }

  func write(to columns: inout Columns) {
    for column in [basis, values] { columns.write(column) }
    for column in [scales, middles, steps, squares] { columns.write(column) }
  }

  init(from columns: inout Columns) throws {
    basis = try columns.read()
    values = try columns.read()
    scales = try columns.read()
    middles = try columns.read()
    steps = try columns.read()
    squares = try columns.read()
  }
}
