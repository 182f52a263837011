import Base
import HashTraining
import ImageTestSupport
import Imaging
import Similarity
import TestScheduling
import Testing

/// Measures the search on a set that is small enough to compute its figures by hand.
@Suite(.computes) struct SearchEvaluationTests {
  /// Writes two classes with six patients each, and two pictures of each patient. One class is
  /// bright in its left half, and the other in its right half.
  private static func manifest(in scratch: Scratch) throws -> SearchManifest {
    var table = "path,class,group\n"
    for number in 0..<24 {
      let patient = number / 2
      let samples = (0..<64 * 64).map { at -> UInt16 in
        let isBright = at % 64 / 32 == patient % 2
        return UInt16((isBright ? 170 : 20) + (at * 31 + number * 17) % 60)
      }
      let image = GrayImage(width: 64, height: 64, bitsPerSample: 8, samples: samples)
      try scratch.write(PngEncoder.encode(image), to: "\(number).png")
      table += "\(number).png,class \(patient % 2),patient \(patient)\n"
    }
    try scratch.write(table, to: "manifest.csv")
    return try SearchManifest(folders: [scratch.path])
  }

  /// Returns a small network, and an encoder that tells the two classes apart without a mistake.
  private static func networks() throws -> SearchNetworks {
    let encoder = SearchNetworks.Encoder(
      name: "halves", version: "1", input: .init(side: 16), spread: 1
    ) {
      pixels in
      // The first pixel is in the left half.
      let isLeftBright = pixels[0] > 125
      // The noise gives each picture its own embedding.
      let noise = sha256(pixels).map { Float($0) / 1000 }
      let token = (0..<Embedding.count).map { at -> Float in
        ((at % 2 == 0) == isLeftBright ? 1 : 0) + noise[at % noise.count]
      }
      return EncodedPicture(tokens: token, width: token.count, hasClassToken: false)
    }
    return SearchNetworks(model: try TestImages.model(), encoder: encoder, cache: nil)
  }

  @Test func precisionCountsEachOtherPatientOnce() throws {
    let scratch = try Scratch()
    var effort = SearchEvaluation.Effort()
    effort.copies = 0
    let evaluation = try SearchEvaluation(
      Self.manifest(in: scratch), Self.networks(), effort, progress: { _, _, _ in })
    let result = try #require(evaluation.sets.first)
    #expect(result.pictures == 24)
    #expect(result.queries == 24)
    // Five of the eleven other patients have the query's class, and all five are in the first ten.
    #expect(abs(try #require(result.figures[.chance]) - 5.0 / 11) < 1e-9)
    #expect(result.figures[.robust] == 0.5)
    #expect(result.figures[.noLabels] == 0.5)
    #expect(result.figures[.nextTen] == 0)
    #expect(result.figures[.selfFirst] == 1)
  }

  @Test(arguments: [
    "class\na\n", "path,class\n1.png\n", "path\n../1.png\n", "path,split\n1.png,other\n",
    "path,box\n1.png,1 2 3\n",
  ])
  func anInvalidManifestIsRefused(table: String) throws {
    let scratch = try Scratch()
    try scratch.write(table, to: "manifest.csv")
    #expect(throws: PictureFolderError.self) { try SearchManifest(folders: [scratch.path]) }
  }
}
