import Testing

@testable import Imaging

/// A picture without symmetry, so that a rotated, mirrored or inverted copy is detected.
enum TestPicture {
  static let width = 48
  static let height = 40

  /// A bright disc at the upper left of a gradient from 0 to 250.
  static let samples: [Int] = (0..<(width * height)).map { at in
    let x = at % width
    let y = at / width
    let isInDisc = (x - 14) * (x - 14) + (y - 12) * (y - 12) < 81
    return 2 * x + y + (isInDisc ? 190 : 0)
  }

  static let image = GrayImage(
    width: width, height: height, bitsPerSample: 8, samples: samples.map { UInt16($0) })

  /// The picture as an uncompressed DICOM file. Stored values are four times the greys.
  static func dicom(_ syntax: TestDicom.Syntax = .explicitLittle) -> TestDicom {
    var file = TestDicom(syntax: syntax, rows: height, columns: width)
    file.samples = samples.map { 4 * $0 }
    return file
  }

  static func png(
    depth: Int = 8, color: TestPng.Color = .gray, _ samples: [Int] = samples
  ) -> TestPng {
    TestPng(width: width, height: height, depth: depth, color: color, samples: samples)
  }

  /// Expects that a file shows this picture with sufficient contrast for the network.
  static func expectSeen(
    in file: [UInt8], _ comment: Comment? = nil, sourceLocation: SourceLocation = #_sourceLocation
  ) {
    do {
      let decoded = try ImageDecoder.decode(file)
      #expect(!ModelInput.isNearlyConstant(decoded.image), comment, sourceLocation: sourceLocation)
      let found = likeness(decoded.image, image)
      #expect(found > 0.98, comment, sourceLocation: sourceLocation)
    } catch {
      Issue.record(error, comment, sourceLocation: sourceLocation)
    }
  }

  /// The correlation of two pictures after reduction to 16 x 16.
  static func likeness(_ first: GrayImage, _ second: GrayImage) -> Double {
    zip(thumbnail(first), thumbnail(second)).map { $0 * $1 }.reduce(0, +)
  }

  private static func thumbnail(_ image: GrayImage) -> [Double] {
    // The sums of 8 x 8 samples of the canvas.
    let blocks = ModelInput.pixels(image, side: 16).map { Double($0) * 64 * 255 }
    let mean = blocks.reduce(0, +) / 256
    let deviations = blocks.map { $0 - mean }
    let length = deviations.map { $0 * $0 }.reduce(0, +).squareRoot()
    return deviations.map { $0 / max(length, 1) }
  }
}

/// A picture of 8 bits with the grey `value(x, y)` at each place.
func pattern(width: Int, height: Int, _ value: (Int, Int) -> Int) -> GrayImage {
  let samples = (0..<(width * height)).map { UInt16(value($0 % width, $0 / width)) }
  return GrayImage(width: width, height: height, bitsPerSample: 8, samples: samples)
}

/// Returns the error of the decoder, or nil after recording that it accepted the file.
func refusal(
  _ file: [UInt8], limits: ImageLimits = .default,
  sourceLocation: SourceLocation = #_sourceLocation
) -> ImageError? {
  #expect(throws: ImageError.self, sourceLocation: sourceLocation) {
    try ImageDecoder.decode(file, limits: limits)
  }
}

/// Flips each bit of a file from `start` on. Returns how many of the files the decoder refuses;
/// the others must be pictures.
func refusedFlips(of file: [UInt8], from start: Int = 0, limits: ImageLimits) -> Int {
  var refused = 0
  for at in start..<file.count {
    for bit in 0..<8 {
      var damaged = file
      damaged[at] ^= 1 << bit
      do {
        let image = try ImageDecoder.decode(damaged, limits: limits).image
        #expect(image.samples.count == image.width * image.height, "byte \(at), bit \(bit)")
      } catch { refused += 1 }
    }
  }
  return refused
}
