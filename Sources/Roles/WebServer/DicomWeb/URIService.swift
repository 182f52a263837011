import Dicom
import DicomWeb
import HTTP

/// WADO-URI (PS3.18, chapter 9). It turns each request into one of WADO-RS.
struct URIService {
  let context: RequestContext

  private static let uids = ["studyUID", "seriesUID", "objectUID"]
  private static let ofPictures = [
    "rows", "columns", "frameNumber", "windowCenter", "windowWidth", "imageQuality", "annotation",
  ]
  private static let dicom = "application/dicom"

  func run() async throws -> HTTPResponse {
    let parameters = try context.supportedParameters(
      ["requestType", "contentType", "charset", "transferSyntax"] + Self.uids + Self.ofPictures)
    let names = try Self.uids.compactMap { try parameters.text($0) }
    guard try parameters.text("requestType") == "WADO", names.count == 3 else {
      throw Problem(400, "This needs requestType=WADO, studyUID, seriesUID and objectUID.")
    }
    let asksForPicture = Self.ofPictures.contains { !parameters.all($0).isEmpty }
    let syntax = try parameters.text("transferSyntax")
    let metadata = try await Resource(context: rewritten(names, [:])).instance().metadata
    let isPicture = asksForPicture || syntax == nil && metadata.width > 0 && metadata.frames == 1
    let offered =
      isPicture
      ? ["image/jpeg", "image/png", Self.dicom] : [Self.dicom, "image/jpeg", "image/png"]
    let ranges =
      try parameters.text("contentType").map { MediaType.accepted(by: $0) } ?? context.accepted
    guard let type = ranges.compactMap({ offered.first(where: $0.includes) }).first else {
      throw Problem(406, "This object exists only as \(offered.joined(separator: ", ")).")
    }
    guard type == Self.dicom ? !asksForPicture : syntax == nil else {
      throw Problem(400, "Some of the parameters do not apply to \(type).")
    }
    guard type == Self.dicom else { return try await picture(names, type, parameters) }
    guard syntax.map({ $0 == "*" || DicomUID.isValid($0) }) != false else {
      throw Problem(400, "'transferSyntax' must be a UID.")
    }
    let accept = type + (syntax.map { "; transfer-syntax=\($0)" } ?? "")
    var response = try await Retrieval(context: rewritten(names, ["accept": accept])).instances()
    response.fields["Content-Type"] = type
    return response
  }

  private func picture(_ names: [String], _ type: String, _ parameters: Parameters) async throws
    -> HTTPResponse
  {
    let sides = try ["columns", "rows"].map { try parameters.number($0, in: 1...65_535) ?? 65_535 }
    let window = try ["windowCenter", "windowWidth"].compactMap { try parameters.text($0) }
    guard window.count != 1 else { throw Problem(400, "Give both windowCenter and windowWidth.") }
    let query: [String: String?] = [
      "accept": type, "viewport": "\(sides[0]),\(sides[1])",
      "window": window.isEmpty ? nil : window.joined(separator: ","),
      "quality": try parameters.number("imageQuality", in: 1...100).map { "\($0)" },
      "annotation": try parameters.text("annotation"),
    ]
    let frame = try parameters.number("frameNumber", in: 1...1 << 31).map { ["\($0)"] } ?? []
    return try await Rendering(context: rewritten(names + frame, query.compactMapValues { $0 }))
      .picture(side: 4096)
  }

  private func rewritten(_ names: [String], _ query: [String: String]) throws -> RequestContext {
    var request = context.request
    request.query = query.map { ($0, $1) }
    return try RequestContext(
      web: context.web, login: context.login, request: request, names: names, site: context.site)
  }
}
