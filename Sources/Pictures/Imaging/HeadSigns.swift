import Glibc

/// The measures by which a section through a head differs from one through a trunk or a limb.
final class HeadSigns {
  private let body: Outline
  /// The height of the body divided by its width.
  private let tallness: Double
  /// The width of the body in millimetres, or 0 if it is not known.
  private let millimetres: Double
  /// How far the upper outline is from an arc, as a share of its radius.
  private var domeError = 1.0
  /// The contrast of a bright layer below most of the upper outline, like the skull in CT.
  private var brightLayer = 0.0
  /// The contrast of a dark layer there, like the skull in MR.
  private var darkLayer = 0.0
  /// The correlation of the inner structures with their mirror image. It is costly, and most
  /// pictures are judged without it.
  private lazy var symmetry = Self.symmetry(of: body)
  /// The share of the body's width in which the picture's upper edge cuts it.
  private let cutAbove: Double
  /// The share of the body's height in which it fills the picture's width.
  private let cutAtSides: Double
  private let hasNeck: Bool
  /// Whether there is a second body of a similar size, such as the other leg.
  private let isPair: Bool

  init(_ body: Outline, pixelMillimetres: Double) {
    let width = Double(body.columns.count)
    tallness = Double(body.rows.count) / width
    millimetres = width * pixelMillimetres
    isPair = body.secondPart > 0.5
    cutAbove = Double(body.span(inRow: 0).count) / width
    let fullRows = body.rows.count { body.span(inRow: $0).count >= body.width - 1 }
    cutAtSides = Double(fullRows) / Double(body.rows.count)
    self.body = body
    hasNeck = Self.hasNeck(body)
    measureDome(of: body)
  }

  /// 1 for a head, 0.4 for a section that may be a head or a limb, and otherwise 0.
  var likeness: Double {
    if hasNeck, tallness > 1.1 { return 1 }
    guard !isPair, tallness < 1.8, cutAbove < 0.5 else { return 0 }
    guard millimetres == 0 || (70...260).contains(millimetres) else { return 0 }
    let isFree = cutAbove < 0.3 && cutAtSides < 0.2
    // Only a head is deeper than wide and symmetric: a trunk is wider, and a limb has one side.
    if isFree, tallness > 1.08, domeError < 0.15, symmetry > 0.6 { return 1 }
    if hasSkull, tallness > 0.93 { return 1 }
    // From the side, a head is as wide as a trunk, but it is smaller and has no symmetry.
    let hasLayer = max(brightLayer - 0.03, darkLayer) > 0.12
    let isProfile = millimetres > 0 ? millimetres > 140 && hasLayer : darkLayer > 0.3
    if isProfile, domeError < 0.055, tallness > 0.6, millimetres > 0 || symmetry < 0.55 { return 1 }
    guard isFree, tallness > 0.93, millimetres == 0 || millimetres > 130 else { return 0 }
    let isDisc = tallness < 1.08 && max(brightLayer, darkLayer) < 0.04
    let hasFaintSkull = domeError < 0.07 && max(brightLayer - 0.05, darkLayer) > 0.05
    return !isDisc && (hasFaintSkull || domeError < 0.3 && symmetry > 0.45) ? 0.4 : 0
  }

  /// Whether the signs suffice for a picture whose orientation is not known.
  var isEvident: Bool { tallness > 1.08 && likeness == 1 && hasSkull && symmetry > 0.7 }

  private var hasSkull: Bool {
    domeError < 0.06 && (darkLayer > 0.12 || brightLayer > 0.15 && symmetry > 0.7)
  }

  private func measureDome(of body: Outline) {
    let upper = body.rows.prefix(max(4, body.columns.count / 2)).map(body.span)
    let widest = upper.max { $0.count < $1.count } ?? body.columns
    let radius = Double(widest.count) / 2
    let centreX = Double(widest.lowerBound) + radius - 0.5
    let centreY = Double(body.rows.lowerBound) + min(radius, Double(body.rows.count) / 2)
    let depths = 20
    let depthStep: Double = 0.35 * radius / Double(depths)
    var radii: [Double] = []
    var profiles: [[Double]] = []
    for ray in -12...12 {
      let across = sin(Double(ray) * .pi / 24)
      let down = -cos(Double(ray) * .pi / 24)
      var reach = 1.6 * radius
      while reach > 0, !body.contains(centreX + reach * across, centreY + reach * down) {
        reach -= 0.5
      }
      radii.append(reach)
      profiles.append(
        (0..<depths).map { step in
          let distance: Double = reach - 1 - depthStep * Double(step)
          return body.grey(centreX + distance * across, centreY + distance * down)
        })
    }
    var bends = 0.0
    for at in 2..<radii.count - 2 {
      let between: Double = radii[at - 2] + radii[at + 2]
      bends += abs(radii[at] - between / 2)
    }
    let sorted = radii.sorted()
    let spread: Double = sorted[radii.count - 1] - sorted[0]
    domeError = (bends / Double(radii.count - 4) + 0.1 * spread) / radius
    // A skull is a peak or a valley between the scalp and the brain.
    let strengths = [1.0, -1].map { sign in
      profiles.map { Self.highestPeak(in: $0.map { sign * $0 }) }.sorted()[profiles.count / 4]
    }
    brightLayer = strengths[0]
    darkLayer = strengths[1]
  }

  /// Returns how far a peak rises above the lowest points on both of its sides.
  private static func highestPeak(in profile: [Double]) -> Double {
    var highest = 0.0
    for at in profile.indices {
      let before: Double = profile[...at].min() ?? 0
      let after: Double = profile[at...].min() ?? 0
      highest = max(highest, profile[at] - max(before, after))
    }
    return highest
  }

  private static func symmetry(of body: Outline) -> Double {
    let pixels = body.inside.indices.filter { body.inside[$0] }
    let all = pixels.map { SIMD2(Double($0 % body.width), Double($0 / body.width)) }
    let centre: SIMD2<Double> = all.reduce(.zero, +) / Double(all.count)
    // The skin and the fat below it are symmetric in a limb too.
    let core = all.filter { point in
      let outer: SIMD2<Double> = centre + (point - centre) / 0.8
      return body.contains(outer.x, outer.y)
    }
    let points = stride(from: 0, to: core.count, by: 1 + core.count / 500).map { core[$0] }
    var smooth = body.greys
    for step in [1, body.width] {
      let source = smooth
      for at in step..<source.count - step {
        let sides: Float = source[at - step] + source[at + step]
        smooth[at] = (sides + source[at]) / 3
      }
    }
    let own = points.map { body.grey($0.x, $0.y, in: smooth) }
    var best = 0.0
    for degrees in stride(from: -20.0, through: 20, by: 5) {
      let angle: Double = degrees * .pi / 180
      let normal = SIMD2(cos(angle), sin(angle))
      for shift in [-1.0, 0, 1] {
        let mirrored: [Double] = points.map { point in
          let distance: Double = ((point - centre) * normal).sum() - shift
          let image: SIMD2<Double> = point - normal * (2 * distance)
          return body.grey(image.x, image.y, in: smooth)
        }
        best = max(best, correlation(own, mirrored))
      }
    }
    return best
  }

  private static func correlation(_ one: [Double], _ other: [Double]) -> Double {
    func covariance(_ one: [Double], _ other: [Double]) -> Double {
      let mean: Double = one.reduce(0, +) / Double(max(1, one.count))
      var sum = 0.0
      for (first, second) in zip(one, other) { sum += (first - mean) * second }
      return sum
    }
    let spread = covariance(one, one) * covariance(other, other)
    return spread > 1e-9 ? covariance(one, other) / spread.squareRoot() : 0
  }

  /// Whether the body begins with a round part, narrows below it, and then becomes much wider.
  private static func hasNeck(_ body: Outline) -> Bool {
    let widths = body.rows.map { Double(body.span(inRow: $0).count) }
    var head = 0.0
    for (row, width) in widths.enumerated() {
      head = max(head, width)
      guard width <= 0.87 * head, Double(row) >= 0.7 * head else { continue }
      return Double(row) <= 2 * head && widths[0] < 0.8 * head
        && widths[row...].max() ?? 0 >= 1.5 * head
    }
    return false
  }
}
