import Messages
import RPC

extension PermissionTable {
  private static let holdersOfKeys = Set(Role.allCases.filter { !$0.profile.keys.isEmpty })

  /// The roles that may call each method of the cluster.
  ///
  /// Owners and users can call neither slaves nor each other. A slave calls only the key control
  /// entity. When the web server calls on behalf of a person, that person needs the permission too.
  public static let cluster = PermissionTable(
    [
      HealthMethods.check.name: Set(Role.allCases),
      DaemonMethods.daemonStatus.name: [.admin, .operator],
      DaemonMethods.acknowledgeAlarms.name: [.admin, .operator],
      AuditJournalMethods.searchAudit.name: [.auditor],
      AuditJournalMethods.copyAudit.name: [.auditor],

      KeyControlMethods.fetchKeys.name: holdersOfKeys.union([.keyControl]),
      KeyControlMethods.listKeys.name: [.operator, .officer, .auditor],
      KeyControlMethods.fetchRoot.name: [.master, .keyControl],
      KeyControlMethods.rotateKeys.name: [.officer],
      KeyControlMethods.rewrapKeys.name: [.officer],
      KeyControlMethods.retireKeys.name: [.officer],
      KeyControlMethods.addCollection.name: [.officer],
      KeyControlMethods.addGrant.name: [.officer],
      KeyControlMethods.answerGrant.name: [.officer],
      KeyControlMethods.withdrawGrant.name: [.officer],
      KeyControlMethods.listGrants.name: [.uploader, .officer, .auditor],

      TrustMethods.report.name: Set(Role.allCases),
      TrustMethods.progress.name: [.master, .imageUser, .admin, .operator, .officer, .auditor],
      TrustMethods.relayAudit.name: Set(Role.daemons),
      TrustMethods.createToken.name: [.officer],
      TrustMethods.listMembers.name: [.officer, .auditor],
      TrustMethods.revokeMember.name: [.officer],
      TrustMethods.releaseNode.name: [.operator],
      TrustMethods.listDecisions.name: [.officer, .auditor],
      TrustMethods.signDecision.name: [.officer],
      TrustMethods.takeEmergencyAccess.name: [.officer],
      TrustMethods.orderErasure.name: [.officer],
      TrustMethods.listErasures.name: [.officer, .auditor, .master],

      MasterCloudMethods.putObject.name: [.imageOwner],
      MasterCloudMethods.hasFiles.name: [.imageOwner, .imageUser],
      MasterCloudMethods.commit.name: [.imageOwner, .imageUser],
      MasterCloudMethods.lookup.name: [.imageOwner],
      MasterCloudMethods.listRecords.name: [.imageOwner],
      MasterCloudMethods.readRows.name: [.imageOwner, .imageUser],
      MasterCloudMethods.setCodes.name: [.imageOwner],
      MasterCloudMethods.listRewrites.name: [.imageOwner],
      MasterCloudMethods.countCodes.name: [.imageOwner],
      MasterCloudMethods.checkExcluded.name: [.imageOwner],
      MasterCloudMethods.searchCodes.name: [.imageUser],
      MasterCloudMethods.fetchFiles.name: [.imageOwner, .imageUser],
      MasterCloudMethods.sampleObjects.name: [.imageUser],
      MasterCloudMethods.streamChanges.name: [.imageUser],
      MasterCloudMethods.fetchRegions.name: [.imageUser],
      MasterCloudMethods.reportResults.name: [.imageUser],
      MasterCloudMethods.completeID.name: [.imageOwner, .imageUser, .operator],
      MasterCloudMethods.listFiles.name: [.imageOwner, .imageUser],
      MasterCloudMethods.clusterStatus.name: [
        .imageOwner, .imageUser, .admin, .operator, .auditor,
      ],
      MasterCloudMethods.readAudit.name: [.auditor],
      MasterCloudMethods.explainObject.name: [.operator],
      MasterCloudMethods.listEndangered.name: [.operator],
      MasterCloudMethods.changeSlave.name: [.operator],
      MasterCloudMethods.setQuota.name: [.operator],
      MasterCloudMethods.listSites.name: [.operator],
      MasterCloudMethods.listMasters.name: [.imageOwner, .imageUser, .operator],
      MasterCloudMethods.upgradeCluster.name: [.operator],
      ConsensusMethods.checkJoin.name: [.master],
      ConsensusMethods.exchange.name: [.master, .witness],
      ConsensusMethods.installSnapshot.name: [.master],
      ConsensusMethods.listStateMarks.name: [.master, .operator],
      ConsensusMethods.consensusStatus.name: [.master, .witness, .operator, .auditor],
      ConsensusMethods.transferLeadership.name: [.operator],
      ConsensusMethods.changeVoters.name: [.operator],
      SlaveCloudMethods.putShadow.name: [.master],
      SlaveCloudMethods.getShadow.name: [.master],
      SlaveCloudMethods.restoreShadows.name: [.master],
      SlaveCloudMethods.deleteShadows.name: [.master],
      SlaveCloudMethods.listShadows.name: [.master],
      SlaveCloudMethods.startScrub.name: [.master, .operator],
      SlaveCloudMethods.slaveStatus.name: [.master, .operator],
      SlaveCloudMethods.putBlocks.name: [.master],
      SlaveCloudMethods.getBlock.name: [.master],
      SlaveCloudMethods.listBlocks.name: [.master],
      SlaveCloudMethods.keepMark.name: [.master],
    ],
    open: [KeyControlMethods.join.name, KeyControlMethods.renew.name])
}
