import Base
import Cases
import Dicom
import Enrollment
import Messages
import RPC
import SiteMessages

/// The statement of `pacs proof`, while its comparison runs (docs/formats/proof.md).
struct Proof: Sendable {
  /// Returns the gateway's present certificate, key and authority.
  typealias Signer = @Sendable () -> Credentials

  struct Counts: Sendable {
    var studies = 0
    var series = 0
    var objects = 0

    mutating func add(_ other: Counts) {
      studies += other.studies
      series += other.series
      objects += other.objects
    }

    fileprivate var json: JSONValue {
      .object([
        "studies": JSONValue(studies), "series": JSONValue(series), "objects": JSONValue(objects),
      ])
    }
  }

  /// The sums of one day, or of several.
  struct Row: Sendable {
    var listed = Counts()
    var readable = Counts()
    var isComplete = true

    mutating func add(_ other: Row) {
      listed.add(other.listed)
      readable.add(other.readable)
      isComplete = isComplete && other.isComplete
    }
  }

  struct Entry: Sendable {
    let day: Int?
    /// The Study Instance UID, or empty if it must not be named.
    let study: String
    let difference: Difference
  }

  let request: ComparePacsRequest
  let pacs: PACSPeer
  let gateway: Identity
  let person: String
  private let signer: Signer
  /// When the comparison has begun, before any stop.
  var beganAt = Runtime.clock.wallTime()
  /// The rows by day. Nil stands for the studies without a valid date.
  private(set) var rows: [Int?: Row] = [:]
  private(set) var gaps: [ListingGap] = []
  /// Why the comparison has ended early, or nil if it has not.
  var interruption: String?
  /// The length at which the PACS has cut its lists of studies, or nil if it has not.
  var listLimit: Int?
  /// The keys by which it was then searched for studies without a date.
  var sweptKeys: [TextKey] = []
  /// The time after which each study was listed, or nil if the comparison has ended early.
  var listedAgainAt: Timestamp?
  private(set) var objectsByCause: [Difference.Cause: Int] = [:]
  private(set) var ownAnswers = 0
  /// The number of objects whose contents equal those in the PACS.
  private(set) var compared = 0
  /// The number of those that the archive had in a former version.
  private(set) var corrected = 0
  private var faults: [Entry] = []
  private var accepted: [Entry] = []
  private var erasedByDay: [Int?: Int] = [:]
  /// The number of differences that are counted, but not named.
  private(set) var omitted = 0
  /// The number of UIDs that the lists of faults and of accepted differences may still take.
  private var room = (faults: 200_000, accepted: 100_000)

  private static let pieceBytes = 256 << 10

  init(
    _ request: ComparePacsRequest, of pacs: PACSPeer, by gateway: Identity, for person: String,
    signer: @escaping Signer
  ) {
    self.request = request
    self.pacs = pacs
    self.gateway = gateway
    self.person = person
    self.signer = signer
  }

  mutating func add(_ outcomes: [StudyOutcome], _ new: [ListingGap]) {
    gaps += new
    for gap in new { rows[gap.day, default: Row()].isComplete = false }
    for outcome in outcomes {
      rows[outcome.day, default: Row()].add(
        Row(
          listed: Counts(
            studies: outcome.studies, series: outcome.series, objects: outcome.objects),
          readable: Counts(
            studies: outcome.readableStudies, series: outcome.readableSeries,
            objects: outcome.readable),
          isComplete: outcome.faults.isEmpty))
      ownAnswers += outcome.ownAnswers
      compared += outcome.compared
      corrected += outcome.corrected
      for difference in outcome.differences { add(difference, of: outcome) }
    }
  }

  private mutating func add(_ difference: Difference, of outcome: StudyOutcome) {
    objectsByCause[difference.cause, default: 0] += difference.count
    // A proof outlasts an erasure, so it must not name what was erased.
    guard difference.cause != .erased else {
      erasedByDay[outcome.day, default: 0] += difference.count
      return
    }
    let entry = Entry(day: outcome.day, study: outcome.uid, difference: difference)
    let size = 3 + difference.instances.count
    if difference.cause.isAccepted, size <= room.accepted {
      room.accepted -= size
      accepted.append(entry)
    } else if !difference.cause.isAccepted, size <= room.faults {
      room.faults -= size
      faults.append(entry)
    } else {
      omitted += 1
    }
  }

  var total: Row { rows.values.reduce(into: Row()) { $0.add($1) } }

  var verdict: ProofVerdict {
    ProofVerdict(
      hasFaults: interruption != nil || !total.isComplete,
      comparesContents: request.comparesContents)
  }

  /// The differences. Those that keep the archive from being complete come first.
  var entries: [Entry] {
    let erased = erasedByDay.sorted { $0.key ?? .max < $1.key ?? .max }.map {
      Entry(day: $0.key, study: "", difference: Difference(cause: .erased, count: $0.value))
    }
    return faults + accepted + erased
  }

  /// What the verdict says nothing about.
  var notCompared: [String] {
    let ofLists = [
      "the contents of the files: a correction of pixels that keeps the UIDs does not show",
      "attributes that the PACS lists as empty, and all but these: \(ListedValues.all)",
    ]
    let ofContents = [
      "a change of contents after \(timeText(beganAt)) that no list shows",
      "the exact pixels, if the PACS sends a lossy or damaged copy of a better stored file",
    ]
    var items = request.comparesContents ? ofContents : ofLists
    items += [
      "what the PACS does not show to this gateway",
      "what the PACS has got or changed after \(timeText(listedAgainAt ?? beganAt))",
    ]
    if let listLimit, !sweptKeys.isEmpty {
      items.append(
        "undated studies that no question finds, because the PACS lists only \(listLimit) at once:"
          + " those without \(sweptKeys.map(\.name).joined(separator: " and ")), and those with"
          + " further empty values among more than \(listLimit) of one patient")
    }
    if objectsByCause[.listedDifferently] != nil, !request.comparesContents {
      items.append("the PACS's files of a series that it lists differently, except for one")
    }
    return items
  }

  var summary: String {
    "\(pacs.title): \(verdict.headline.lowercased()), \(total.readable.objects) of"
      + " \(total.listed.objects) objects"
  }

  /// Returns a day as YYYY-MM-DD, or an empty text for nil.
  static func date(_ day: Int?) -> String {
    guard let text = day.map({ CalendarDay(number: $0).text }) else { return "" }
    return "\(text.prefix(4))-\(text.dropFirst(4).prefix(2))-\(text.suffix(2))"
  }

  /// Returns the statement, its page and its signature as replies.
  func signed() throws -> [ComparePacsReply] {
    let credentials = signer()
    guard let key = SigningKey(pem: credentials.privateKeyPEM),
      let own = Certificate(pem: credentials.certificatePEM),
      let authority = Certificate(pem: credentials.authorityPEM)
    else { throw RPCError(.internalError, "the gateway's certificate cannot be read") }
    let now = Runtime.clock.wallTime()
    let fingerprint = sha256(authority.der).hex
    let page = Array(ProofPage(self, finishedAt: now, authority: fingerprint).html.utf8)
    var object = json
    object["finished_at"] = .string(timeText(now))
    object["finished_at_milliseconds"] = JSONValue(now.milliseconds)
    object["authority_sha256"] = .string(fingerprint)
    object["page_sha256"] = .string(sha256(page).hex)
    let statement = Array((object.line + "\n").utf8)
    func pieces(_ bytes: [UInt8]) -> [[UInt8]] {
      stride(from: 0, to: bytes.count, by: Self.pieceBytes).map {
        Array(bytes[$0...].prefix(Self.pieceBytes))
      }
    }
    let certificates = [own, authority].map { $0.pem.hasSuffix("\n") ? $0.pem : $0.pem + "\n" }
    return pieces(statement).map { ComparePacsReply(statement: $0) }
      + pieces(page).map { ComparePacsReply(page: $0) }
      + [
        ComparePacsReply(
          signature: key.signature(for: statement), certificates: certificates.joined())
      ]
  }

  var json: JSONObject {
    let total = total
    var causes = JSONObject()
    for cause in Difference.Cause.allCases {
      if let count = objectsByCause[cause] { causes[cause.rawValue] = JSONValue(count) }
    }
    let days = rows.sorted { $0.key ?? .max < $1.key ?? .max }.map { day, row -> JSONValue in
      .object([
        "date": .string(Self.date(day)), "complete": .bool(row.isComplete),
        "listed": row.listed.json, "readable": row.readable.json,
      ])
    }
    let open = gaps.map { gap -> JSONValue in
      .object(["date": .string(Self.date(gap.day)), "text": .string(gap.text)])
    }
    return [
      "type": "proof", "format": 1, "complete": .bool(verdict == .complete),
      "verdict": .string(verdict.rawValue), "contents_compared": .bool(request.comparesContents),
      "compared_objects": JSONValue(compared), "corrected_objects": JSONValue(corrected),
      "cluster": .string(gateway.cluster), "site": .string(gateway.site),
      "gateway": .string(gateway.node), "pacs": .string(pacs.title),
      "pacs_address": .string("\(pacs.address)"), "requested_by": .string(person),
      "since": .string(Self.date(PACSStudy.day(of: request.since))),
      "until": .string(Self.date(PACSStudy.day(of: request.until))),
      "with_undated": .bool(!request.withoutUndated), "bytes_read": .bool(request.readsContent),
      "began_at": .string(timeText(beganAt)), "listed": total.listed.json,
      "readable": total.readable.json, "own_answers": JSONValue(ownAnswers),
      "objects_by_cause": .object(causes), "interruption": .string(interruption ?? ""),
      "list_limit": JSONValue(listLimit ?? 0), "gaps": .array(open),
      "not_compared": JSONValue(notCompared),
      "differences": .array(entries.map(\.json)),
      "omitted_differences": JSONValue(omitted), "days": .array(days),
    ]
  }
}

extension Proof.Entry {
  fileprivate var json: JSONValue {
    .object([
      "cause": .string(difference.cause.rawValue), "accepted": .bool(difference.cause.isAccepted),
      "text": .string(difference.text), "date": .string(Proof.date(day)),
      "study_uid": .string(study), "series_uid": .string(difference.series),
      "objects": JSONValue(difference.count), "instance_uids": JSONValue(difference.instances),
    ])
  }
}
