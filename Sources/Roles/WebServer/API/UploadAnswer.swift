import Base
import Cases
import Enrollment
import HTTP
import Messages
import SiteClient
import SiteMessages

/// Collects the outcomes of the files of one upload.
struct UploadAnswer {
  struct File {
    /// The position of the file in the request, from 0.
    let index: Int
    let name: String
  }

  private enum Outcome: String {
    case stored
    case alreadyStored = "already_stored"
    case unpacked, dropped, skipped, damaged, failed

    init(_ reply: StoreReply) {
      switch reply.verdict {
      case .failed: self = .failed
      case .noPicture: self = .skipped
      case .dropped: self = .dropped
      case .unpacked: self = .unpacked
      case .stored: self = reply.damageNote == nil ? .stored : .damaged
      case .alreadyStored: self = reply.damageNote == nil ? .alreadyStored : .damaged
      }
    }
  }

  static let maximumBytes = 48 << 20

  /// The outcome of each file as JSON text, which takes far less memory than JSON values.
  private var rows: [(index: Int, json: String)] = []
  private var sizeBytes = 0
  private var outcomes: Set<Outcome> = []
  private var hasOverruled = false
  private var subjects: Set<Subject> = []
  /// A failure that is not the fault of its file.
  private var refusal: Problem?

  mutating func add(_ reply: StoreReply, for file: File) throws(Problem) {
    let outcome = Outcome(reply)
    var json = Self.ids(of: reply)
    json["index"] = JSONValue(file.index)
    json["name"] = .string(file.name)
    json["inner_path"] = .string(reply.innerPath)
    json["outcome"] = .string(outcome.rawValue)
    json["no_case"] = .string(reply.noCase)
    json["remarks"] = JSONValue(Self.remarks(on: reply))
    json["reason"] = .string(reply.failure?.reasonName ?? reply.droppedReason)
    hasOverruled = hasOverruled || reply.isOverruled
    if let failure = reply.failure {
      let problem = Problem(failure.error)
      json["problem"] = .object(problem.json)
      if problem.endsRequest { refusal = problem }
    } else if reply.verdict.isKept {
      subjects.formUnion(reply.subjectIDs.compactMap(Subject.init))
    }
    outcomes.insert(outcome)
    let text = json.line
    rows.append((file.index, text))
    sizeBytes += text.utf8.count
    guard sizeBytes <= Self.maximumBytes else {
      throw Problem(413, "The request has too many files.", advice: "Send them in parts.")
    }
  }

  /// Returns the answer to the upload. Its status is 422 if a picture is damaged or missing, or if
  /// there was no picture at all.
  func response(command: CommandID) throws(Problem) -> HTTPResponse {
    if let refusal { throw refusal }
    let hasSucceeded =
      outcomes.isDisjoint(with: [.damaged, .failed]) && !hasOverruled
      && !outcomes.isSubset(of: [.skipped, .unpacked])
    let counts = SubjectCounts(
      patients: count(.patient), studies: count(.study), series: count(.series), files: count(.file)
    )
    let files = rows.sorted { $0.index < $1.index }.map(\.json).joined(separator: ",\n")
    return HTTPResponse(
      status: hasSucceeded ? 200 : 422, type: "application/json",
      text: #"{"command_id":"\#(command)","counts":\#(JSONValue.counts(counts).text),"#
        + #""files":[\#(files)]}"#)
  }

  static func ids(of reply: StoreReply) -> JSONObject {
    [
      "id": .string(reply.fileID.hex), "series_id": .string(reply.seriesID.hex),
      "study_id": .string(reply.studyID.hex), "patient_id": .string(reply.patientID.hex),
    ]
  }

  private func count(_ level: SubjectLevel) -> UInt64 {
    UInt64(subjects.count { $0.level == level })
  }

  private static func remarks(on reply: StoreReply) -> [String] {
    let noCase = reply.noCase
    return [
      reply.dropped, reply.damageNote ?? "", reply.staysAtSite,
      reply.removedIDs.isEmpty
        ? "" : "it replaces or rejects another copy, which 'sfmedir undo' restores",
      noCase.isEmpty || reply.damageNote != nil
        ? "" : "\(noCase), so library and searches leave it out",
    ].filter { !$0.isEmpty }
  }
}

extension StoreReply {
  /// Why the page's library and searches leave the file out, or an empty text if they do not.
  fileprivate var noCase: String { withheld ? "the patient is withheld" : metadata?.noCase ?? "" }
}
