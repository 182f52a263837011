import Base
import TestScheduling
import Testing

@testable import Similarity

/// The first stage of a search, on pictures with six hidden dimensions.
@Suite(.computes) struct ShortlistTests {
  private typealias Entry = DescriptorSet.Entry

  /// Descriptors show two of the dimensions, so they cannot stand in for the sketches.
  private static let entries: [Entry] = {
    var random = SplitMix64(seed: 3)
    let common = (0..<Embedding.count).map { Int8($0 % 31 - 15) }
    return (0..<5000).map { number in
      let hidden = (0..<6).map { _ in Int8.random(in: -60...60, using: &random) }
      var values = common
      for at in 0..<48 { values[16 * at] = hidden[at % 6] + .random(in: -2...2, using: &random) }
      return Entry(
        object: RandomDescriptors.object(number), frame: 0,
        descriptor: Descriptor(
          appearance: (0..<48).map { hidden[$0 % 2] / 4 }[...], content: Phantoms.noContent),
        patient: UInt64(number), place: PictureProperties(series: UInt32(number)),
        embedding: number % 9 == 8 ? nil : Embedding(values: values))
    }
  }()

  private func expectExactResults(
    in entries: [Entry] = Self.entries, scope: SearchScope = SearchScope(),
    removing removed: Int = 0, isRobust: Bool = false
  ) throws {
    let parts = [Array(entries[..<4090]), Array(entries[4090...])]
    var segments = try parts.map {
      try PictureSegment(bytes: PictureSegment($0.map { [$0] }).bytes)
    }
    for run in 0..<removed { segments[0].remove(run: run) }
    let all = entries[removed...].reduce(into: DescriptorSet()) { $0.append($1) }
    var size = Shortlist.Size(forPictures: 0)
    size.blocks = 1
    size.pictures = 60
    for own in entries[..<8] {
      let query = DescriptorQuery(own.descriptor)
      let encoded = isRobust ? nil : own.embedding.map { Search.Encoded($0, spread: 1) }
      let lists = Shortlist.slots(
        in: segments, for: CandidateQuery(query, encoded, in: scope, count: 10, of: .patient),
        size: size)
      var short = DescriptorSet()
      for (number, slots) in lists.enumerated() {
        let embeddings = parts[number].compactMap(\.embedding)
        for slot in slots { short.append(segments[number].picture(at: slot) { embeddings[$0] }) }
      }
      let results = [short, all].map {
        Search($0, for: query, in: scope).nearest(
          10, oneFor: .patient, encoded: encoded, isGuarded: false
        ).matches.map(\.object)
      }
      #expect(results[0] == results[1] && results[0].count == 10 && short.count < 300)
    }
  }

  @Test(arguments: [false, true]) func aShortListHasTheResultsOfTheExactScan(isRobust: Bool) throws
  {
    try expectExactResults(removing: 5, isRobust: isRobust)
  }

  @Test func aNarrowFilterStillFillsTheList() throws {
    try expectExactResults(
      scope: SearchScope(series: (0..<100).reduce(into: SeriesSet()) { $0.insert(50 * $1) }))
  }

  @Test func onePatientCannotDisplaceAllOthers() throws {
    var entries = Self.entries
    for number in entries.indices where number % 450 != 1 { entries[number].patient = 0 }
    try expectExactResults(in: entries)
  }

  @Test func sketchesEstimateTheDistanceAlsoAmongCopies() throws {
    let query = try #require(Self.entries[0].embedding)
    for embeddings in [
      Self.entries[..<160].map(\.embedding),
      Array(repeating: Self.entries[1].embedding, count: 160),
    ] {
      let sketches = EmbeddingSketches(embeddings)
      var estimates = [Float](repeating: 0, count: 160)
      sketches.distances(to: sketches.probe(for: query), in: 0..<10, into: &estimates)
      for (exact, estimate) in zip(embeddings.map { $0?.distance(to: query) }, estimates) {
        #expect(exact.map { abs($0 - estimate) < 0.01 + 0.02 * $0 } ?? (estimate == .infinity))
      }
    }
  }
}
