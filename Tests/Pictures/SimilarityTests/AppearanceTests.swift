import Base
import Imaging
import TestScheduling
import Testing

@testable import Similarity

/// Phantoms on the canvas of the descriptor.
enum Phantoms {
  static func picture(_ index: Int, seed: UInt64 = 77) -> GrayImage {
    Phantom.slice(seed: seed, index: index, side: 128).image.reducedTo8Bits
  }

  static func canvas(_ picture: GrayImage) -> [Float] {
    ModelInput.canvas(picture).fractions
  }

  static let noContent = [Int8](repeating: 0, count: Descriptor.contentBytes)

}

@Suite(.computes) struct AppearanceTests {
  @Test func formatMapRoundTrips() throws {
    let map = ThumbnailMap.format
    #expect(map.dimensions == 48)
    #expect(ThumbnailMap(encoded: map.encoded) == map)
    #expect(ThumbnailMap(encoded: map.encoded.dropLast()) == nil)
    var infinite = map.encoded
    infinite.replaceSubrange(0..<4, with: [0, 0, 0x80, 0x7F])
    #expect(ThumbnailMap(encoded: infinite) == nil)
  }

  /// Another map would make all stored descriptors worthless.
  @Test func formatMapNeverChanges() {
    #expect(
      sha256(ThumbnailMap.format.encoded).hex
        == "de8c22949d73cf9dd23621b83fa2d7183fa71f0671b9f67f6e52d3990f0a115e")
  }

  @Test func modifiedCopiesFindTheirOriginal() throws {
    let pictures = (0..<200).map { Phantoms.canvas(Phantoms.picture($0)) }
    var stored = DescriptorSet()
    for (number, canvas) in pictures.enumerated() {
      let query = DescriptorQuery(canvas: canvas, content: Phantoms.noContent)
      stored.append(
        DescriptorSet.Entry(
          object: RandomDescriptors.object(number), frame: 0, descriptor: query.descriptor,
          patient: UInt64(number)))
      #expect(query.descriptor.distance(to: query.descriptor) == 0)
    }
    func rank(of number: Int, _ view: QueryView) -> Int? {
      let changed = Thumbnail.changed(pictures[number], by: view).map { min(1, 1.2 * $0 + 0.05) }
      let query = DescriptorQuery(canvas: changed, content: Phantoms.noContent)
      return stored.nearest(200, oneFor: .patient, to: query).firstIndex {
        $0.object == RandomDescriptors.object(number)
      }
    }
    for number in stride(from: 0, to: 200, by: 7) {
      #expect(rank(of: number, QueryView(degrees: 3)) == 0, "phantom \(number)")
      #expect(rank(of: number, QueryView(right: 4)) == 0, "phantom \(number)")
      // Phantoms of a class differ little except in their pose, so another one may be closer.
      let both = rank(of: number, QueryView(degrees: 3, right: 2, down: -1)) ?? 200
      #expect(both < 20, "phantom \(number)")
    }
  }

  /// A rotation beyond the tolerance of the map is compensated by one of the query's views.
  @Test func viewsCompensateARotation() {
    let canvas = Phantoms.canvas(Phantoms.picture(3))
    let stored = DescriptorQuery(canvas: canvas, content: Phantoms.noContent).descriptor
    let turned = DescriptorQuery(
      canvas: Thumbnail.changed(canvas, by: QueryView(degrees: 8)), content: Phantoms.noContent)
    var set = DescriptorSet()
    set.append(.init(object: RandomDescriptors.object(1), frame: 0, descriptor: stored, patient: 1))
    let distance = set.nearest(1, oneFor: .patient, to: turned)[0].descriptorDistance
    #expect(distance * 4 < turned.descriptor.distance(to: stored))
    let mirrored = DescriptorQuery(
      canvas: canvas.indices.map { canvas[$0 ^ 127] }, content: Phantoms.noContent)
    #expect(Likeness(distance: mirrored.distance(to: stored)) == .veryAlike)
  }

  @Test func likenessHasFourLevels() {
    #expect(Likeness(distance: 0) == .samePicture && Likeness.percent(distance: 0) == 100)
    #expect(Likeness(distance: .max / 200) == .hardlyAlike)
    let terms = stride(from: 0, to: 200_000, by: 500).map { Likeness(distance: $0) }
    let order = terms.compactMap { Likeness.allCases.firstIndex(of: $0) }
    #expect(order == order.sorted() && Set(order).count == 4)
    #expect(Likeness.percent(distance: 0, embeddings: 0.0024) == 100)
    #expect(Likeness.percent(distance: 20) == 99 && Likeness.percent(distance: 1 << 22) == 0)
  }
}
