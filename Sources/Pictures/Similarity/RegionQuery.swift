import Glibc

/// A part of a picture to look for in other pictures (docs/design/search.md#regions).
public struct RegionQuery: Sendable {
  public typealias Size = (width: Int, height: Int)

  /// A rectangle in a picture, in pixels.
  public struct Area: Sendable {
    public let (x, y, width, height): (Int, Int, Int, Int)

    public init(x: Int, y: Int, width: Int, height: Int) {
      self.x = x
      self.y = y
      self.width = width
      self.height = height
    }

    /// Whether the rectangle is not empty, and lies inside a picture of this size.
    public func fits(_ size: Size) -> Bool {
      (0..<size.width).contains(x) && (0..<size.height).contains(y) && width > 0 && height > 0
        && width <= size.width - x && height <= size.height - y
    }
  }

  /// A rectangle in the encoder's square, in which the picture is centred.
  private struct Bounds {
    let across: Range<Double>
    let down: Range<Double>

    init(_ area: Area, of size: Size) {
      let side = Double(max(size.width, size.height, 1))
      func range(_ first: Int, _ count: Int, of whole: Int) -> Range<Double> {
        let start = Double(first) + (side - Double(whole)) / 2
        return start / side..<(start + Double(max(1, count))) / side
      }
      across = range(area.x, area.width, of: size.width)
      down = range(area.y, area.height, of: size.height)
    }
  }

  private let bounds: Bounds
  /// For each byte of a cell's signs and each of its values, the product with the region:
  /// [32][256]. Empty without patches.
  private var products: [Float] = []
  /// The region as its stored cells would describe it.
  private var direction: [Float] = []

  /// Whether the encoder has given an output for each patch (small square) of the query picture, so
  /// that the appearance of regions can be compared. Otherwise the query's region can be compared
  /// only by place and size, with boxes that people have drawn.
  public var hasPatches: Bool { !products.isEmpty }

  /// The number of stored pictures in which a search looks for the query's region. It takes those
  /// that are most similar to the query as whole pictures.
  public static let candidates = 1000
  /// The least result of ``distance(to:of:in:)`` at which a box that a person has drawn counts as
  /// unrelated to the query's region. Such a box looks different, and is several times larger or
  /// smaller.
  public static let unrelatedFrom: Float = 3.5
  /// The number of best cells whose mean is the score. A single cell often matches by chance.
  private static let matchedCells = 3
  /// The weight of the whole picture beside the region, both in standard deviations.
  private static let wholeWeight: Float = 0.5
  private static let sizeWeight = 0.3
  /// The distance of a finding's look if its cells are missing: half of that of unrelated ones.
  private static let unknownLook: Float = 1

  /// Creates a query for the rectangle `area`, which must lie inside a picture of `size` pixels.
  ///
  /// - Parameter picture: the encoder's output for the whole picture. If it is nil, the region can
  ///   be compared only by place and size, not by appearance.
  public init(_ area: Area, of size: Size, in picture: EncodedPicture?) {
    precondition(area.fits(size), "\(area) is not inside \(size)")
    bounds = Bounds(area, of: size)
    guard let picture, picture.hasPatches, picture.covers(across: bounds.across, down: bounds.down)
    else { return }
    direction = PatchCells(picture).direction(across: bounds.across, down: bounds.down)
    let values = picture.contrast(across: bounds.across, down: bounds.down).folded(
      to: PatchCells.signs)
    products = (0..<PatchCells.signs / 8 * 256).map { at in
      (0..<8).reduce(0) { $0 + (at >> $1 & 1 == 1 ? 1 : -1) * values[at / 256 * 8 + $1] }
    }
  }

  /// Returns the distance between the query's region and a box that a person has drawn on another
  /// picture, by appearance, place and size. A smaller value means more similar.
  ///
  /// - Parameters:
  ///   - area: the drawn box.
  ///   - size: the other picture's size in pixels.
  ///   - cells: the appearance of the other picture's parts. If it is nil or ``hasPatches`` is
  ///     false, the appearance adds the fixed distance 1.
  public func distance(to area: Area, of size: Size, in cells: PatchCells?) -> Float {
    let other = Bounds(area, of: size)
    let geometry = [(bounds.across, other.across), (bounds.down, other.down)].map { own, marked in
      let shift = (own.lowerBound + own.upperBound - marked.lowerBound - marked.upperBound) / 2
      let growth = log(own.length / marked.length)
      return Float(shift * shift + Self.sizeWeight * growth * growth)
    }
    guard hasPatches, let look = cells?.direction(across: other.across, down: other.down) else {
      return geometry.reduce(Self.unknownLook, +)
    }
    return geometry.reduce(2 - 2 * zip(look, direction).map(*).reduce(0, +), +)
  }

  /// Sorts pictures by how well they contain the query's region, the best first. A picture's score
  /// comes from the three cells of its 8 x 8 grid that match the region best, wherever they are,
  /// and with half that weight from its distance as a whole picture. ``hasPatches`` must be true.
  public func sorted(_ candidates: [(match: Match, cells: PatchCells)]) -> [Match] {
    func standardized(_ values: [Float]) -> [Float] {
      let mean = values.reduce(0, +) / Float(max(1, values.count))
      return values.map { $0 - mean }.normalized
    }
    let regions = standardized(
      candidates.map { scores($0.cells).sorted().suffix(Self.matchedCells).reduce(0, +) })
    // The offset keeps a copy of the query from dominating the deviation.
    let wholes = standardized(candidates.map { log(1 + $0.match.distance) })
    let distances = zip(regions, wholes).map { Self.wholeWeight * $1 - $0 }
    return candidates.indices.sorted { (distances[$0], $0) < (distances[$1], $1) }
      .map { candidates[$0].match }
  }

  /// Returns the box in another picture that matches the query's region best. The box has about the
  /// region's relative size, and lies around the best-matching cell of the picture's 8 x 8 grid.
  /// `size` is that picture's size in pixels. ``hasPatches`` must be true.
  public func bestPart(of cells: PatchCells, in size: Size) -> Area {
    let scores = scores(cells)
    let best = scores.indices.max { scores[$0] < scores[$1] } ?? 0
    let side = max(size.width, size.height)
    func edge(_ cell: Int, _ own: Range<Double>, _ whole: Int) -> (start: Int, length: Int) {
      let length = min(whole, max(1, side / PatchCells.side, Int(own.length * Double(side))))
      let centre = (2 * cell + 1) * side / (2 * PatchCells.side) - (side - whole) / 2
      return (min(max(0, centre - length / 2), whole - length), length)
    }
    let across = edge(best % PatchCells.side, bounds.across, size.width)
    let down = edge(best / PatchCells.side, bounds.down, size.height)
    return Area(x: across.start, y: down.start, width: across.length, height: down.length)
  }

  private func scores(_ cells: PatchCells) -> [Float] {
    (0..<PatchCells.side * PatchCells.side).map { cell in
      var sum: Float = 0
      for at in 0..<PatchCells.signs / 8 {
        sum += products[256 * at + Int(cells.bytes[cell * PatchCells.cellBytes + 1 + at])]
      }
      return sum * cells.length(of: cell)
    }
  }
}

extension Range<Double> {
  fileprivate var length: Double { upperBound - lowerBound }
}
