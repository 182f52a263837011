import Messages

/// How the audit treats the cluster's methods. `SitePolicy` has those of a site's daemons.
enum AuditPolicy {
  /// The methods for status polling and for the routine traffic between daemons. Such a call is
  /// recorded only if its permission is refused, or if its handler adds something to the entry.
  static let exempt: Set<String> = [
    HealthMethods.check.name,
    DaemonMethods.daemonStatus.name,
    // Each closed alarm is an event.
    DaemonMethods.acknowledgeAlarms.name,
    TrustMethods.report.name,
    TrustMethods.relayAudit.name,
    TrustMethods.progress.name,
    TrustMethods.listErasures.name,
    ConsensusMethods.exchange.name,
    ConsensusMethods.listStateMarks.name,
    ConsensusMethods.consensusStatus.name,
    ConsensusMethods.checkJoin.name,
    SlaveCloudMethods.putShadow.name,
    SlaveCloudMethods.getShadow.name,
    SlaveCloudMethods.listShadows.name,
    SlaveCloudMethods.slaveStatus.name,
    SlaveCloudMethods.putBlocks.name,
    SlaveCloudMethods.getBlock.name,
    SlaveCloudMethods.listBlocks.name,
    SlaveCloudMethods.keepMark.name,
    KeyControlMethods.fetchRoot.name,
    MasterCloudMethods.listMasters.name,
    MasterCloudMethods.clusterStatus.name,
    MasterCloudMethods.streamChanges.name,
    MasterCloudMethods.sampleObjects.name,
    MasterCloudMethods.countCodes.name,
    MasterCloudMethods.listRewrites.name,
    MasterCloudMethods.checkExcluded.name,
    MasterCloudMethods.readRows.name,
    // The call that uses the whole id is recorded.
    MasterCloudMethods.completeID.name,
  ]

  /// The methods that `audit_required` never refuses, because people need them to log in, to see
  /// what fails, and to get a full disk free. Their entries wait in memory.
  static let essential: Set<String> = [
    KeyControlMethods.renew.name,
    KeyControlMethods.listKeys.name,
    ConsensusMethods.transferLeadership.name,
    SlaveCloudMethods.deleteShadows.name,
    SlaveCloudMethods.restoreShadows.name,
  ]

  /// The actions that daemons record even in an idle cluster.
  static let routine: Set<String> = [
    KeyControlMethods.fetchKeys.name,
    KeyControlMethods.renew.name,
    MasterCloudMethods.sampleObjects.name,
    SlaveCloudMethods.deleteShadows.name,
  ]

  /// The verb that auditors see and the DICOM event of the export, for each action.
  static let actions: [String: AuditAction] = [
    MasterCloudMethods.searchCodes.name: .init("searched", .query),
    MasterCloudMethods.fetchRegions.name: .init("compared", .query),
    MasterCloudMethods.fetchFiles.name: .init("opened", .sent),
    MasterCloudMethods.sampleObjects.name: .init("sampled", .read),
    MasterCloudMethods.reportResults.name: .init("opened", .sent),
    MasterCloudMethods.putObject.name: .init("stored", .received),
    MasterCloudMethods.hasFiles.name: .init("checked", .query),
    MasterCloudMethods.listFiles.name: .init("listed", .query),
    MasterCloudMethods.listEndangered.name: .init("listed", .query),
    MasterCloudMethods.explainObject.name: .init("inspected", .read),
    MasterCloudMethods.commit.name: .init("changed rows", .updated),
    MasterCloudMethods.lookup.name: .init("looked up", .query),
    MasterCloudMethods.setCodes.name: .init("re-coded", .updated),
    MasterCloudMethods.readRows.name: .init("read rows", .query),
    MasterCloudMethods.streamChanges.name: .init("indexed", .query),
    MasterCloudMethods.listRecords.name: .init("listed", .query),
    SlaveCloudMethods.deleteShadows.name: .init("deleted shadows", .security),
    SlaveCloudMethods.restoreShadows.name: .init("restored shadows", .security),
    SlaveCloudMethods.startScrub.name: .init("started a scrub", .security),
    ConsensusMethods.installSnapshot.name: .init("sent a snapshot", .security),
    ConsensusMethods.transferLeadership.name: .init("transferred leadership", .security),
    ConsensusMethods.changeVoters.name: .init("changed voters", .security),
    MasterCloudMethods.changeSlave.name: .init("changed a slave", .security),
    MasterCloudMethods.setQuota.name: .init("set a quota", .security),
    MasterCloudMethods.listSites.name: .init("listed sites", .security),
    MasterCloudMethods.upgradeCluster.name: .init("upgraded the cluster", .security),
    KeyControlMethods.join.name: .init("joined", .security),
    KeyControlMethods.fetchKeys.name: .init("fetched keys", .security),
    KeyControlMethods.listKeys.name: .init("listed keys", .security),
    KeyControlMethods.renew.name: .init("renewed", .security),
    KeyControlMethods.rotateKeys.name: .init("rotated keys", .security),
    KeyControlMethods.rewrapKeys.name: .init("closed keys", .security),
    KeyControlMethods.retireKeys.name: .init("retired keys", .security),
    KeyControlMethods.addCollection.name: .init("added collection", .security),
    KeyControlMethods.addGrant.name: .init("granted", .security),
    KeyControlMethods.answerGrant.name: .init("answered grant", .security),
    KeyControlMethods.withdrawGrant.name: .init("withdrew grant", .security),
    KeyControlMethods.listGrants.name: .init("listed grants", .security),
    TrustMethods.createToken.name: .init("made token", .security),
    TrustMethods.listMembers.name: .init("listed members", .security),
    TrustMethods.revokeMember.name: .init("revoked", .security),
    TrustMethods.releaseNode.name: .init("released node", .security),
    TrustMethods.listDecisions.name: .init("listed decisions", .security),
    TrustMethods.signDecision.name: .init("signed", .security),
    TrustMethods.takeEmergencyAccess.name: .init("took role reader", .security),
    TrustMethods.orderErasure.name: .init("ordered erasure", .security),
    AuditJournalMethods.searchAudit.name: .init("read audit", .auditUsed),
    AuditJournalMethods.copyAudit.name: .init("verified audit", .auditUsed),
    MasterCloudMethods.readAudit.name: .init("read audit", .auditUsed),
  ]
}
