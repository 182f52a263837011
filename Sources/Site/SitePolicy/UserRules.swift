import SiteMessages

extension MethodRule {
  /// The rules for the methods of a user's daemon.
  static let user: [MethodRule] = [
    .init(ImageUserMethods.queryImages, [.reader, .researcher, .web], .init("searched", .query)),
    .init(ImageUserMethods.keepQuery, [.reader, .researcher, .web], .init("kept a query", .query)),
    .init(ImageUserMethods.getFrame, [.reader, .researcher, .web], .init("viewed", .sent)),
    .init(
      ImageUserMethods.syncSettings, [.web], .init("changed settings", .security), isRoutine: true),
    .init(ImageUserMethods.similar, [.gateway], .init("searched", .query)),
    .init(ImageUserMethods.getFile, [.reader, .researcher, .web], .init("opened", .sent)),
    .init(
      ImageUserMethods.getHeaders, [.reader, .researcher, .web], .init("read attributes", .sent)),
    .init(ImageUserMethods.getPixels, [.reader, .researcher, .web], .init("viewed", .sent)),
    .init(
      ImageUserMethods.listSeries, [.reader, .researcher, .uploader, .web],
      .init("listed", .query)),
    .init(ImageUserMethods.completeID, [.reader, .researcher, .uploader, .web], isRoutine: true),
    .init(ImageUserMethods.siteHealth, [.reader, .uploader, .web], isRoutine: true),
    .init(
      ImageUserMethods.getGrowth, [.reader, .uploader, .admin, .operator, .web], isRoutine: true),
    .init(ImageUserMethods.userStatus, [.reader, .admin, .operator], isRoutine: true),
    .init(ImageUserMethods.listPriors, [.reader, .uploader, .web], .init("listed", .query)),
    .init(ImageUserMethods.reviewQuality, [.reader, .researcher, .web], .init("listed", .query)),
    .init(ImageUserMethods.getLists, [.reader, .researcher, .web], .init("read lists", .query)),
    .init(
      ImageUserMethods.changeList, [.reader, .researcher, .web], .init("changed a list", .updated)),
    .init(ImageUserMethods.exportLists, [.uploader], and: [.admin], .init("read lists", .query)),
    .init(
      ImageUserMethods.importList, [.uploader], and: [.admin], .init("changed a list", .updated)),
    .init(ImageUserMethods.listFindings, [.reader, .web], isRoutine: true),
    .init(ImageUserMethods.changeFinding, [.reader, .web], .init("changed a finding", .updated)),
    .init(
      ImageUserMethods.listDatasets, [.reader, .researcher, .officer, .web],
      .init("listed data sets", .query)),
    .init(
      ImageUserMethods.readDataset, [.reader, .researcher, .officer, .web],
      .init("read a data set", .query)),
    .init(
      ImageUserMethods.freezeDataset, [.reader, .researcher, .web],
      .init("froze a data set", .updated)),
    .init(
      ImageUserMethods.deleteDataset, [.reader, .researcher, .officer, .web],
      .init("deleted a data set", .deleted)),
  ]
}
