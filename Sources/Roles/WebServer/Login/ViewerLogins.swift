import Base
import HTTP
import HTTPClient
import Messages
import RPC

/// Passes a session of the page on to the site's OHIF (docs/use/dicomweb.md#ohif).
///
/// The viewer's session can only read, only by DICOMweb, and ends with that of the page.
struct ViewerLogins {
  let web: WebContext

  /// Answers with a link that opens a study in the viewer. The link works once, because a browser's
  /// history keeps it.
  func makeLink(_ context: RequestContext) async throws -> HTTPResponse {
    guard let viewer = web.settings.viewerURL else {
      throw Problem(404, "This site has no viewer.")
    }
    let own = context.site.person
    guard context.login.kind == .session,
      let person = Identity(
        cluster: own.cluster, roles: Set(own.roles).subtracting([.uploader]), node: own.node)
    else { throw Problem(403, "This needs the session of a reader or a researcher.") }
    let study = try await context.site.mainSeries(of: context.id()).dicom.studyUid
    guard !study.isEmpty else { throw Problem(409, "The viewer shows only DICOM studies.") }
    var link = context.login
    link.kind = .link
    link.person = person.uri
    link.parent = context.login.digest
    link.idToken = ""
    let secret = try await web.logins.change { try $0.add(link, at: $1) }
    await web.siteLogins.share()
    let url = "\(viewer)/viewer?StudyInstanceUIDs=\(study.percentEncoded)#login=\(secret)"
    return HTTPResponse(status: 201, json: ["url": .string(url)])
  }

  func logIn(_ request: HTTPRequest) async throws -> HTTPResponse {
    let secret = try await LoginRoutes(web: web).exchangeLink(of: request, isViewer: true).secret
    return HTTPResponse(json: ["token": .string(secret)])
  }
}
