import Base
import Imaging
import RPC

/// A search that the page can show. It keeps only the ids of its cases, so each view follows the
/// present grants and consent.
struct KeptSearch: Sendable {
  final class Case: Sendable {
    let token = SystemEntropy().bytes(16).hex
    let candidate: Ranking.Candidate
    /// Nil until the case is opened.
    let study = Locked<CaseStudy?>(nil)
    let answers = Locked<[Identity: UsageCounts.Event]>([:])

    init(_ candidate: Ranking.Candidate) { self.candidate = candidate }

    var found: CaseStudy.Slice { CaseStudy.Slice(image: candidate.image, frame: candidate.frame) }

    func path(of slice: CaseStudy.Slice) -> JSONValue {
      .string("/pictures/\(token)-\(slice.image.bytes.hex)/\(slice.frame)")
    }
  }

  /// The same for a retry. It is no secret.
  let number: String
  /// Nil for a search of the PACS, which all readers of the site may see.
  let person: Identity?
  var atMilliseconds: UInt64
  let picture: GrayImage
  let caption: String
  let notes: [String]
  let cases: [Case]

  init(_ search: CaseSearch, for person: Identity?, at now: UInt64) {
    (self.person, atMilliseconds, notes) = (person, now, search.notes)
    (picture, caption) = (search.picture.gray, search.caption)
    cases = search.cases.map { Case($0.candidate) }
    var hasher = SHA256Hasher()
    hasher.update(Array("\(person?.uri ?? "") \(search.subject.instanceUid)".utf8))
    hasher.update(picture.samples.withUnsafeBytes { Array($0) })
    hasher.update(cases.flatMap(\.candidate.image.bytes))
    number = Array(hasher.finalize().prefix(5)).hex
  }

  var json: JSONObject {
    [
      "id": .string(number), "time": JSONValue(atMilliseconds), "query": .string(caption),
      "from": .string(person?.name ?? "PACS"), "count": JSONValue(cases.count),
      "notes": .array(notes.map(JSONValue.string)),
    ]
  }
}
