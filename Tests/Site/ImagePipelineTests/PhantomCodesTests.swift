import DeepHash
import Foundation
import Imaging
import TestScheduling
import Testing

/// The demonstration needs a model that gives phantoms of different classes different codes, so
/// that a search by similarity finds something.
@Suite(.calls) struct PhantomCodesTests {
  private func model() throws -> HashNetwork {
    let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent()
    let file = root.appending(path: "Models/default.safetensors")
    return try HashNetwork(safetensors: [UInt8](Data(contentsOf: file)))
  }

  @Test(arguments: [UInt64(1), 7]) func nearestCodesHaveTheSameClass(seed: UInt64) throws {
    let count = 24
    let model = try model()
    let side = ModelInput.defaultSide
    let codes = try (0..<count).map { index in
      let file = Phantom.file(seed: seed, index: index, side: 128).bytes
      let pixels = ModelInput.pixels(try ImageDecoder.decode(file).image)
      return HashCode(
        outputs: try model.forward(batch: pixels, count: 1, height: side, width: side))
    }
    let label = { (index: Int) in Phantom.phantomClass(index: index) }
    var score = 0.0
    for query in 0..<count {
      let others = (0..<count).filter { $0 != query }
      let distance = { codes[query].hammingDistance(to: codes[$0]) }
      let nearest = others.filter { distance($0) == others.map(distance).min() }
      // Ties are counted proportionally.
      score += Double(nearest.count { label($0) == label(query) }) / Double(nearest.count)
    }
    #expect(score >= Double(count) * 0.8, "seed \(seed): \(score) of \(count)")
    #expect(Set(codes).count >= PhantomClass.allCases.count, "seed \(seed)")
  }
}
