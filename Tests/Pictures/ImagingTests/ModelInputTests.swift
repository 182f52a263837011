import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct ModelInputTests {
  @Test func trainingSizePassesThrough() {
    var random = TestRandom(state: 4)
    let samples = (0..<(128 * 128)).map { _ in UInt16.random(in: 0...255, using: &random) }
    let image = GrayImage(width: 128, height: 128, bitsPerSample: 8, samples: samples)
    #expect(ModelInput.canvas(image) == image)
    let pixels = ModelInput.pixels(image)
    #expect(pixels.count == 4_096)
    for (x, y) in [(0, 0), (63, 63), (5, 40)] {
      let at = 2 * y * 128 + 2 * x
      var sum = Int(samples[at]) + Int(samples[at + 1])
      sum += Int(samples[at + 128]) + Int(samples[at + 129])
      let mean = Float(sum) / 1_020
      #expect(pixels[y * 64 + x] == mean)
    }
  }

  /// Compares with checksums of the results of Pillow's LANCZOS for the same synthetic pictures.
  @Test func scalingMatchesTheTrainingPictures() {
    let small = pattern(width: 53, height: 37) { x, y in (y * 5 + x * 3) % 256 }
    #expect(Resampler.fittedSize(width: 53, height: 37, into: 128) == (128, 89))
    #expect(checksum(Resampler.scaled(small, width: 128, height: 89)) == 1_948_524_450)
    let large = pattern(width: 201, height: 300) { x, y in (y * 7 + x * 3) % 251 }
    #expect(Resampler.fittedSize(width: 201, height: 300, into: 128) == (86, 128))
    #expect(checksum(Resampler.scaled(large, width: 86, height: 128)) == 991_291_706)
  }

  @Test func aspectIsKeptAndPaddingIsBlackAndCentred() {
    let wide = GrayImage(
      width: 300, height: 100, bitsPerSample: 16,
      samples: [UInt16](repeating: 40_000, count: 30_000))
    let canvas = ModelInput.canvas(wide)
    #expect(canvas.bitsPerSample == 8)
    // 100 * 128 / 300 = 42.67, so 43 rows from row (128 - 43) / 2 = 42 on.
    for y in 0..<128 {
      // 40,000 / 257 = 155.6.
      let expected: UInt16 = (42..<85).contains(y) ? 156 : 0
      let row = Set(canvas.samples[(y * 128)..<(y * 128 + 128)])
      #expect(row == [expected], "row \(y)")
    }
    let middle = ModelInput.pixels(wide)[32 * 64 + 32]
    #expect(middle == Float(156) / 255)
  }

  @Test func extremeShapesWork() {
    for (width, height) in [(1, 1), (1, 5_000), (5_000, 1), (127, 129), (3, 2)] {
      let pixels = ModelInput.pixels(pattern(width: width, height: height) { _, _ in 255 })
      let brightest = pixels.max() ?? 0
      #expect(pixels.count == 4_096)
      #expect(brightest > 0.2, "\(width) x \(height)")
    }
  }

  @Test func eightAnd16BitsGiveTheSameInput() {
    let eight = pattern(width: 90, height: 120) { x, y in (x * y) % 256 }
    let sixteen = GrayImage(
      width: 90, height: 120, bitsPerSample: 16, samples: eight.samples.map { $0 * 257 })
    var greatest: Float = 0
    for (a, b) in zip(ModelInput.pixels(eight), ModelInput.pixels(sixteen)) {
      greatest = max(greatest, abs(a - b))
    }
    let limit: Float = 1.1 / 255
    #expect(greatest < limit)
  }

  /// Existing models were trained on these values: from an 8-bit PNG file to the canvas that Pillow
  /// creates.
  @Test func eightBitFilesMatchTheTrainingPictures() throws {
    let picture = pattern(width: 53, height: 37) { x, y in (y * 5 + x * 3) % 256 }
    let decoded = try ImageDecoder.decode(PngEncoder.encode(picture)).image
    #expect(decoded == picture)
    let canvas = ModelInput.canvas(decoded)
    #expect(checksum(canvas) == 1_646_415_332)
    let sum = ModelInput.pixels(decoded).reduce(0.0) { $0 + Double($1) * 1_020 }
    #expect(abs(sum - 1_559_841) < 1)
  }

  @Test func uniformPicturesAreNearlyConstant() {
    func isEven(_ width: Int, _ height: Int, _ value: (Int, Int) -> Int) -> Bool {
      ModelInput.isNearlyConstant(pattern(width: width, height: height, value))
    }
    // The black padding of wide and high pictures must not count.
    for (width, height) in [(60, 60), (90, 30), (1, 70)] {
      for gray in [0, 130, 255] { #expect(isEven(width, height) { _, _ in gray }) }
    }
    #expect(isEven(60, 60) { x, y in 200 + (x + y) % 9 }, "noise")
    #expect(isEven(60, 60) { x, y in x == 9 && y == 9 ? 255 : 0 }, "one hot pixel")
    #expect(!isEven(60, 60) { x, _ in x }, "a dark slope")
    #expect(!isEven(60, 60) { x, y in x % 20 == 9 && y > 9 && y < 50 ? 255 : 0 }, "thin lines")
  }

  private func checksum(_ image: GrayImage) -> UInt32 { crc32(image.samples.map { UInt8($0) }) }
}
