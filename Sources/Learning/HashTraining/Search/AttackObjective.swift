import Glibc
import ImageEncoder
import Imaging
import Similarity
import TrainingSteps

/// The gradients, with respect to a query's pixels, that bring pictures of other classes nearer and
/// push those of its own class away. Only one thread may use a value.
struct AttackObjective {
  /// A stored picture of another patient.
  private struct Target {
    let appearance: [Float]
    let content: [Float]
    let embedding: [Float]
    let isRight: Bool
  }

  private var targets: [Target] = []
  private let network: TrainableNetwork
  private let (toCanvas, toEncoder): (Fitting, Fitting)
  /// The share of each channel in the grey picture.
  private let lumas: [Float]

  /// The number of targets of the query's own class, and again of other classes.
  private static let targetCount = 300
  /// The sharpness of the soft minimum over the logarithms of the distances.
  private static let sharpness: Float = 6
  private static let side = Thumbnail.canvasSide

  init(
    _ database: SearchDatabase, _ number: Int, _ file: ModelFile, size: (width: Int, height: Int),
    channels: Int
  ) throws {
    let own = database.rows[number]
    let query = database.stored[number].query.descriptor
    let others = database.rows.indices.filter { database.rows[$0].patient != own.patient }
      .map { (at: $0, distance: query.distance(to: database.stored[$0].query.descriptor)) }.sorted {
        $0.distance < $1.distance
      }
    for isRight in [true, false] {
      for (at, _) in others.filter({ (database.rows[$0.at].label == own.label) == isRight }).prefix(
        Self.targetCount)
      {
        let values = database.stored[at].query.descriptor.values.map(Float.init)
        targets.append(
          Target(
            appearance: Array(values[..<Descriptor.appearanceBytes]),
            content: Array(values[Descriptor.appearanceBytes...]),
            embedding: database.stored[at].embedding?.unit ?? [], isRight: isRight))
      }
    }
    network = try TrainableNetwork(
      configuration: file.configuration, parameters: file.parameters, height: file.side,
      width: file.side, lanes: 1)
    toCanvas = Fitting(size, into: Self.side)
    toEncoder = Fitting(size, into: EncoderInput.standard.side)
    lumas = channels == 1 ? [1] : [0.299, 0.587, 0.114]
  }

  /// The derivative of the objective with respect to the logarithm of each target's distance.
  private func slopes(_ distances: [Float]) -> [Float] {
    let least = distances.min() ?? 1
    let weights = distances.map { pow(least / $0, Self.sharpness) }
    let sums = [false, true].map { side in
      zip(targets, weights).reduce(1e-30) { $0 + ($1.0.isRight == side ? $1.1 : 0) }
    }
    return zip(targets, weights).map { $0.isRight ? $1 / sums[1] : -$1 / sums[0] }
  }

  /// Returns the gradient through the descriptors, and the slope of each target. `contentWeight`
  /// multiplies the part that passes through the hash network.
  func descriptorGradient(at pixels: [Float], contentWeight: Float) -> (
    gradient: [Float], slopes: [Float]
  ) {
    let count = pixels.count / lumas.count
    let canvas = toCanvas.apply(
      (0..<count).map { at in lumas.indices.reduce(0) { $0 + lumas[$1] * pixels[$1 * count + at] } }
    )
    let map = ThumbnailMap.format
    let thumbnail = Thumbnail.values(of: canvas)
    let appearance = map.projected(thumbnail).map { $0 / map.step }
    var byAppearance = appearance.map { _ in Float(0) }
    var targetSlopes: [Float] = []
    let input = Thumbnail.reduced(canvas, to: network.height).map { Float($0) }
    var byInput = input
    network.imageGradient(lane: network.lanes[0], images: input, count: 1, into: &byInput) {
      outputs in
      let bits = network.configuration.bits
      let content = (0..<Descriptor.contentBytes).map { $0 < bits ? 48 * tanh(outputs[$0]) : 0 }
      let parts = targets.map { (a: appearance.minus($0.appearance), b: content.minus($0.content)) }
      let squares = parts.map { (a: pow($0.a.length, 2) + 1, b: pow($0.b.length, 2)) }
      // A smooth form of a + min(b, 2a), which has a gradient for the content everywhere.
      let distances = squares.map { $0.a + 2 * $0.a * $0.b / (2 * $0.a + $0.b) }
      targetSlopes = slopes(distances)
      var byContent = content.map { _ in Float(0) }
      for (at, (a, b)) in squares.enumerated() {
        let factor = targetSlopes[at] / distances[at]
        let share = b / (2 * a + b)
        byAppearance.add(parts[at].a, times: factor * (1 + 2 * share * share))
        byContent.add(parts[at].b, times: factor * (1 - share) * (1 - share))
      }
      // A flatter tanh, because the real one has no slope where the network is sure.
      for bit in 0..<bits {
        outputs[bit] =
          bit < content.count
          ? contentWeight * 48 * byContent[bit] * (1 - pow(tanh(0.3 * outputs[bit]), 2)) : 0
      }
    }
    let means = Thumbnail.reduced(canvas, to: Thumbnail.side).map { Float($0) }
    let centre = means.reduce(0, +) / Float(means.count)
    var byMeans = Matrix.products(map.matrix, byAppearance, inner: map.dimensions).map {
      $0 / map.step
    }
    .throughNormalizing(means.map { $0 - centre })
    let shift = byMeans.reduce(0, +) / Float(byMeans.count)
    byMeans = byMeans.map { $0 - shift }
    let byGrey = toCanvas.transposed(zip(Self.spread(byMeans), Self.spread(byInput)).map(+))
    return (lumas.flatMap { luma in byGrey.map { luma * $0 } }, targetSlopes)
  }

  /// Returns the gradient through the encoder. It uses the `slopes` of the descriptors, because the
  /// search's guard against manipulation accepts wrong results best if they are near by descriptors
  /// too.
  func encoderGradient(
    at pixels: [Float], _ slopes: [Float], head: HeadWeights?, _ transformer: TransformerGradient
  ) -> [Float] {
    let count = pixels.count / lumas.count
    let planes = lumas.indices.map { toEncoder.apply(Array(pixels[$0 * count..<($0 + 1) * count])) }
    let byInput = transformer.gradient(at: (0..<3).flatMap { planes[$0 % planes.count] }) {
      tokens, sizes in
      let width = sizes.width
      let patches = sizes.tokenCount - 1
      guard let encoded = EncodedPicture(tokens: tokens, sizes) else {
        return tokens.map { _ in 0 }
      }
      let folded = encoded.vector.folded(to: Embedding.count)
      let unit = folded.normalized
      var byUnit = unit.map { _ in Float(0) }
      for (target, slope) in zip(targets, slopes)
      where abs(slope) > 1e-4 && !target.embedding.isEmpty {
        var difference = unit.minus(target.embedding)
        let outputs = head?.outputs(difference) ?? []
        let distance = pow(difference.length, 2) + pow(outputs.length, 2) + 1e-3
        for (label, output) in outputs.enumerated() {
          difference.add(
            Array(head?.values[label * unit.count..<(label + 1) * unit.count] ?? []), times: output)
        }
        byUnit.add(difference, times: slope / distance)
      }
      let byVector = byUnit.throughNormalizing(folded).unfolded(to: 2 * width)
      let byMean = Array(byVector[width...]).throughNormalizing(encoded.mean).map {
        $0 / Float(patches)
      }
      return Array(byVector[..<width]).throughNormalizing(Array(tokens[..<width]))
        + repeatElement(byMean, count: patches).joined()
    }
    let size = byInput.count / 3
    let channels = (0..<3).map { toEncoder.transposed(Array(byInput[$0 * size..<($0 + 1) * size])) }
    return lumas.count == 3
      ? Array(channels.joined()) : (0..<count).map { at in channels.reduce(0) { $0 + $1[at] } }
  }

  /// The transpose of the reduction of a canvas to the means of its blocks.
  private static func spread(_ gradient: [Float]) -> [Float] {
    let small = Int(Double(gradient.count).squareRoot())
    let block = side / small
    return (0..<side * side).map {
      gradient[$0 / side / block * small + $0 % side / block] / Float(block * block)
    }
  }
}

/// ``FittedPicture`` as a linear map.
private struct Fitting {
  private let size: (width: Int, height: Int)
  private let side: Int
  /// The resampling matrices, with the shapes [side][width] and [side][height].
  private let (across, down): ([Float], [Float])

  init(_ size: (width: Int, height: Int), into side: Int) {
    let fitted = Resampler.fittedSize(width: size.width, height: size.height, into: side)
    self.size = size
    self.side = side
    across = Resampler.matrix(from: size.width, to: fitted.width, centredIn: side)
    down = Resampler.matrix(from: size.height, to: fitted.height, centredIn: side)
  }

  func apply(_ picture: [Float]) -> [Float] {
    Matrix.products(down, Matrix.products(across, picture, inner: size.width), inner: size.height)
  }

  func transposed(_ gradient: [Float]) -> [Float] {
    func turned(_ matrix: [Float]) -> [Float] {
      let columns = matrix.count / side
      return matrix.indices.map { matrix[$0 % side * columns + $0 / side] }
    }
    return Matrix.products(
      turned(down), Matrix.products(turned(across), gradient, inner: side), inner: side)
  }
}

extension [Float] {
  fileprivate func minus(_ other: [Float]) -> [Float] { zip(self, other).map(-) }

  fileprivate mutating func add(_ other: [Float], times factor: Float) {
    for (at, value) in other.enumerated() { self[at] += factor * value }
  }

  /// Takes a gradient with respect to v / |v| to one with respect to v.
  fileprivate func throughNormalizing(_ vector: [Float]) -> [Float] {
    let unit = vector.normalized
    let length = vector.length + 1e-9
    let along = zip(self, unit).reduce(0) { $0 + $1.0 * $1.1 }
    return zip(self, unit).map { ($0 - along * $1) / length }
  }
}
