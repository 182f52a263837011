import Base
import DeepHash
import Foundation
import TestScheduling
import Testing

@Suite(.computes) struct InferenceTests {
  private let height = 64
  private let width = 64

  private func defaultModel() throws -> HashNetwork {
    try HashNetwork(safetensors: Fixture.defaultModelBytes())
  }

  @Test func defaultModelHasTheSizesOfItsCard() throws {
    let model = try defaultModel()
    #expect(
      try model.configuration
        == NetworkConfiguration(
          channels: 1, depths: [1, 1, 3, 1], dims: [32, 64, 128, 256], bits: 16))
    #expect(model.layout.parameterCount == 1_179_312)
  }

  @Test func defaultModelMatchesAnIndependentProgram() throws {
    struct Expected: Decodable {
      let codes: [UInt64]
      let outputs: [[Float]]

      enum CodingKeys: String, CodingKey {
        case codes
        case outputs = "f"
      }
    }
    let expected = try JSONDecoder().decode(
      Expected.self, from: Data(Fixture.bytes("default-model.json")))
    let model = try defaultModel()
    for image in 0..<8 {
      var pixels: [Float] = []
      for y in 0..<height {
        for x in 0..<width {
          let value = (x * x * (image + 1) + y * y * 3 + x * y * (image % 3) + 41 * image) >> 4
          pixels.append(Float(value & 255) / 255)
        }
      }
      let outputs = try model.forward(batch: pixels, count: 1, height: height, width: width)
      let deviation = Deviation(outputs, from: expected.outputs[image])
      #expect(deviation.isWithinTolerance, "image \(image): \(deviation)")
      #expect(HashCode(outputs: outputs) == HashCode(bits: expected.codes[image], length: 16))
    }
  }

  @Test func batchEqualsSingleImages() throws {
    let model = try defaultModel()
    let seed: UInt64 = 11
    var generator = SplitMix64(seed: seed)
    let count = 37
    let batch = generator.pixels(count * height * width)
    let together = try model.forward(batch: batch, count: count, height: height, width: width)
    for image in 0..<count {
      let pixels = Array(batch[image * height * width..<(image + 1) * height * width])
      let alone = try model.forward(batch: pixels, count: 1, height: height, width: width)
      let deviation = Deviation(alone, from: Array(together[image * 16..<(image + 1) * 16]))
      #expect(deviation.largest <= 1e-5 && deviation.relative <= 1e-6, "seed \(seed): \(deviation)")
    }
    #expect(try model.forward(batch: [], count: 0, height: height, width: width).isEmpty)
  }

  @Test func concurrentInferenceEqualsSerial() async throws {
    let model = try defaultModel()
    let seed: UInt64 = 12
    var generator = SplitMix64(seed: seed)
    let images = (0..<8).map { _ in generator.pixels(height * width) }
    let serial = try images.map {
      try model.forward(batch: $0, count: 1, height: height, width: width)
    }
    try await withThrowingTaskGroup(of: [[Float]].self) { group in
      for _ in 0..<4 {
        group.addTask {
          try images.map { try model.forward(batch: $0, count: 1, height: height, width: width) }
        }
      }
      for try await results in group { #expect(results == serial, "seed \(seed)") }
    }
  }

  /// A model keeps its memory between calls. A new model has none yet.
  @Test func memoryAdaptsToImageSizes() throws {
    let seed: UInt64 = 13
    var generator = SplitMix64(seed: seed)
    for make in [defaultModel, { try GoldenCase("tiny-1x64x64").model }] {
      let model = try make()
      for (height, width) in [(64, 64), (100, 33), (32, 90), (64, 64), (64, 64)] {
        let pixels = generator.pixels(3 * height * width)
        #expect(
          try model.forward(batch: pixels, count: 3, height: height, width: width)
            == make().forward(batch: pixels, count: 3, height: height, width: width),
          "seed \(seed), \(height) x \(width)")
      }
    }
  }

  @Test(arguments: [(31, 64), (64, 31), (0, 0), (-4, 64), (64, 2049), (Int.max, Int.max)])
  func refusesImagesOfUnusableSize(height: Int, width: Int) throws {
    let model = try GoldenCase("tiny-1x64x64").model
    #expect(throws: NetworkError.unusableImageSize(height: height, width: width)) {
      try model.forward(batch: [], count: 0, height: height, width: width)
    }
  }

  @Test func outputZeroIsTheLowestBitOfACode() {
    let code = HashCode(outputs: [0, -1, 2, -0.0, -.ulpOfOne, .nan])
    #expect(code.bits == 0b001101)
    #expect(code.description == "101100")
    #expect(code.hammingDistance(to: HashCode(bits: 0b111111, length: 6)) == 3)
    #expect(HashCode(outputs: Array(repeating: Float(1), count: 64)).bits == .max)
  }
}
