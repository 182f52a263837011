import Messages

/// How the audit treats each method. A method that is missing here is recorded under its name.
enum AuditPolicy {
  /// Status polling and the routine traffic between daemons. Such a call is recorded only if its
  /// permission is refused, or if its handler adds something to the entry.
  static let exempt: Set<String> = [
    HealthMethods.check.name,
    HealthMethods.watch.name,
    ReflectionMethods.version.name,
    ReflectionMethods.methodMetrics.name,
    ConsensusMethods.exchange.name,
    ConsensusMethods.listStateMarks.name,
    ConsensusMethods.consensusStatus.name,
    ConsensusMethods.checkJoin.name,
    SlaveCloudMethods.putShadow.name,
    SlaveCloudMethods.getShadow.name,
    SlaveCloudMethods.listShadows.name,
    SlaveCloudMethods.listBadShadows.name,
    SlaveCloudMethods.slaveStatus.name,
    SlaveCloudMethods.keepMark.name,
    MasterCloudMethods.listMasters.name,
    MasterCloudMethods.clusterStatus.name,
    MasterCloudMethods.streamChanges.name,
    ImageOwnerMethods.ownerStatus.name,
    ImageUserMethods.masterStatus.name,
    ImageUserMethods.userStatus.name,
  ]

  /// The word for auditors, and the event of the export.
  static let actions: [String: (verb: String, event: DicomEvent)] = [
    ImageUserMethods.queryImages.name: ("searched", .query),
    MasterCloudMethods.searchImages.name: ("searched", .query),
    MasterCloudMethods.fetchRegions.name: ("compared", .query),
    ImageUserMethods.getImage.name: ("opened", .sent),
    MasterCloudMethods.fetchImage.name: ("opened", .sent),
    ImageOwnerMethods.storeImage.name: ("stored", .received),
    MasterCloudMethods.putImage.name: ("stored", .received),
    ImageOwnerMethods.checkImages.name: ("checked", .query),
    MasterCloudMethods.hasImages.name: ("checked", .query),
    ImageOwnerMethods.listOwnImages.name: ("listed", .query),
    ImageUserMethods.listImages.name: ("listed", .query),
    MasterCloudMethods.listImages.name: ("listed", .query),
    MasterCloudMethods.listEndangered.name: ("listed", .query),
    MasterCloudMethods.explainImage.name: ("inspected", .read),
    ImageOwnerMethods.removeImage.name: ("removed", .deleted),
    MasterCloudMethods.deleteImage.name: ("removed", .deleted),
    SlaveCloudMethods.deleteShadows.name: ("deleted shadows", .security),
    KeyControlMethods.join.name: ("joined", .security),
    KeyControlMethods.fetchKeys.name: ("fetched keys", .security),
    KeyControlMethods.listKeys.name: ("listed keys", .security),
    AuditJournalMethods.searchAudit.name: ("read audit", .auditUsed),
    AuditJournalMethods.copyAudit.name: ("verified audit", .auditUsed),
  ]
}
