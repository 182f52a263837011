import CKernels
import Glibc
import Imaging

extension GrayImage {
  /// The samples as values from 0 to 1, row by row.
  package var fractions: [Float] {
    let white = Float(maximumValue)
    // The compiler vectorises this loop, but not `map`.
    return Array(unsafeUninitializedCapacity: samples.count) { values, count in
      samples.withUnsafeBufferPointer {
        for at in $0.indices { values[at] = Float($0[at]) / white }
      }
      count = samples.count
    }
  }
}

/// Reduces a picture to 16 x 16 values, from which a part of its descriptor is computed. The values
/// have the mean 0 and the Euclidean length 1, so brightness and contrast do not matter.
public enum Thumbnail {
  /// The side in pixels of the square picture from which a thumbnail is computed.
  public static let canvasSide = 128
  package static let side = 16
  public static let count = side * side

  /// The side at which the views of a query are resampled. A larger one finds no more copies.
  static let viewSide = 32

  /// Computes the 256 values of a picture's thumbnail.
  ///
  /// - Parameter canvas: the picture as 128 x 128 or 32 x 32 values from 0 to 1, row by row.
  /// - Returns: the mean of each cell of a 16 x 16 grid, row by row, shifted to the mean 0 and then
  ///   divided by the Euclidean length of all values plus 1e-6.
  public static func values(of canvas: [Float]) -> [Float] {
    var means = reduced(canvas, to: side)
    let mean = means.reduce(0, +) / Double(count)
    for at in means.indices { means[at] -= mean }
    let length = means.reduce(0) { $0 + $1 * $1 }.squareRoot() + 1e-6
    return means.map { Float($0 / length) }
  }

  /// Reduces a square picture to `side` x `side` values, each the mean of a block of pixels.
  package static func reduced(_ square: [Float], to side: Int) -> [Double] {
    let whole = Int(Double(square.count).squareRoot())
    precondition(
      whole * whole == square.count && whole % side == 0,
      "\(square.count) values for a side of \(side)")
    let block = whole / side
    var sums = [Double](repeating: 0, count: side * side)
    square.withUnsafeBufferPointer { square in
      for y in 0..<whole {
        let row = y / block * side
        for column in 0..<side {
          let start = y * whole + column * block
          var sum = sums[row + column]
          for at in start..<start + block { sum += Double(square[at]) }
          sums[row + column] = sum
        }
      }
    }
    return sums.map { $0 / Double(block * block) }
  }

  /// A square rotated, scaled and shifted about its centre. Pixels from outside are black.
  static func changed(_ canvas: [Float], by view: QueryView) -> [Float] {
    let side = Int(Double(canvas.count).squareRoot())
    var view = view
    if view.repeatsEdges {
      view.repeatsEdges = false
      let padded = changed(resized(canvas, from: side, margin: side / 4), by: view)
      return resized(padded, from: side + 2 * (side / 4), margin: -(side / 4))
    }
    view.right *= Double(side) / Double(canvasSide)
    view.down *= Double(side) / Double(canvasSide)
    let map = view.map
    return [Float](unsafeUninitializedCapacity: canvas.count) { out, written in
      canvas.withUnsafeBufferPointer { canvas in
        // Gain 1 and offset 0.
        sfmedir_affine_view(
          canvas.baseAddress!, out.baseAddress!, side, side, map, 1, 0, 1)
      }
      written = canvas.count
    }
  }

  /// Adds a margin that repeats the edges, or removes one.
  private static func resized(_ canvas: [Float], from side: Int, margin: Int) -> [Float] {
    let sources = (-margin..<side + margin).map { min(max($0, 0), side - 1) }
    return sources.flatMap { row in sources.map { canvas[row * side + $0] } }
  }
}

/// A slight rotation, scaling, shift or mirroring of a query picture. A search also compares such
/// variants of the query, so that it finds stored pictures that differ in these ways.
package struct QueryView: Sendable {
  package var degrees = 0.0
  package var scale = 1.0
  /// The shift of the query picture to the right, in pixels after it was fitted into a square of
  /// 128 x 128.
  package var right = 0.0
  package var down = 0.0
  /// Whether the edges are repeated around a shrunk picture. Otherwise its surroundings are black.
  var repeatsEdges = false
  var isMirrored = false

  package init(degrees: Double = 0, scale: Double = 1, right: Double = 0, down: Double = 0) {
    self.degrees = degrees
    self.scale = scale
    self.right = right
    self.down = down
  }

  /// The rotation, scaling, shift and mirroring as a 2 x 3 affine matrix, row by row. It maps a
  /// position in the changed picture to that in the original, both in pixels from the centre.
  package var map: [Float] {
    let angle = degrees * .pi / 180
    let cosine = cos(angle) / scale
    let sine = sin(angle) / scale
    let side = isMirrored ? -1.0 : 1
    return [
      Float(side * cosine), Float(side * sine), Float(side * (-cosine * right - sine * down)),
      Float(-sine), Float(cosine), Float(sine * right - cosine * down),
    ]
  }

  /// All views of a query. The first is the unchanged picture.
  static let all: [QueryView] =
    [QueryView()]
    + [-4, 4, -8, 8].map { QueryView(degrees: $0) }
    + [0.85, 0.92, 1.09, 1.18].map { QueryView(scale: $0) }
    + [(4, 0), (-4, 0), (0, 4), (0, -4), (4, 4), (-4, 4), (4, -4), (-4, -4)].map {
      QueryView(right: $0.0, down: $0.1)
    }
    + [-4.0, 4].flatMap { degrees in
      [0.92, 1.09].map { QueryView(degrees: degrees, scale: $0) }
    }
    + [(8, 0), (-8, 0), (0, 8), (0, -8)].map { QueryView(right: $0.0, down: $0.1) }
    + [0.92, 1.09].map { QueryView(scale: $0, down: 4) } + [QueryView(scale: 1.09, down: -4)]
    + forCroppedCopies + [mirrored]

  /// The mirrored view. It is slightly enlarged, so that a mirror image is never the same picture.
  private static let mirrored: QueryView = {
    var view = QueryView(scale: 1.03)
    view.isMirrored = true
    return view
  }()

  private static let forCroppedCopies: [QueryView] =
    [(0.8, false), (0.8, true), (0.92, true)].map { scale, repeatsEdges in
      var view = QueryView(scale: scale)
      view.repeatsEdges = repeatsEdges
      return view
    }
}
