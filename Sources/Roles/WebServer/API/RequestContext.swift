import Base
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// A request of a person who is logged in.
final class RequestContext: Sendable {
  let web: WebContext
  let login: WebLogin
  let request: HTTPRequest
  /// The parts of the path that the route has in braces.
  let names: [String]
  let site: Site
  /// The names of the DICOMweb parameters that the handler has ignored.
  let ignoredParameters = Locked<Set<String>>([])
  private let memory = Locked<AdmissionPass?>(nil)

  init(
    web: WebContext, login: WebLogin, request: HTTPRequest, names: [String], site: Site? = nil
  ) throws(Problem) {
    guard let person = login.identity else { throw Problem(401, "The login names nobody.") }
    self.web = web
    self.login = login
    self.request = request
    self.names = names.map(\.withoutOuterBlanks)
    self.site = site ?? web.site.client(for: person, purpose: login.purpose)
  }

  /// Returns the query of the URL. An unknown name is an error, because a mistyped filter would
  /// select everything.
  func parameters(_ known: [String]) throws(Problem) -> Parameters {
    try Parameters(request.query, known: known)
  }

  /// Stops a long request whose login has been revoked.
  func requireLogin() throws(Problem) {
    guard web.logins.lasts(login), login.kind != .studyLink || web.siteLogins.isFresh else {
      throw Problem(401, "The login has ended.")
    }
  }

  /// Returns the id in the path.
  func id(bytes count: Int = FileID.byteCount) throws(Problem) -> [UInt8] {
    guard let id = [UInt8](hex: names[0]), id.count == count else {
      throw Problem(404, "An id has \(2 * count) hexadecimal digits.")
    }
    return id
  }

  /// Reads the whole body. Its memory stays reserved until the request ends.
  ///
  /// - Parameter growth: how many times larger the body is when it has been parsed.
  func bodyBytes(maximum: Int, growth: Int) async throws -> [UInt8] {
    let sizeBytes = Int(clamping: request.body.sizeBytes ?? UInt64(maximum))
    guard sizeBytes <= maximum else { throw HTTPError.tooLarge(maximum) }
    let pass = try await web.bodies.enter(sizeBytes: growth * sizeBytes, for: site.person)
    memory.withLock { $0 = pass }
    return try await request.body.collect(maximumBytes: maximum)
  }

  /// Reads the body as a JSON object with no other keys than these.
  func body(keys: [String], maximumBytes: Int = 1 << 20) async throws -> JSONFields {
    let bytes = try await bodyBytes(maximum: maximumBytes, growth: 4)
    // Each parsed value takes far more memory than its text.
    guard bytes.withUnsafeBytes({ Self.separators(in: $0) }) <= Self.maximumValues else {
      throw Problem(413, "The body may have \(Self.maximumValues) values.")
    }
    do { return try JSONFields(JSONValue(parsing: bytes), keys: keys) } catch let error as JSONError
    {
      throw Problem(400, "The body is not JSON: \(error.description.shortened(toBytes: 200)).")
    }
  }

  static let largestFileBytes: UInt64 = 1 << 40
  private static let largestQueryBytes = 448 << 20
  private static let maximumValues = 110_000

  private static func separators(in text: UnsafeRawBufferPointer) -> Int {
    text.count { $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "[") || $0 == UInt8(ascii: "{") }
  }

  func releaseBody() { memory.withLock { $0.take() }?.leave() }

  /// Returns the size of a body that is a file. Throws if the size is missing or too large.
  func fileBytes(isQuery: Bool = true) throws(Problem) -> UInt64 {
    guard let sizeBytes = request.body.sizeBytes else {
      throw Problem(411, "A file needs the field Content-Length.")
    }
    // Check here, because a daemon's refusal reaches the client only after the whole body.
    guard sizeBytes <= Self.largestFileBytes else {
      throw Problem(413, "A file has at most 1 TiB.")
    }
    guard !isQuery || sizeBytes <= Self.largestQueryBytes else {
      throw Problem(
        413, "A query has at most \(Self.largestQueryBytes >> 20) MiB. Store the file first.")
    }
    return sizeBytes
  }
}
