import SiteMessages

extension MethodRule {
  /// The rules for the methods of an owner's daemon.
  static let owner: [MethodRule] = [
    .init(
      ImageOwnerMethods.store, [.uploader, .gateway, .web],
      .init("stored", .received, ifEmpty: "sent files")),
    .init(ImageOwnerMethods.history, [.uploader, .web], .init("read history", .query)),
    .init(ImageOwnerMethods.undo, [.uploader, .web], .init("undid", .updated)),
    .init(ImageOwnerMethods.checkFiles, [.uploader, .web], .init("checked", .query)),
    .init(ImageOwnerMethods.setLabels, [.uploader, .web], .init("labelled", .updated)),
    .init(ImageOwnerMethods.checkInstances, [.uploader, .gateway], .init("checked", .query)),
    .init(ImageOwnerMethods.remove, [.uploader, .web], .init("removed", .deleted)),
    .init(ImageOwnerMethods.listObjections, [.uploader], .init("listed objections", .query)),
    .init(
      ImageOwnerMethods.getPatients, [.uploader, .officer, .web], .init("listed patients", .query)),
    .init(
      ImageOwnerMethods.changePatients, [.uploader, .web], .init("changed patients", .updated)),
    .init(ImageOwnerMethods.review, [.uploader, .web], .init("reviewed", .updated)),
    .init(ImageOwnerMethods.move, [.uploader], .init("moved", .updated)),
    .init(ImageOwnerMethods.checkPixels, [.uploader, .reader, .researcher, .web], isRoutine: true),
    .init(ImageOwnerMethods.withhold, [.uploader, .officer], .init("changed consent", .updated)),
    .init(
      ImageOwnerMethods.retention, [.uploader, .officer, .auditor],
      .init("managed retention", .security)),
    .init(ImageOwnerMethods.listEntries, [.uploader, .officer], .init("listed", .query)),
    .init(ImageOwnerMethods.completeID, [.uploader], isRoutine: true),
    .init(
      ImageOwnerMethods.supportTraining, [.participant], .init("read for training", .query),
      isRoutine: true),
    .init(ImageOwnerMethods.ownerStatus, [.uploader, .admin, .operator], isRoutine: true),
  ]
}
