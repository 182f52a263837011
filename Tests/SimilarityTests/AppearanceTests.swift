import Base
import Imaging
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

  /// With a bright spot of 6 x 6 pixels.
  static func withSpot(_ index: Int, x: Int, y: Int) -> GrayImage {
    let picture = picture(index)
    var samples = picture.samples
    for row in y..<y + 6 {
      for column in x..<x + 6 { samples[row * picture.width + column] = 255 }
    }
    return GrayImage(
      width: picture.width, height: picture.height, bitsPerSample: 8, samples: samples)
  }
}

@Suite struct AppearanceTests {
  @Test func formatMapRoundTrips() throws {
    let map = ThumbnailMap.format
    #expect(map.dimensions == 48)
    #expect(ThumbnailMap(encoded: map.encoded) == map)
    #expect(map.source.contains(map.encoded.hex.prefix(92)))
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
          image: RandomDescriptors.image(number), frame: 0, descriptor: query.descriptor,
          patient: UInt64(number)))
      #expect(query.descriptor.distance(to: query.descriptor) == 0)
    }
    func rank(of number: Int, _ view: QueryView) -> Int? {
      let changed = Thumbnail.changed(pictures[number], by: view).map { min(1, 1.2 * $0 + 0.05) }
      let query = DescriptorQuery(canvas: changed, content: Phantoms.noContent)
      return stored.nearest(200, oneFor: .patient, to: query).firstIndex {
        $0.image == RandomDescriptors.image(number)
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
    set.append(.init(image: RandomDescriptors.image(1), frame: 0, descriptor: stored, patient: 1))
    let distance = set.nearest(1, oneFor: .patient, to: turned)[0].distance
    #expect(distance * 4 < turned.descriptor.distance(to: stored))
    #expect(QueryView.all.count == 28)
  }

  @Test func likenessHasFourLevels() {
    #expect(Likeness(distance: 0) == .samePicture && Likeness.percent(distance: 0) == 100)
    #expect(Likeness(distance: .max / 200) == .hardlyAlike)
    let terms = stride(from: 0, to: 200_000, by: 500).map { Likeness(distance: $0) }
    let order = terms.compactMap { Likeness.allCases.firstIndex(of: $0) }
    #expect(order == order.sorted() && Set(order).count == 4)
    #expect(Likeness.percent(distance: 1) == 99 && Likeness.percent(distance: 1 << 22) == 0)
  }
}

@Suite struct PictureRegionTests {
  @Test func regionsRoundTripThroughBytes() throws {
    let regions = PictureRegions(of: Phantoms.picture(5))
    #expect(regions.bytes.count == 576 && Set(regions.bytes).count > 50)
    #expect(PictureRegions(bytes: regions.bytes) == regions)
    #expect(PictureRegions(bytes: regions.bytes.dropLast()) == nil)
    #expect(PictureRegions(bytes: [0x80] + regions.bytes.dropFirst()) == nil)
    // The second region is the middle of the upper third.
    let upper = (0..<8).flatMap { row in regions.cells[24 * row + 8..<24 * row + 16] }
    #expect(regions.bytes[64..<128].map { Int8(bitPattern: $0) } == upper)
  }

  @Test func regionsDoNotDependOnBrightnessAndContrast() {
    let picture = Phantoms.picture(5)
    let dim = GrayImage(
      width: 128, height: 128, bitsPerSample: 8, samples: picture.samples.map { 20 + $0 / 2 })
    let cells = zip(PictureRegions(of: picture).cells, PictureRegions(of: dim).cells)
    #expect(cells.allSatisfy { abs(Int($0) - Int($1)) <= 2 })
  }

  @Test(arguments: [(20, 60), (61, 30), (90, 88)]) func regionSearchFindsASmallLesion(
    x: Int, y: Int
  ) throws {
    // All phantoms are of one class, so that the anatomy is the same.
    var pictures = (0..<40).map { PictureRegions(of: Phantoms.picture(4 * $0 + 3)) }
    pictures[17] = PictureRegions(of: Phantoms.withSpot(4 * 17 + 3, x: x, y: y))
    let query = Phantoms.withSpot(4 * 50 + 3, x: x + 1, y: y - 1)
    let area = RegionQuery.Area(x: x - 4, y: y - 4, width: 14, height: 14)
    let distances = try #require(RegionQuery(area, of: query)).distances(to: pictures)
    #expect(distances.indices.min { distances[$0] < distances[$1] } == 17)
  }

  @Test func refusesAreasOutsideThePicture() {
    let picture = GrayImage(
      width: 200, height: 100, bitsPerSample: 8, samples: [UInt16](repeating: 9, count: 20_000))
    func isTaken(_ x: Int, _ y: Int, _ width: Int, _ height: Int) -> Bool {
      RegionQuery(.init(x: x, y: y, width: width, height: height), of: picture) != nil
    }
    #expect(isTaken(0, 0, 200, 100) && isTaken(199, 99, 1, 1))
    for (x, y, width, height) in [
      (0, 0, 201, 100), (0, 0, 200, 101), (200, 0, 1, 1), (-1, 0, 5, 5), (0, -1, 5, 5),
      (0, 0, 0, 5), (0, 0, 5, 0), (0, 0, -1, 5), (.max, 0, 1, 1), (1, 1, .max, 1), (1, 1, 1, .max),
      (.min, 0, .max, 1), (.max, .max, .max, .max), (.min, .min, .min, .min),
    ] { #expect(!isTaken(x, y, width, height), "\(x),\(y),\(width),\(height)") }
  }
}
