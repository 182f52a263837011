import Base
import Dicom
import ImagePipeline
import Messages
import TestScheduling
import Testing

@testable import Catalogue
@testable import ImageUser

@Suite(.calls) struct FindingTests {
  @Test func beginningsAndSynonymsFindACase() async throws {
    let fixture = try UserFixture()
    try await fixture.store(scan(1, patient: 1, [.patientName: "Meier^Anna", .bodyPart: "THORAX"]))
    try await fixture.store(
      scan(2, patient: 2, [.accession: "ZX4711", .bodyPart: "CHEST", .sex: "0000"]))
    for (text, found) in ["mei": ["ID-1"], "zx4": ["ID-2"], "id-2": ["ID-2"], "eier": []] {
      #expect(try await fixture.patients(SeriesFilter(find: text)) == found, "\(text)")
    }
    #expect(try await fixture.patients(SeriesFilter(bodyParts: ["thorax"])).count == 2)
    #expect(try await fixture.patients(SeriesFilter(sexes: ["0000"])).isEmpty)
    await fixture.stop()
  }

  @Test func termsFollowTheOrderWithinEachGroup() {
    let file = CatalogueFile(
      object: ObjectID(marking: Array(1...16)), number: 0, entry: FileEntry(), isPartial: false)
    let terms: [(group: String, term: Messages.Likeness)] = [
      ("a", .alike), ("a", .hardlyAlike), ("b", .alike), ("a", .alike),
    ]
    var ranking = Ranking(candidates: terms.map { .init(file: file, likeness: $1, group: $0) })
    ranking.alignTermsWithOrder()
    #expect(ranking.candidates.map(\.likeness) == [.alike, .hardlyAlike, .alike, .hardlyAlike])
  }

  @Test func manyChangesGetTheirCheckpointSooner() {
    var pace = CheckpointPace()
    let start = Instant.now
    pace.noteCheckpoint(from: start, to: start + .seconds(10))
    for (seconds, due) in [20: [], 60: [300_000], 300: [3000, 300_000]] {
      let found = [10, 3000, 300_000].filter {
        pace.isDue(changes: $0, isBroken: false, at: start + .seconds(seconds))
      }
      #expect(found == due)
    }
  }

  @Test(arguments: [[], [7], [3, 3, 0, .max, 1, 2, 3], Array(1...200)] as [[UInt32]])
  func runLengthsLoseNothing(numbers: [UInt32]) {
    let summary = ObjectSummary(instanceNumbers: numbers, places: SlicePlaces(positions: numbers))
    #expect(RunLengths.unpacked(RunLengths.packed(summary)) == summary)
    #expect(RunLengths.packed(summary).instanceNumbers.count <= 14)
  }
}
