import Base
import DicomWeb
import HTTP
import HTTPClient
import SiteClient

/// The paths of DICOMweb (PS3.18, chapter 10). docs/reference/conformance.md describes them.
enum DicomWebRoutes {
  static let root = "/dicomweb"

  /// The CORS header fields of all answers. Any origin may ask, because every request needs a
  /// token, and a browser adds none by itself.
  static let fields = [
    "Access-Control-Allow-Origin": "*",
    "Access-Control-Expose-Headers": "Warning, Retry-After, Command-Id",
  ]
  static let preflight = [
    "Access-Control-Allow-Methods": "GET, POST",
    "Access-Control-Allow-Headers": "Authorization, Accept, Content-Type",
    "Access-Control-Max-Age": "7200",
  ]

  static var all: [Route] {
    let study = root + "/studies/{study}"
    let series = study + "/series/{series}"
    let instance = series + "/instances/{instance}"
    let searches: [(String, QueryLevel)] = [
      (root + "/studies", .study), (root + "/series", .series), (study + "/series", .series),
      (root + "/instances", .instance), (study + "/instances", .instance),
      (series + "/instances", .instance),
    ]
    var routes = searches.map { path, level in
      Route("GET \(path)") { try await SearchRequest($0, for: level).run() }
    }
    for path in [study, series, instance] {
      routes += [
        Route("GET \(path)") { try await Retrieval(context: $0).instances() },
        Route("GET \(path)/metadata") { try await Retrieval(context: $0).metadata() },
      ]
    }
    for path in [study, series, instance, instance + "/frames/{frames}"] {
      routes += [
        Route("GET \(path)/rendered") { try await Rendering(context: $0).picture(side: 4096) },
        Route("GET \(path)/thumbnail") { try await Rendering(context: $0).picture(side: 256) },
      ]
    }
    return routes + [
      Route("GET \(instance)/frames/{frames}") { try await PixelRetrieval(context: $0).frames() },
      Route("GET \(instance)/bulk/{path}") { try await BulkRetrieval($0).run() },
      Route("GET \(root)/wado") { try await URIService(context: $0).run() },
      Route("POST \(root)/session", open: { try await ViewerLogins(web: $0).logIn($1) }),
      Route("POST \(root)/studies") { try await Storage.run($0) },
      Route("POST \(study)") { try await Storage.run($0) },
    ]
  }
}

extension RequestContext {
  var library: Library { Library(site: site, memory: web.files) }

  /// The accepted media ranges, from the parameter `accept` or else from the header field.
  var accepted: [MediaType] {
    MediaType.accepted(
      by: request.query.first { $0.name == "accept" }?.value ?? request.fields["accept"])
  }

  /// The parameters that a server must not ignore, because the client would take the answer for
  /// something that it is not, such as an object without names.
  private static let refusedParameters = [
    "anonymize", "region", "presentationuid", "presentationseriesuid",
  ]

  /// Returns the known parameters of the URL, and ignores the others (PS3.18, section 8.3).
  func supportedParameters(_ known: [String]) throws(Problem) -> Parameters {
    let unknown = request.query.map(\.name).filter { !known.contains($0) }
    if let name = unknown.first(where: { Self.refusedParameters.contains($0.lowercased()) }) {
      throw Problem(400, "'\(name)' is not supported.")
    }
    ignoredParameters.withLock { $0.formUnion(unknown) }
    return try Parameters(request.query.filter { known.contains($0.name) }, known: known)
  }

  /// The warning that names the ignored parameters, or nil. A mistyped attribute widens a search.
  var parameterWarning: String? {
    let names = ignoredParameters.withLock { $0 }.subtracting([""]).sorted()
    if names.isEmpty { return nil }
    let shown = names.prefix(10).map { $0.shortened(toBytes: 64).percentEncoded }
    return "These parameters are not supported, and were ignored: \(shown.joined(separator: " "))"
      + (names.count > shown.count ? " and \(names.count - shown.count) more." : ".")
  }

  /// Throws 406 unless the client takes DICOM JSON.
  func requireJSON() throws(Problem) {
    guard accepted.contains(where: { $0.includes(Self.json) || $0.name == "application/json" })
    else { throw Problem(406, "This answer exists only as \(Self.json).") }
  }

  static let json = "application/dicom+json"

  /// Returns the URL of a study, a series or an instance.
  func url(of uids: [String]) -> String {
    zip(["studies", "series", "instances"], uids).reduce(web.settings.url + DicomWebRoutes.root) {
      "\($0)/\($1.0)/\($1.1.percentEncoded)"
    }
  }
}
