/// A display shutter as people see it (PS3.3 C.7.6.11). A place is visible if it is inside all
/// shapes.
///
/// Coordinates are those of the frame with square pixels, and its upper left corner is 0, 0.
package struct DisplayShutter: Sendable, Equatable {
  /// The corners of the rectangle and of the polygon, each as x, y, x, y and so on.
  package private(set) var outlines: [[Double]] = []
  /// The centre's x and y, and the radius. Empty without a circle.
  package private(set) var circle: [Double] = []
  /// The grey of the hidden part, with 16 bits.
  package let grey: UInt16

  package static let maximumCorners = 64

  /// Returns nil if the shutter would hide everything.
  ///
  /// - Parameter scale: the size of a stored pixel in square ones.
  init?(_ shutter: Shutter, scale: (x: Double, y: Double)) {
    grey = shutter.grey
    // The file names pixels, and counts them from 1.
    func middle(_ x: Double, _ y: Double) -> [Double] {
      [(x - 0.5) * scale.x, (y - 0.5) * scale.y]
    }
    for shape in shutter.shapes {
      switch shape {
      case .rectangle(let left, let right, let top, let bottom):
        guard left < right, top < bottom else { return nil }
        let corners = [
          (left - 0.5, top - 0.5), (right + 0.5, top - 0.5), (right + 0.5, bottom + 0.5),
          (left - 0.5, bottom + 0.5),
        ]
        outlines.append(corners.flatMap { middle($0.0, $0.1) })
      case .circle(let x, let y, let radius):
        guard radius > 0 else { return nil }
        // The radius counts pixels along a row.
        circle = middle(x, y) + [radius * scale.x]
      case .polygon(let corners):
        guard Set(corners.map(\.x)).count > 1, Set(corners.map(\.y)).count > 1 else { return nil }
        outlines.append(corners.flatMap { middle($0.x, $0.y) })
      }
    }
  }

  /// Covers each pixel whose middle is hidden.
  func apply(to image: ShownImage) -> ShownImage {
    let cover = image.bitsPerSample == 8 ? grey >> 8 : grey
    var samples = image.samples
    for row in 0..<image.height {
      for spans in visibleSpans(at: Double(row) + 0.5) {
        func column(_ x: Double) -> Int { Int(min(max(x, 0), Double(image.width))) }
        func hide(from start: Int, to end: Int) {
          let first = (row * image.width + start) * image.channels
          for at in first..<first + max(0, end - start) * image.channels { samples[at] = cover }
        }
        var next = 0
        for span in spans {
          hide(from: next, to: column((span.left - 0.5).rounded(.up)))
          next = max(next, column((span.right + 0.5).rounded(.down)))
        }
        hide(from: next, to: image.width)
      }
    }
    return ShownImage(
      width: image.width, height: image.height, channels: image.channels,
      bitsPerSample: image.bitsPerSample, samples: samples)
  }

  /// Returns, for each shape, the parts of a horizontal line that are inside it, from the left.
  private func visibleSpans(at y: Double) -> [[(left: Double, right: Double)]] {
    var all = outlines.map { numbers in
      var crossings: [Double] = []
      for at in stride(from: 0, to: numbers.count, by: 2) {
        let from = (x: numbers[at], y: numbers[at + 1])
        let to = (x: numbers[(at + 2) % numbers.count], y: numbers[(at + 3) % numbers.count])
        guard (from.y <= y) != (to.y <= y) else { continue }
        crossings.append(from.x + (y - from.y) * (to.x - from.x) / (to.y - from.y))
      }
      crossings.sort()
      return (0..<crossings.count / 2).map {
        (left: crossings[2 * $0], right: crossings[2 * $0 + 1])
      }
    }
    if !circle.isEmpty {
      let half = (circle[2] * circle[2] - (y - circle[1]) * (y - circle[1])).squareRoot()
      all.append(half >= 0 ? [(circle[0] - half, circle[0] + half)] : [])
    }
    return all
  }
}
