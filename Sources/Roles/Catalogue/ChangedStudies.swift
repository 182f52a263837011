import Cases
import Messages
import SQLite
import SiteMessages

/// Keeps the column `study_values` of the table `series`. The values follow from the present
/// objects alone, so a removal or an erasure leaves nothing of the object that gave them.
struct ChangedStudies {
  private let engine: any IndexEngine
  /// The studies whose objects may state other values than before.
  private var studies: Set<Int64> = []

  init(_ engine: any IndexEngine) { self.engine = engine }

  mutating func insert(_ study: Int64) { studies.insert(study) }

  /// Notes an object that is about to be added. Most objects repeat the values of their series, and
  /// then the objects of the study are not read.
  mutating func insert(_ study: Int64, gaining source: StudySource, inSeries number: Int64) throws {
    if studies.contains(study) { return }
    let twin = try engine.first(
      """
      SELECT series FROM objects WHERE series = ? AND source_rank = ? AND source_values = ? LIMIT 1
      """, [.integer(number), .integer(source.rank), .blob(source.values.encoded())]
    ) { $0.integer(0) }
    if twin == nil { studies.insert(study) }
  }

  mutating func insert(studyOfSeries number: Int64) throws {
    let found = try engine.all("SELECT study FROM series WHERE number = ?", [.integer(number)]) {
      $0.integer(0)
    }
    studies.formUnion(found)
  }

  /// Chooses the values of the changed studies anew. Returns the series that have got other ones.
  mutating func choose() throws -> [Int64] {
    var outdated: [Int64] = []
    for study in studies.sorted() {
      let chosen = DatabaseValue.blob(try values(ofStudy: study)?.encoded() ?? [])
      let numbers = try engine.all(
        "SELECT number FROM series WHERE study = ? AND study_values <> ?",
        [.integer(study), chosen]
      ) { $0.integer(0) }
      if numbers.isEmpty { continue }
      try engine.run(
        "UPDATE series SET study_values = ? WHERE study = ?", [chosen, .integer(study)])
      outdated += numbers
    }
    studies = []
    return outdated
  }

  /// Returns the chosen values for a series, or nil if all files of its study agree.
  func values(ofSeries number: Int64) throws -> StudyValues? {
    let bytes = try engine.first(
      "SELECT study_values FROM series WHERE number = ?", [.integer(number)]
    ) { $0.blob(0) }
    guard let bytes, !bytes.isEmpty else { return nil }
    return try StudyValues(decoding: bytes)
  }

  private func values(ofStudy study: Int64) throws -> StudyValues? {
    let stated = try engine.all(
      """
      SELECT min(source_rank), source_values FROM series JOIN objects ON objects.series = number
      WHERE study = ? GROUP BY source_values
      """, [.integer(study)]
    ) { (rank: $0.integer(0), values: $0.blob(1)) }
    guard stated.count > 1 else { return nil }
    let sources = try stated.map {
      StudySource(rank: $0.rank, values: try StudyValues(decoding: $0.values))
    }
    return StudyValues(chosenFrom: sources)
  }
}
