import SiteMessages

extension MethodRule {
  /// The rules for the methods of a web server.
  static let web: [MethodRule] = [
    .init(
      WebServerMethods.makeLink, [.reader, .researcher, .uploader],
      .init("made a link", .security)),
    .init(WebServerMethods.admit, [.officer], .init("admitted logins", .security)),
    .init(WebServerMethods.endLogins, [.officer], .init("ended logins", .security)),
    .init(WebServerMethods.webStatus, [.officer, .auditor], .init("listed logins", .security)),
  ]
}
