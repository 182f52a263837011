import Base
import CKernels
import Imaging
import Similarity

/// A picture as the two networks get it, and the copies that a search should recognize.
struct QueryPicture: Sendable {
  var measured: GrayImage
  /// The picture's one or three colour channels.
  var planes: [GrayImage]

  init(planes: [GrayImage]) {
    measured = ShownImage(planes: planes).gray
    self.planes = planes
  }

  /// Reads the middle frame of a file. Returns nil if the file has no picture that searches find.
  init?(path: String) throws {
    self.init(file: try Runtime.disk.read(path, maximumBytes: 1 << 30))
  }

  init?(file bytes: [UInt8]) {
    guard let file = try? PictureFile(bytes), let frame = try? file.frame(file.middleFrame),
      frame.exclusion == nil
    else { return nil }
    let compared = frame.standardised
    measured = compared.measured
    planes = compared.encoderImage.planes
  }

  private func map(_ change: (GrayImage) throws -> GrayImage) rethrows -> QueryPicture {
    var copy = self
    copy.measured = try change(measured)
    copy.planes = try planes.map(change)
    return copy
  }

  var mirrored: QueryPicture {
    map { image in image.made(image.width, image.height) { (image.width - 1 - $0, $1) } }
  }

  /// The middle of the picture, with 80 % of its width and of its height.
  var cropped: QueryPicture {
    map { image in
      let left = (image.width + 5) / 10
      let top = (image.height + 5) / 10
      return image.made(max(1, image.width - 2 * left), max(1, image.height - 2 * top)) {
        (left + $0, top + $1)
      }
    }
  }

  /// Returns a copy that is rotated by 3 degrees, cropped by 5 %, has 15 % more contrast and
  /// brightness and 90 % of the size, and is compressed as JPEG of quality 60.
  func changed() throws -> QueryPicture {
    try map { image in
      var turned = image.fractions
      let mean = turned.reduce(0, +) / Float(turned.count)
      let view = QueryView(degrees: 3, scale: 1 / 0.95)
      sfmedir_affine_view(
        image.fractions, &turned, image.height, image.width, view.map, 1.15, 0.15 * mean, 0.02)
      let copy = GrayImage(fractions: turned, width: image.width).limited(
        to: max(1, max(image.width, image.height) * 9 / 10))
      return try ImageDecoder.decode(JpegEncoder.encode(ShownImage(copy), quality: 60)).image
    }
  }
}

extension GrayImage {
  /// Creates an 8-bit image from values between 0 and 1.
  init(fractions: [Float], width: Int) {
    self.init(
      width: width, height: fractions.count / width, bitsPerSample: 8,
      samples: fractions.map { UInt16((255 * min(max($0, 0), 1)).rounded()) })
  }

  fileprivate func made(_ width: Int, _ height: Int, from source: (Int, Int) -> (x: Int, y: Int))
    -> GrayImage
  {
    let samples = (0..<width * height).map { at in
      let (x, y) = source(at % width, at / width)
      return self.samples[y * self.width + x]
    }
    return GrayImage(width: width, height: height, bitsPerSample: bitsPerSample, samples: samples)
  }
}
