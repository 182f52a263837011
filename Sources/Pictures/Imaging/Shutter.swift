import Dicom

/// The part of a picture that its display shutter leaves visible (PS3.3 C.7.6.11).
struct Shutter: Sendable {
  /// A visible area. Its coordinates count stored pixels from 1.
  enum Shape {
    case rectangle(left: Double, right: Double, top: Double, bottom: Double)
    case circle(x: Double, y: Double, radius: Double)
    case polygon([(x: Double, y: Double)])

    /// The first and the last visible place in a row. A concave polygon hides no gap between them.
    func span(at y: Double) -> (left: Double, right: Double)? {
      switch self {
      case .rectangle(let left, let right, let top, let bottom):
        return y >= top && y <= bottom ? (left, right) : nil
      case .circle(let x, let centre, let radius):
        let half = (radius * radius - (y - centre) * (y - centre)).squareRoot()
        return half >= 0 ? (x - half, x + half) : nil
      case .polygon(let corners):
        var crossings: [Double] = []
        for (from, to) in zip(corners, corners.dropFirst() + corners.prefix(1)) {
          let share = (y - from.y) / (to.y - from.y)
          if share >= 0, share <= 1 { crossings.append(from.x + share * (to.x - from.x)) }
        }
        guard let left = crossings.min(), let right = crossings.max() else { return nil }
        return (left, right)
      }
    }
  }

  private(set) var shapes: [Shape] = []
  /// The Shutter Presentation Value, which people see in the hidden part.
  let grey: UInt16
  private let columns: Double
  private let rows: Double

  static let shapeTag = DicomTag(0x0018, 0x1600, .cs)

  /// Reads the shutter in `set`, which is `object` or an item in it. Returns nil if it has no
  /// usable one.
  init?(_ set: DataSet, of object: DataSet) {
    guard let names = set.string(Self.shapeTag) else { return nil }
    grey = UInt16(clamping: set.integer(DicomTag(0x0018, 0x1622, .us)) ?? 0)
    func numbers(_ elements: UInt16...) -> [Double] {
      elements.flatMap {
        set.numbers(DicomTag(0x0018, $0, .is), limit: 2 * DisplayShutter.maximumCorners + 1)
      }
    }
    columns = Double(object.integer(.columns) ?? 0)
    rows = Double(object.integer(.rows) ?? 0)
    let edges = numbers(0x1602, 0x1604, 0x1606, 0x1608)
    if names.contains("RECTANGULAR"), edges.count == 4 {
      shapes.append(.rectangle(left: edges[0], right: edges[1], top: edges[2], bottom: edges[3]))
    }
    let circle = numbers(0x1610, 0x1612)
    if names.contains("CIRCULAR"), circle.count == 3 {
      shapes.append(.circle(x: circle[1], y: circle[0], radius: circle[2]))
    }
    let corners = numbers(0x1620)
    if names.contains("POLYGONAL"), corners.count >= 6, corners.count % 2 == 0 {
      shapes.append(
        .polygon((0..<corners.count / 2).map { (corners[2 * $0 + 1], corners[2 * $0]) }))
    }
    // A picture that was scaled down may have kept the shutter of its source.
    let coordinates = edges + circle + corners
    guard !shapes.isEmpty, coordinates.map(abs).max() ?? 0 <= 1.25 * max(columns, rows) else {
      return nil
    }
  }

  /// Blackens the hidden part for searches, unless almost nothing would remain.
  ///
  /// - Parameter image: the stored picture, which may be stretched.
  func apply(to image: GrayImage) -> GrayImage {
    var samples = [UInt16](repeating: 0, count: image.samples.count)
    var visible = 0
    let scale = Double(image.width) / columns
    for row in 0..<image.height {
      let y = (Double(row) + 0.5) * rows / Double(image.height) + 0.5
      let spans = shapes.compactMap { $0.span(at: y) }
      let left = spans.map(\.left).reduce(1, max)
      let right = spans.map(\.right).reduce(columns, min)
      guard spans.count == shapes.count, left <= right else { continue }
      let start = row * image.width
      let kept = start + Int((left - 1) * scale)..<start + Int(right * scale + 0.5)
      samples[kept] = image.samples[kept]
      visible += kept.count
    }
    guard 20 * visible >= samples.count else { return image }
    return GrayImage(
      width: image.width, height: image.height, bitsPerSample: image.bitsPerSample, samples: samples
    )
  }
}
