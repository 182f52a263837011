import Base
import HTTP
import SiteClient

/// The words that the recipient of a study link reads. Before the code they name nobody.
enum RecipientPages {
  static var locked: HTTPResponse {
    notice(
      status: 403, "This link is locked",
      "A wrong code was entered too often. Please ask the sender for a new link.")
  }

  /// Returns the form for the code.
  ///
  /// - Parameter problem: what was wrong with the last one.
  static func code(status: Int, _ problem: String = "") -> HTTPResponse {
    let alert: Markup = "<p class=\"problem\" role=\"alert\">\(problem)</p>"
    let content: Markup = """
      <section class="box gate">
      <h1>Medical images</h1>
      <p>Enter the code that you got separately, for example by telephone or on paper.</p>
      <form method="post">
      <label for="code"><b>Your code</b> (\(LinkCodes.digits) digits)</label>
      <input id="code" name="code" inputmode="numeric" autocomplete="one-time-code" \
      maxlength="20" required autofocus>
      \(alert.only(if: !problem.isEmpty))
      <button class="primary">Show the images</button>
      </form>
      </section>
      """
    return response(content.page(titled: "Medical images"), status: status)
  }

  /// Returns the page for any failure. It never says why a study is gone.
  static func failure(_ problem: Problem) -> HTTPResponse {
    guard problem.status == 429 || problem.status >= 500 else {
      return notice(
        status: 404, "This link does not work",
        "It may have ended, or a part of it may be missing. Please ask the sender for a new link.")
    }
    return notice(
      status: problem.status, "The images cannot be shown now", "Please try again in a few minutes."
    )
  }

  /// Returns the part of a study's page that offers its originals.
  static func offer(at path: String, bytes: UInt64, until time: Timestamp) -> Markup {
    let end = StudyPage.plainDate(String(timeText(time).prefix(10).filter(\.isNumber)))
    return """
      <section class="box">
      <form class="row" method="post" action="\(path)/close">
      <p class="gap">This link may end on \(end). To keep the images, or to give them to a \
      doctor, download them: one ZIP file of \(max(1, bytes / 1_000_000)) MB or more.</p>
      <a class="button primary" href="\(path)/download">Download</a>
      <button>Close</button>
      </form>
      </section>
      """
  }

  static func response(_ page: [UInt8], status: Int = 200) -> HTTPResponse {
    var response = HTTPResponse(status: status, type: "text/html; charset=utf-8", .bytes(page))
    response.fields["Content-Security-Policy"] =
      "default-src 'none'; img-src 'self'; form-action 'self'; frame-ancestors 'none'; "
      + Markup.contentPolicy
    return response
  }

  private static func notice(status: Int, _ title: String, _ text: String) -> HTTPResponse {
    let content: Markup = "<section class=\"box gate\"><h1>\(title)</h1><p>\(text)</p></section>"
    return response(content.page(titled: title), status: status)
  }
}
