import CPage
import Cases
import HTTP

/// The files of the folder Page, which the build embeds.
enum PageFiles {
  private static let types: [Substring: String] = [
    "html": "text/html; charset=utf-8", "css": "text/css; charset=utf-8",
    "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml", "yaml": "application/yaml",
  ]

  static func response(for path: String) -> HTTPResponse? {
    let name =
      ["/": "index.html", "/api/openapi.yaml": "openapi.yaml"][path] ?? String(path.dropFirst())
    guard let type = types[name.split(separator: ".").last ?? ""], let text = sfm_page_file(name)
    else {
      return nil
    }
    let stored = String(cString: text)
    return HTTPResponse(
      type: type, text: name == "openapi.yaml" ? Attribute.describe(in: stored) : stored)
  }
}
