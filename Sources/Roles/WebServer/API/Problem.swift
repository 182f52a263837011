import Base
import DicomWeb
import Enrollment
import HTTP
import Messages
import RPC
import SiteClient

/// An error of the API (RFC 9457).
struct Problem: Error, Equatable {
  let status: Int
  /// A sentence about what has happened.
  let detail: String
  /// A sentence about what to do, or empty.
  let advice: String
  /// The daemon's reason (Protos/reasons.md).
  var reason: Reason?

  private static let titles = [
    400: "Bad Request", 401: "Unauthorized", 403: "Forbidden", 404: "Not Found",
    405: "Method Not Allowed", 406: "Not Acceptable", 409: "Conflict", 411: "Length Required",
    413: "Content Too Large", 415: "Unsupported Media Type", 422: "Unprocessable Content",
    429: "Too Many Requests", 502: "Bad Gateway", 503: "Service Unavailable",
  ]
  static let askAdministrator = "Try again. If it lasts, tell your administrator."

  init(_ status: Int, _ detail: String, advice: String = "") {
    precondition(Self.titles[status] != nil, "no title for the status \(status)")
    self.status = status
    self.detail = detail
    self.advice = advice
  }

  init(_ error: any Error) {
    switch error {
    case let problem as Problem: self = problem
    case let error as TooWide:
      self.init(413, "\(error)", advice: "Name a patient, a date, or the UID of a study.")
    case let error as InvalidKey: self.init(400, "\(error).")
    case HTTPError.tooLarge(let bytes): self.init(413, "The body may have \(bytes) bytes.")
    case is HTTPError: self.init(400, "The request has broken off.", advice: "Send it again.")
    default: self.init(RPCError(answering: error))
    }
  }

  init(_ error: RPCError) {
    let text = error.message.prefix(1).uppercased() + error.message.dropFirst() + "."
    switch error.code {
    case _ where error.reason == .fileTooLarge: self.init(413, text)
    case _ where error.reason == .cannotConvert:
      self.init(406, text, advice: "Accept transfer-syntax=*.")
    case _ where error.reason == .quotaExceeded:
      self.init(409, text, advice: "Tell your administrator.")
    case _ where error.reason == .underHold:
      self.init(409, text, advice: "Only an officer can release the hold.")
    case .notFound where error.reason == .noSuchQuery:
      self.init(404, text, advice: "Drop the file on the page again.")
    case .notFound where error.reason == .notStored:
      self.init(
        404, "This case is not available.", advice: "It was removed, or you may not open it.")
    case .notFound: self.init(404, text)
    case .invalidArgument, .outOfRange: self.init(400, text)
    case .permissionDenied:
      let role = error.message.firstRange(of: "it needs the role").map {
        error.message[$0.upperBound...]
      }
      self.init(403, role.map { "This needs the role\($0)." } ?? text)
    case .failedPrecondition, .alreadyExists: self.init(409, text)
    case .resourceExhausted:
      self.init(429, "The servers are busy.", advice: "Try again in a moment.")
    // A daemon looks up unknown collections only every few seconds.
    case .unavailable where error.reason == .keysNotFresh:
      self.init(429, "The server must look up new keys.", advice: "Try again in ten seconds.")
    case .unavailable where error.reason == .notEnoughShadows:
      self.init(
        503, "Too many of the servers that store this file are down.",
        advice: Self.askAdministrator)
    case .unavailable where error.reason == .notEnoughSlaves || error.reason == .notEnoughDomains:
      self.init(
        503, "The archive cannot store files now (\(error.message)).",
        advice: Self.askAdministrator)
    case .unavailable where error.reason == .mastersUnreachable:
      self.init(
        503, "The link to the archive is down (\(error.message)).",
        advice: "Until it returns, only recently viewed cases of your own site can be opened.")
    case .unavailable, .deadlineExceeded, .cancelled, .aborted, .unauthenticated:
      self.init(
        503, "A server of SFMedIR does not answer (\(error.message)).",
        advice: Self.askAdministrator)
    default: self.init(502, text, advice: Self.askAdministrator)
    }
    reason = error.reason
  }

  var json: JSONObject {
    [
      "title": .string(Self.titles[status] ?? ""), "status": JSONValue(status),
      "detail": .string(detail), "advice": .string(advice),
      "reason": .string(reason?.rawValue ?? ""),
    ]
  }

  var response: HTTPResponse {
    var response = HTTPResponse(status: status, type: "application/problem+json", text: json.line)
    if status == 401 { response.fields["WWW-Authenticate"] = "Bearer" }
    if status == 429 || status == 503 && reason != .mastersUnreachable {
      response.fields["Retry-After"] = "1"
    }
    return response
  }

  /// Whether the next item of the same request would fail too.
  var endsRequest: Bool { [401, 403, 429, 503].contains(status) && reason != .notEnoughShadows }
}

extension Problem: RPCErrorConvertible {
  var rpcError: RPCError { RPCError(.resourceExhausted, detail) }
}

extension HTTPResponse {
  init(status: Int = 200, json: JSONObject) {
    self.init(status: status, type: "application/json", text: json.line)
  }
}

extension JSONValue {
  static func list(_ objects: [JSONObject]) -> JSONValue { .array(objects.map(JSONValue.object)) }
  static func counts(_ counts: SubjectCounts) -> JSONValue {
    .object([
      "patients": JSONValue(counts.patients), "studies": JSONValue(counts.studies),
      "series": JSONValue(counts.series), "files": JSONValue(counts.files),
    ])
  }

  static func time(_ milliseconds: UInt64) -> JSONValue {
    .string(timeText(milliseconds: milliseconds))
  }
}
