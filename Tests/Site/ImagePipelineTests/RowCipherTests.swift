import Base
import ImageTestSupport
import Messages
import TestScheduling
import Testing

@testable import ImagePipeline

@Suite(.computes) struct RowCipherTests {
  private let cipher = RowCipher(site: "main", keys: TestImages.keys())
  private let series = Subject.series(SeriesID(marking: Array(0..<16)))

  private func sealed(_ labels: [Label], namesPatient: Bool = false) throws -> SealedRow {
    var row = PlainRow(labels, of: series)
    row.content.namesPatient = namesPatient
    return try cipher.commit(of: [row]).rows[0]
  }

  @Test func bothSealsCoverEachFieldOfARow() throws {
    let labels = [Label](["diagnosis": "C71"])
    let honest = try sealed(labels)
    let other = try sealed(labels)
    let key = try SiteNaming(site: "main", keys: TestImages.keys()).labelKey(of: series.bytes)
    #expect(try cipher.open(honest).content.labels == labels)
    #expect(try cipher.openShared(honest, under: key).message.labels == labels)
    let changes: [(inout SealedRow) -> Void] = [
      { $0.kind = .list }, { $0.kind = RowKind(rawValue: .max) },
      { $0.id[15] ^= 1 }, { $0.id = [] }, { $0.version += 1 }, { $0.command = other.command },
      { $0.facts?.parent = [1] }, { $0.facts?.consents = [[]] }, { $0.facts?.withheld = true },
      { $0.facts?.collection = "research" }, { $0.facts?.removed = [0] },
      { $0.facts?.deleted = true },
      { swap(&$0.sealed, &$0.shared) },
      {
        $0.sealed = other.sealed
        $0.shared = other.shared
      },
    ]
    for (number, change) in changes.enumerated() {
      var row = honest
      change(&row)
      #expect(throws: PipelineError.self, "change \(number)") { try cipher.open(row) }
      #expect(throws: PipelineError.self, "change \(number)") {
        try cipher.openShared(row, under: key)
      }
    }
    let elsewhere = RowCipher(site: "north", keys: TestImages.keys())
    #expect(throws: PipelineError.self) { try elsewhere.openShared(honest, under: key) }
  }

  /// With each number of other labels, so that some rows lie at the edge of a size.
  @Test(arguments: 0...9) func theSizeOfARowDoesNotDependOnTheDiagnosis(others: Int) throws {
    let long = [32, 64].map { String(repeating: "x", count: $0) }
    let rest = (0..<others).map { Label(key: "k\($0)", value: "v") }
    var sizes: Set<[Int]> = []
    for diagnosis in ["0", "normal", "glioblastoma", "no code at all"] + long {
      for namesPatient in [false, true] {
        let statement = [Label]([
          "diagnosis": diagnosis, "diagnosis_system": long[0], "diagnosis_source": "correction",
        ])
        let row = try sealed(statement + rest, namesPatient: namesPatient)
        sizes.insert([row.sealed.count, row.shared.count])
      }
    }
    #expect(sizes.count == 1)
  }

  @Test func upToThreeLabelsOfASeriesTakeOneSizeBelow900Bytes() throws {
    let labels = [Label](["diagnosis": "glioblastoma", "diagnosis_source": "report", "grade": "4"])
    let sizes = try (0...3).map { try sealed(Array(labels.prefix($0))).encoded().count }
    #expect(Set(sizes).count == 1 && sizes[0] < 900)
  }

  @Test func theLargestLabelsFitTheLimitOfTheMasters() throws {
    let box = PictureRegion(x: .max, y: .max, width: .max, height: .max)
    let labels = (0..<64).map { _ in
      Label(
        key: String(repeating: "k", count: 63), value: String(repeating: "v", count: 769),
        frameNumber: .max, box: box)
    }
    try labels.check()
    #expect(try sealed(labels).sealed.count <= RowLimits.sealedBytes)
  }
}
