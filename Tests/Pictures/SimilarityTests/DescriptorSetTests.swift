import Base
import CKernels
import TestScheduling
import Testing

@testable import Similarity

extension SplitMix64 {
  /// The values of so many calls of `Int8.random`, which is slow without optimization.
  mutating func values(_ count: Int, in range: ClosedRange<Int8>) -> [Int8] {
    let lowest = UInt64(truncatingIfNeeded: range.lowerBound)
    let span = UInt64(range.count)
    let rejected: UInt64 = 256 % span
    var values: [Int8] = []
    while values.count < count {
      let bits: UInt64 = next()
      let product: UInt64 = (bits & 255) * span
      if product & 255 >= rejected {
        values.append(Int8(truncatingIfNeeded: lowest &+ product / 256))
      }
    }
    return values
  }
}

struct RandomDescriptors {
  var random: SplitMix64

  init(seed: UInt64) { random = SplitMix64(seed: seed) }

  /// - Parameter values: the range of each value.
  mutating func next(_ values: ClosedRange<Int8> = -127...127) -> Descriptor {
    // Include the extremes, because sums could overflow there.
    let isExtreme = Int.random(in: 0..<4, using: &random) == 0
    let numbers: [Int8] =
      isExtreme
      ? (0..<Descriptor.byteCount).map { _ in
        Bool.random(using: &random) ? values.lowerBound : values.upperBound
      } : random.values(Descriptor.byteCount, in: values)
    return Descriptor(appearance: numbers[..<48], content: Array(numbers[48...]))
  }

  static func object(_ number: Int) -> ObjectID {
    guard let id = ObjectID((0..<16).map { UInt8(truncatingIfNeeded: number >> (8 * (15 - $0))) })
    else { preconditionFailure("16 bytes are an object id") }
    return id
  }
}

@Suite(.computes) struct DescriptorSetTests {
  private static func entry(
    _ object: Int, frame: UInt32 = 0, _ descriptor: Descriptor, patient: UInt64? = nil
  ) -> DescriptorSet.Entry {
    DescriptorSet.Entry(
      object: RandomDescriptors.object(object), frame: frame, descriptor: descriptor,
      patient: patient ?? UInt64(object))
  }

  /// With these values, the distance to a descriptor of zeros is the square of `value`.
  private static func descriptor(_ value: Int8) -> Descriptor {
    Descriptor(
      appearance: ([value] + [Int8](repeating: 0, count: 47))[...],
      content: [Int8](repeating: 0, count: 16))
  }

  @Test(arguments: [1, 15, 16, 17, 4095, 4096, 4097, 8200])
  func kernelMatchesTheDistanceOfDescriptors(count: Int) {
    var random = RandomDescriptors(seed: UInt64(count))
    var set = DescriptorSet()
    let descriptors = (0..<count).map { _ in random.next() }
    for (number, descriptor) in descriptors.enumerated() {
      set.append(Self.entry(number, descriptor))
    }
    let query = random.next()
    let matches = set.nearest(count, oneFor: .picture, to: DescriptorQuery(query))
    #expect(matches.count == count)
    var expected = descriptors.enumerated().map { (query.distance(to: $1), $0) }
    expected.sort { $0 < $1 }
    #expect(matches.map(\.descriptorDistance) == expected.map(\.0))
    #expect(matches.map(\.object) == expected.map { RandomDescriptors.object($0.1) })
  }

  @Test(arguments: [1, 2, 28, 64]) func distanceIsThatOfTheNearestView(views: Int) {
    var random = RandomDescriptors(seed: UInt64(views))
    let block = Int(SFMEDIR_DESCRIPTOR_BLOCK)
    let stored = (0..<3 * block).map { _ in random.next() }
    let seen = (0..<views).map { _ in random.next() }
    let content = Array(seen[0].values[48...])
    let blocks = (0..<3).flatMap { part in
      stride(from: 0, to: 64, by: 2).flatMap { value in
        stored[part * block..<(part + 1) * block].flatMap { $0.values[value...value + 1] }
      }
    }
    var distances = [UInt32](repeating: 0, count: stored.count)
    sfmedir_descriptor_distances(
      blocks, 3, seen.flatMap { $0.values[..<48] }, views, content, &distances)
    let expected = stored.map { stored in
      seen.map { Descriptor(appearance: $0.values[..<48], content: content).distance(to: stored) }
        .min() ?? 0
    }
    #expect(distances.map { Int($0) } == expected)
  }

  @Test func contentCanAtMostTripleADistance() {
    let zeros = [Int8](repeating: 0, count: 48)
    let near = Descriptor(appearance: zeros[...], content: [Int8](repeating: 127, count: 16))
    #expect(Self.descriptor(0).distance(to: near) == 0)
    let far = Descriptor(
      appearance: ([10] + zeros.dropFirst())[...], content: [3] + [Int8](repeating: 0, count: 15))
    #expect(Self.descriptor(0).distance(to: far) == 100 + 9)
    let farther = Descriptor(
      appearance: far.values[..<48], content: [Int8](repeating: 127, count: 16))
    #expect(Self.descriptor(0).distance(to: farther) == 300)
  }

  @Test func searchReturnsEachPatientOnce() {
    var set = DescriptorSet()
    // One patient has more pictures than the first step of the search examines, all closer than
    // those of others.
    for number in 0..<5000 { set.append(Self.entry(number, Self.descriptor(1), patient: 7)) }
    for number in 0..<3 {
      set.append(
        Self.entry(6000 + number, Self.descriptor(Int8(120 - number)), patient: UInt64(number)))
    }
    let matches = set.nearest(3, oneFor: .patient, to: DescriptorQuery(Self.descriptor(0)))
    #expect(matches.map(\.patient) == [7, 2, 1])
    #expect(matches.map(\.object) == [0, 6002, 6001].map(RandomDescriptors.object))
    #expect(set.nearest(10, oneFor: .patient, to: DescriptorQuery(Self.descriptor(0))).count == 4)
    #expect(
      DescriptorSet().nearest(1, oneFor: .patient, to: DescriptorQuery(Self.descriptor(0))).isEmpty)
  }

  @Test func equalDistancesAreOrderedByImageAndFrame() {
    var set = DescriptorSet()
    for (object, frame) in [(5, 1), (3, 2), (5, 0), (3, 1), (4, 9)] as [(Int, UInt32)] {
      set.append(
        Self.entry(
          object, frame: frame, Self.descriptor(2), patient: UInt64(10 * object) + UInt64(frame)))
    }
    let matches = set.nearest(5, oneFor: .patient, to: DescriptorQuery(Self.descriptor(0)))
    #expect(matches.map(\.patient) == [31, 32, 49, 50, 51])
  }

  // MARK: - Table

  /// Every picture of a set as text, to compare sets without regard to order.
  private static func sorted(_ entries: [DescriptorSet.Entry]) -> [DescriptorSet.Entry] {
    entries.sorted { $0.object == $1.object ? $0.frame < $1.frame : $0.object < $1.object }
  }

  private static func contents(_ set: DescriptorSet) -> [DescriptorSet.Entry] {
    sorted((0..<set.count).map { set[$0] })
  }

  @Test func tableMatchesADictionary() {
    var random = RandomDescriptors(seed: 5)
    var table = DescriptorTable()
    var model: [Int: [DescriptorSet.Entry]] = [:]
    for round in 0..<12_000 {
      // The table grows beyond a chunk and shrinks, twice.
      let grows = round % 6000 < 4500
      let object = Int.random(in: 0..<4000, using: &random.random)
      if Int.random(in: 0..<10, using: &random.random) < (grows ? 9 : 1) {
        let frame = UInt32(model[object]?.count ?? 0)
        let entry = Self.entry(object, frame: frame, random.next())
        model[object, default: []].append(entry)
        table.insert(entry)
      } else {
        model[object] = nil
        table.remove(RandomDescriptors.object(object))
      }
      if round % 1500 == 0 || round == 11_999 {
        #expect(Self.contents(table.pictures) == Self.sorted(model.values.flatMap { $0 }))
      }
    }
    for object in 0..<4000 {
      #expect(table.contains(RandomDescriptors.object(object)) == (model[object] != nil))
      table.remove(RandomDescriptors.object(object))
    }
    #expect(table.pictures.count == 0)
  }

  @Test func searchesDoNotSeeLaterChanges() {
    var random = RandomDescriptors(seed: 6)
    var table = DescriptorTable()
    for number in 0..<5000 { table.insert(Self.entry(number, random.next())) }
    let before = table.pictures
    let contents = Self.contents(before)
    for number in 0..<3000 { table.remove(RandomDescriptors.object(number)) }
    for number in 9000..<9100 { table.insert(Self.entry(number, random.next())) }
    #expect(Self.contents(before) == contents)
    #expect(table.pictures.count == 2100)
  }
}
