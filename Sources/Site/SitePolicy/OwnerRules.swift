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
    .init(ImageOwnerMethods.move, [.uploader], .init("moved", .updated)),
    .init(ImageOwnerMethods.checkPixels, [.uploader, .reader, .researcher, .web], isRoutine: true),
    .init(ImageOwnerMethods.withhold, [.uploader, .officer], .init("changed consent", .updated)),
    .init(ImageOwnerMethods.completeID, [.uploader], isRoutine: true),
    .init(ImageOwnerMethods.ownerStatus, [.uploader, .admin, .operator], isRoutine: true),
    .init(ImageOwnerMethods.planUndo, [.uploader, .web], .init("read history", .query)),
    .init(ImageOwnerMethods.restore, [.uploader, .web], .init("restored", .updated)),
    .init(ImageOwnerMethods.previewLabels, [.uploader, .web], .init("previewed labels", .query)),
    .init(ImageOwnerMethods.beginLabelImport, [.uploader, .web], isRoutine: true),
    .init(ImageOwnerMethods.renewLabelImport, [.uploader, .web], isRoutine: true),
    .init(ImageOwnerMethods.finishLabelImport, [.uploader, .web], isRoutine: true),
    .init(ImageOwnerMethods.abandonLabelImport, [.uploader, .web], .init("undid", .updated)),
    .init(ImageOwnerMethods.listEntries, [.uploader], .init("listed", .query)),
    .init(ImageOwnerMethods.readDocument, [.uploader, .web, .gateway], isRoutine: true),
    .init(ImageOwnerMethods.readReport, [.uploader], .init("read a report", .read)),
    .init(
      ImageOwnerMethods.listWaitingReports, [.uploader], .init("listed waiting reports", .query)),
    .init(
      ImageOwnerMethods.listTroubledReports, [.uploader, .web],
      .init("listed waiting reports", .query)),
    .init(
      ImageOwnerMethods.dropWaitingReports, [.uploader, .web],
      .init("dropped waiting reports", .deleted)),
    .init(ImageOwnerMethods.sendResults, [.gateway], .init("labelled", .updated)),
    .init(ImageOwnerMethods.findErasureSubjects, [.uploader, .officer], .init("listed", .query)),
    .init(
      ImageOwnerMethods.exportKeptOut, [.uploader], and: [.admin],
      .init("exported erasures", .security)),
    .init(
      ImageOwnerMethods.importKeptOut, [.uploader], and: [.admin],
      .init("imported erasures", .security)),
    .init(
      ImageOwnerMethods.exportAttachments, [.uploader], and: [.admin],
      .init("exported attachments", .security)),
    .init(
      ImageOwnerMethods.exportRemovedFile, [.uploader], and: [.admin, .reader],
      .init("exported a removed file", .read)),
    .init(
      ImageOwnerMethods.importAttachments, [.uploader], and: [.admin],
      .init("imported attachments", .security)),
    .init(ImageOwnerMethods.finishImport, [.uploader], .init("finished an import", .updated)),
    .init(ImageOwnerMethods.checkBarred, [.uploader, .gateway], .init("checked", .query)),
    .init(ImageOwnerMethods.compareStudies, [.uploader, .gateway], .init("checked", .query)),
    .init(ImageOwnerMethods.doubtRefiled, [.gateway], .init("checked", .updated)),
    .init(ImageOwnerMethods.checkSpool, [.gateway], .init("checked", .query)),
    .init(ImageOwnerMethods.getBucketLag, [.uploader, .gateway], isRoutine: true),
    .init(
      ImageOwnerMethods.getPixelStatus, [.uploader, .reader, .researcher, .web], isRoutine: true),
    .init(ImageOwnerMethods.mergePatients, [.uploader, .web], .init("merged patients", .updated)),
    .init(ImageOwnerMethods.splitPatient, [.uploader, .web], .init("split a patient", .updated)),
    .init(ImageOwnerMethods.moveStudies, [.uploader, .web], .init("moved studies", .updated)),
    .init(
      ImageOwnerMethods.confirmPatients, [.uploader, .web], .init("confirmed patients", .updated)),
    .init(
      ImageOwnerMethods.confirmStudies, [.uploader, .web], .init("confirmed studies", .updated)),
    .init(
      ImageOwnerMethods.acceptStatements, [.uploader, .web],
      .init("accepted statements", .updated)),
    .init(
      ImageOwnerMethods.rejectStatements, [.uploader, .web],
      .init("rejected statements", .updated)),
    .init(
      ImageOwnerMethods.announcePatients, [.uploader, .web, .gateway],
      .init("announced changes of patients", .updated)),
    .init(
      ImageOwnerMethods.previewAnnouncements, [.uploader, .web],
      .init("previewed changes of patients", .query)),
    .init(
      ImageOwnerMethods.acceptAnnouncements, [.uploader, .web],
      .init("accepted changes of patients", .updated)),
    .init(
      ImageOwnerMethods.rejectAnnouncements, [.uploader, .web],
      .init("rejected changes of patients", .updated)),
    .init(
      ImageOwnerMethods.readWaitingStatements, [.uploader, .web],
      .init("read waiting statements", .read)),
    .init(
      ImageOwnerMethods.listReviewGroups, [.uploader, .web], and: [.reader],
      .init("read the review", .query)),
    .init(
      ImageOwnerMethods.listReviewPictures, [.uploader, .web], and: [.reader],
      .init("read the review", .query)),
    .init(
      ImageOwnerMethods.listReviewEvents, [.uploader, .web], and: [.reader],
      .init("read the review", .query)),
    .init(
      ImageOwnerMethods.decideReview, [.uploader, .web], and: [.reader], .init("reviewed", .updated)
    ),
    .init(
      ImageOwnerMethods.listRules, [.uploader, .officer, .auditor], .init("listed rules", .security)
    ),
    .init(
      ImageOwnerMethods.listHolds, [.uploader, .officer, .auditor], .init("listed holds", .security)
    ),
    .init(ImageOwnerMethods.setRule, [.officer], .init("set a rule", .security)),
    .init(ImageOwnerMethods.removeRule, [.officer], .init("removed a rule", .security)),
    .init(ImageOwnerMethods.listDue, [.officer], .init("listed what is due", .security)),
    .init(ImageOwnerMethods.confirmDate, [.officer], .init("confirmed the date", .security)),
    .init(ImageOwnerMethods.findHolds, [.officer], .init("listed holds", .security)),
    .init(ImageOwnerMethods.placeHolds, [.officer], .init("placed holds", .security)),
    .init(ImageOwnerMethods.releaseHold, [.officer], .init("released a hold", .security)),
    .init(
      ImageOwnerMethods.exportHolds, [.uploader, .officer, .auditor], and: [.admin],
      .init("exported holds", .security)),
    .init(
      ImageOwnerMethods.importHold, [.uploader, .officer, .auditor], and: [.admin],
      .init("imported a hold", .security)),
    .init(
      ImageOwnerMethods.importRule, [.uploader, .officer, .auditor], and: [.admin],
      .init("imported a rule", .security)),
    .init(ImageOwnerMethods.checkUploads, [.participant], isRoutine: true),
    .init(
      ImageOwnerMethods.checkExclusions, [.participant], .init("read for training", .query),
      isRoutine: true),
    .init(
      ImageOwnerMethods.recordTraining, [.participant], .init("read for training", .query),
      isRoutine: true),
    .init(
      ImageOwnerMethods.contributeToHead, [.participant], .init("read for training", .query),
      isRoutine: true),
  ]
}
