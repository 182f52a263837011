import Base
import TestScheduling
import Testing

@testable import Similarity

@Suite(.computes) struct LabelDoubtTests {
  private var random = SplitMix64(seed: 4)

  /// A picture of one of several looks, each a block of high values.
  private mutating func picture(look: Int, label: Int, patient: Int) throws -> LabelledPicture {
    var values = [Int8](repeating: 0, count: Embedding.count)
    for at in 0..<32 { values[at] = Int8.random(in: -20...20, using: &random) }
    values[100 + 8 * look..<108 + 8 * look] = ArraySlice(repeating: 100, count: 8)
    return LabelledPicture(
      embedding: try #require(Embedding(values: values)),
      descriptor: Descriptor(
        appearance: .init(repeating: 0, count: Descriptor.appearanceBytes),
        content: .init(repeating: 0, count: Descriptor.contentBytes)),
      patient: UInt64(patient), label: label)
  }

  @Test mutating func aWrongLabelStandsOutAlsoIfAllSeriesOfItsPatientHaveIt() throws {
    var cases = try (0..<300).map { try picture(look: $0 % 3, label: $0 % 3, patient: $0) }
    cases += repeatElement(try picture(look: 2, label: 0, patient: 999), count: 3)
    let verdicts = LabelDoubts(cases, classes: 3).verdicts
    #expect(verdicts[300...].allSatisfy { $0.doubt > 0.5 && $0.suggested == 2 })
    #expect(verdicts[..<300].allSatisfy { $0.doubt < 0.05 })
  }

  @Test mutating func labelsThatPicturesDoNotShowRaiseNoDoubt() throws {
    let cases = try (0..<120).map { try picture(look: 0, label: $0 % 2, patient: $0) }
    #expect(LabelDoubts(cases, classes: 2).verdicts.allSatisfy { $0.doubt < 0.2 })
  }

  @Test mutating func aFewPicturesOfAnotherKindAreIsolatedButAGroupIsNot() throws {
    let looks = Array(repeating: 0, count: 30) + Array(repeating: 1, count: 12) + [2, 2]
    let cases = try looks.enumerated().map { try picture(look: $1, label: 0, patient: $0) }
    let isolation = Neighbourhood(cases.map(\.embedding), patients: cases.map(\.patient)).isolation
    #expect(isolation.indices.filter { isolation[$0] > 2 } == [42, 43])
  }
}
