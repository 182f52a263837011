import Glibc
import Imaging

/// A picture as 24 x 24 cells, for the comparison of small lesions: nine regions of 8 x 8 cells, 64
/// bytes each (docs/formats/descriptor.md).
///
/// The value of a cell is the difference between its mean and that of its surroundings, divided by
/// the contrast of the whole picture.
public struct PictureRegions: Sendable, Equatable {
  static let side = 24
  static let cellCount = side * side
  private static let regionSide = 8
  /// Quantization step of the values.
  private static let step: Float = 0.025
  /// Standard deviation of the Gaussian that defines the surroundings, in cells.
  private static let surroundings = 4.0

  /// Row by row, -127 to 127.
  let cells: [Int8]

  public init(of picture: GrayImage) { self.init(canvas: ModelInput.canvas(picture)) }

  /// - Parameter canvas: see ``FittedPicture``.
  public init(canvas: GrayImage) { self.init(canvas: canvas.fractions) }

  /// - Parameter canvas: 128 x 128 values from 0 to 1.
  init(canvas: [Float]) {
    let means = Self.means(of: canvas)
    let smooth = Self.smoothed(means)
    let count = Float(Self.cellCount)
    let mean = means.reduce(0, +) / count
    let contrast = (means.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / count).squareRoot()
    let scale = 1 / ((contrast + 1e-4) * Self.step)
    cells = zip(means, smooth).map { cell, around in
      Int8(min(max(((cell - around) * scale).rounded(.toNearestOrEven), -127), 127))
    }
  }

  /// Nil unless there are 576 bytes, and none of them is 0x80.
  public init?(bytes: [UInt8]) {
    guard bytes.count == Self.cellCount, !bytes.contains(0x80) else { return nil }
    var cells = [Int8](repeating: 0, count: Self.cellCount)
    for (at, byte) in bytes.enumerated() { cells[Self.cell(ofByte: at)] = Int8(bitPattern: byte) }
    self.cells = cells
  }

  /// The regions one after the other, each row by row.
  public var bytes: [UInt8] {
    (0..<Self.cellCount).map { UInt8(bitPattern: cells[Self.cell(ofByte: $0)]) }
  }

  private static func cell(ofByte at: Int) -> Int {
    let perRegion = regionSide * regionSide
    let (region, inside) = (at / perRegion, at % perRegion)
    let (row, column) = (
      region / 3 * regionSide + inside / regionSide, region % 3 * regionSide + inside % regionSide
    )
    return row * side + column
  }

  // MARK: - Cells

  /// The pixels of a canvas that belong to each cell, with the fraction that lies inside.
  private static let shares: [[(pixel: Int, share: Float)]] = {
    let width = Float(Thumbnail.canvasSide) / Float(side)
    return (0..<side).map { cell in
      let (begin, end) = (Float(cell) * width, Float(cell + 1) * width)
      return (Int(begin)..<min(Int(end.rounded(.up)), Thumbnail.canvasSide)).map { pixel in
        (pixel, (min(end, Float(pixel + 1)) - max(begin, Float(pixel))) / width)
      }
    }
  }()

  private static func means(of canvas: [Float]) -> [Float] {
    precondition(
      canvas.count == Thumbnail.canvasSide * Thumbnail.canvasSide,
      "a canvas of \(canvas.count) values")
    // Average over rows first, then over columns.
    var rows = [Float](repeating: 0, count: side * Thumbnail.canvasSide)
    for row in 0..<side {
      for (pixel, share) in shares[row] {
        for x in 0..<Thumbnail.canvasSide {
          rows[row * Thumbnail.canvasSide + x] += share * canvas[pixel * Thumbnail.canvasSide + x]
        }
      }
    }
    return (0..<cellCount).map { cell in
      let row = cell / side * Thumbnail.canvasSide
      return shares[cell % side].reduce(0) { $0 + $1.share * rows[row + $1.pixel] }
    }
  }

  /// Weights of the surrounding cells by distance. Their sum is 1.
  private static let kernel: [Float] = {
    let reach = Int(3 * surroundings)
    let weights = (-reach...reach).map { exp(-Double($0 * $0) / (2 * surroundings * surroundings)) }
    return weights.map { Float($0 / weights.reduce(0, +)) }
  }()

  private static func smoothed(_ cells: [Float]) -> [Float] {
    let reach = kernel.count / 2
    /// Reflects an index at the edge.
    func inside(_ at: Int) -> Int {
      let at = at < 0 ? -at - 1 : at
      return at < side ? at : 2 * side - 1 - at
    }
    func pass(_ cells: [Float], _ index: (_ line: Int, _ at: Int) -> Int) -> [Float] {
      var out = cells
      for line in 0..<side {
        for at in 0..<side {
          out[index(line, at)] = kernel.indices.reduce(0) { sum, tap in
            sum + kernel[tap] * cells[index(line, inside(at + tap - reach))]
          }
        }
      }
      return out
    }
    return pass(pass(cells) { $0 * side + $1 }) { $1 * side + $0 }
  }
}

/// A part of a picture to compare with other pictures.
public struct RegionQuery: Sendable {
  /// In pixels of the picture.
  public struct Area: Sendable {
    public var x: Int
    public var y: Int
    public var width: Int
    public var height: Int

    public init(x: Int, y: Int, width: Int, height: Int) {
      (self.x, self.y, self.width, self.height) = (x, y, width, height)
    }
  }

  /// A shifted copy of the picture, and the fraction of each cell that lies in the area.
  private struct View: Sendable {
    var cells: [Int8]
    /// Only cells with a fraction above 0.
    var weights: [(cell: Int, share: Float)]
  }

  private let views: [View]

  /// Nil if the area is empty or not inside the picture.
  public init?(_ area: Area, of picture: GrayImage) {
    self.init(area, of: (picture.width, picture.height), canvas: ModelInput.canvas(picture))
  }

  /// The same for a picture of which only size and canvas are known.
  public init?(_ area: Area, of picture: (width: Int, height: Int), canvas: GrayImage) {
    let (right, below) = (
      area.x.addingReportingOverflow(area.width), area.y.addingReportingOverflow(area.height)
    )
    guard area.x >= 0, area.y >= 0, area.width > 0, area.height > 0, !right.overflow,
      !below.overflow, right.partialValue <= picture.width, below.partialValue <= picture.height
    else { return nil }
    let canvas = canvas.fractions
    let side = Double(Thumbnail.canvasSide)
    let scale = side / Double(max(picture.width, picture.height))
    // The picture is centred on its canvas.
    let (left, top) = (
      (side - scale * Double(picture.width)) / 2, (side - scale * Double(picture.height)) / 2
    )
    views = [0.0, -3, 3].flatMap { right in
      [0.0, -3, 3].map { down in
        let begin = (
          x: left + scale * Double(area.x) + right, y: top + scale * Double(area.y) + down
        )
        let end = (
          x: begin.x + scale * Double(area.width), y: begin.y + scale * Double(area.height)
        )
        let moved =
          right == 0 && down == 0
          ? canvas : Thumbnail.changed(canvas, by: QueryView(right: right, down: down))
        return View(
          cells: PictureRegions(canvas: moved).cells, weights: Self.weights(from: begin, to: end))
      }
    }
  }

  private static func weights(
    from begin: (x: Double, y: Double), to end: (x: Double, y: Double)
  ) -> [(cell: Int, share: Float)] {
    let width = Double(Thumbnail.canvasSide) / Double(PictureRegions.side)
    func share(_ cell: Int, _ begin: Double, _ end: Double) -> Double {
      max(0, min(Double(cell + 1), end / width) - max(Double(cell), begin / width))
    }
    return (0..<PictureRegions.cellCount).compactMap { cell in
      let (row, column) = (cell / PictureRegions.side, cell % PictureRegions.side)
      let weight = share(column, begin.x, end.x) * share(row, begin.y, end.y)
      return weight > 0 ? (cell, Float(weight)) : nil
    }
  }

  /// The distance between the area and the same area in each picture. Smaller is more similar.
  ///
  /// Cells are standardised over all pictures. So an unusual structure such as a lesion counts, and
  /// ordinary anatomy does not.
  public func distances(to pictures: [PictureRegions]) -> [Float] {
    let statistics = CellStatistics(pictures)
    var least = [Float](repeating: .infinity, count: pictures.count)
    for view in views {
      let query = view.weights.map { statistics.standardized(view.cells, $0.cell) }
      let length = zip(view.weights, query).reduce(0) { $0 + $1.0.share * $1.1 * $1.1 }.squareRoot()
      for (number, picture) in pictures.enumerated() {
        var (product, square): (Float, Float) = (0, 0)
        for (weight, asked) in zip(view.weights, query) {
          let value = statistics.standardized(picture.cells, weight.cell)
          product += weight.share * value * asked
          square += weight.share * value * value
        }
        least[number] = min(least[number], (0.5 * square - 2 * product) / (length + 1e-6))
      }
    }
    return least
  }
}

/// Mean and scale of each cell over a set of pictures.
private struct CellStatistics {
  private var means = [Float](repeating: 0, count: PictureRegions.cellCount)
  private var scales = [Float](repeating: 0, count: PictureRegions.cellCount)
  /// Added to each standard deviation, so that cells without variation do not dominate.
  private static let floor: Float = 20

  init(_ pictures: [PictureRegions]) {
    let count = Float(max(pictures.count, 1))
    for cell in means.indices {
      var (sum, square): (Float, Float) = (0, 0)
      for picture in pictures {
        let value = Float(picture.cells[cell])
        sum += value
        square += value * value
      }
      means[cell] = sum / count
      scales[cell] =
        1 / (max(square / count - means[cell] * means[cell], 0).squareRoot() + Self.floor)
    }
  }

  func standardized(_ cells: [Int8], _ cell: Int) -> Float {
    (Float(cells[cell]) - means[cell]) * scales[cell]
  }
}
