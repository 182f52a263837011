import Base
import Foundation
import ImageEncoder
import Imaging
import TestScheduling
import Testing

@testable import Similarity

/// Encoders that run as published. `make check WHAT=encoders` compares real ones with transformers.
@Suite(.computes) struct PublishedEncoderTests {
  /// The kind of file that a chest model of the hub has, at a smaller size.
  private static let cropping = """
    {"image_processor_type": "BitImageProcessor", "size": {"shortest_edge": 80}, "resample": 3,
     "crop_size": {"height": 70, "width": 70}, "do_center_crop": true,
     "image_mean": [0.53, 0.53, 0.53], "image_std": 0.26, "rescale_factor": 0.00392156862745098}
    """

  private func model(_ preprocessor: String?) throws -> EncoderModel {
    func resource(_ name: String) throws -> [UInt8] {
      let path = "Resources/tiny-encoder/\(name)"
      return Array(try Data(contentsOf: Bundle.module.bundleURL.appending(path: path)))
    }
    return try EncoderModel(
      name: "tiny",
      settings: [resource("config.json")] + (preprocessor.map { [Array($0.utf8)] } ?? []),
      weights: resource("model.safetensors"), form: .published)
  }

  @Test func theFileKeepsLayersSizeAndNormalisation() throws {
    let sizes = try EncoderModel(file: model(Self.cropping).calibrated().file).configuration
    #expect(sizes.layers == 3 && sizes.tokenCount == 26)
    #expect(
      sizes.input == .init(side: 70, scaling: .init(side: 80, stretches: false, filter: .bicubic)))
    #expect(sizes.means == [0.53, 0.53, 0.53] && sizes.deviations == [0.26, 0.26, 0.26])
    let plain = try model(#"{"size": 56, "do_normalize": false}"#).configuration
    #expect(plain.input.scaling == .init(side: 56, stretches: true, filter: .bilinear))
    #expect(sizes.input.cutsEdges && !plain.input.cutsEdges && !EncoderInput.standard.cutsEdges)
    #expect(plain.means == [0, 0, 0] && plain.deviations == [1, 1, 1])
  }

  @Test(arguments: [
    (nil, "no preprocessor_config.json"), (#"{"size": 60}"#, "patch_size"),
    (#"{"size": 14000}"#, "'size'"), (#"{"size": {"height": 56, "width": 70}}"#, "a square"),
    (#"{"size": {"shortest_edge": 56}}"#, "do_center_crop"), (#"{"resample": 0}"#, "resample"),
    (#"{"do_rescale": false}"#, "do_rescale"),
    (#"{"image_processor_type": "ConvNextImageProcessor"}"#, "image_processor_type"),
    (#"{"image_processor_type": "BitImageProcessor", "size": 56, "crop_size": 70}"#, "crop_size"),
  ])
  func stepsThatWouldNotRunAsPublishedAreRefused(steps: String?, message: String) throws {
    let error = try #require(throws: EncoderError.self) { try model(steps) }
    #expect(error.description.contains(message))
  }

  /// The references are Pillow's `resize`, and the crop of transformers.
  @Test(
    arguments: [
      (EncoderInput.Filter.bicubic, false, [89, 79, 185, 128, 105, 174, 161, 83, 114]),
      (.bilinear, true, [83, 93, 174, 134, 114, 177, 170, 115, 126]),
    ] as [(EncoderInput.Filter, Bool, [UInt8])])
  func aPictureIsScaledAndCutAsByPillow(
    filter: EncoderInput.Filter, stretches: Bool, expected: [UInt8]
  ) {
    let samples = (0..<11 * 7).map { UInt16($0 * $0 * 7 % 256) }
    let image = ShownImage(GrayImage(width: 11, height: 7, bitsPerSample: 8, samples: samples))
    let input = EncoderInput(side: 3, scaling: .init(side: 4, stretches: stretches, filter: filter))
    #expect(input.pixels(of: image) == expected + expected + expected)
  }

  @Test func aBoxKeepsItsPlaceInACutPicture() throws {
    // Of 2 x 2 patches, only the upper left one differs.
    let tokens: [Float] = [1, 0] + [0, 4] + [1, 0] + [1, 0] + [1, 0]
    let input = EncoderInput(side: 28, scaling: .init(side: 28, stretches: false, filter: .bicubic))
    let picture = try #require(EncodedPicture(tokens: tokens, width: 2)).showing(
      input, of: (200, 100))
    #expect(picture.contrast(across: 0.25..<0.5, down: 0.25..<0.5) == [-0.75, 3])
    func isCompared(x: Int) -> Bool {
      RegionQuery(.init(x: x, y: 0, width: 40, height: 40), of: (200, 100), in: picture).hasPatches
    }
    #expect(isCompared(x: 50) && !isCompared(x: 0))
  }
}
