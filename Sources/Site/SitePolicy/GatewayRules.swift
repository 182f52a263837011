import SiteMessages

extension MethodRule {
  /// The rules for the methods of a gateway.
  static let gateway: [MethodRule] = [
    .init(PacsGatewayMethods.gatewayStatus, [.web, .uploader, .admin, .operator], isRoutine: true),
    .init(
      PacsGatewayMethods.retryRefused, [.web, .uploader, .admin],
      .init("retried objects", .updated)),
    .init(
      PacsGatewayMethods.discardRefused, [.web, .uploader], .init("discarded objects", .deleted)),
    .init(PacsGatewayMethods.comparePacs, [.uploader], .init("searched PACS", .query)),
    .init(PacsGatewayMethods.sendInstance, [.uploader], .init("sent to PACS", .sent)),
  ]
}
