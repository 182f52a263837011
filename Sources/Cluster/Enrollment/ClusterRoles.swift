import Messages
import RPC

/// The properties of a role.
public struct RoleProfile: Sendable {
  /// The role's name in help texts.
  public let title: String
  public let program: String
  /// Select this role if the program serves several.
  public var arguments: [String] = []
  /// Daemons with a lower stage start earlier and stop later. Nil if the role has no daemon.
  public var stage: Int?
  /// The kinds of keys that the key control entity delivers to the role.
  public var keys: [KeyKind] = []
  /// The settings of a role's configuration file beside those of every daemon. Tables come last.
  public var settings: [Setting] = []

  public enum Setting: Sendable {
    case sealKey
    case codeSpaces
    case officers
    case model
    case diskReserve
    /// How masters split and repair images, and the list of slaves.
    case sharing
    /// The masters and the witness, if there are several masters.
    case voters
    case masters
    /// The DICOM port, the peers, and the daemons of the site.
    case dicom
  }
}

extension Role {
  /// The table of roles.
  ///
  /// A new role is a case of ``Role``, an entry here and its methods in the table of permissions.
  public var profile: RoleProfile {
    switch self {
    case .keyControl:
      RoleProfile(
        title: "key control entity", program: "sfmedir-kce", stage: 0,
        settings: [.sealKey, .codeSpaces, .officers])
    case .slave:
      RoleProfile(title: "slave", program: "sfmedir-scs", stage: 1, settings: [.diskReserve])
    // Masters start after the witness, because two masters need it to elect a leader.
    case .witness:
      RoleProfile(
        title: "third voter of two masters", program: "sfmedir-mcs", arguments: ["--witness"],
        stage: 2, settings: [.voters])
    case .master:
      RoleProfile(
        title: "master", program: "sfmedir-mcs", stage: 3, keys: [.threshold],
        settings: [.sharing, .voters])
    case .imageOwner:
      RoleProfile(
        title: "image owner", program: "sfmedir-mo", stage: 4, keys: [.image, .index, .identity],
        settings: [.model, .masters])
    case .imageUser:
      RoleProfile(
        title: "image user", program: "sfmedir-mu", stage: 4, keys: [.image, .index],
        settings: [.model, .masters])
    case .gateway:
      RoleProfile(title: "DICOM gateway", program: "sfmedir-pacs", stage: 5, settings: [.dicom])
    case .reader: RoleProfile(title: "searches and opens images", program: "sfmedir")
    case .uploader: RoleProfile(title: "stores, lists and removes images", program: "sfmedir")
    case .operator: RoleProfile(title: "maintains slaves and masters", program: "sfmedir")
    case .officer: RoleProfile(title: "decides about keys and members", program: "sfmedir")
    case .auditor: RoleProfile(title: "reads the audit journals", program: "sfmedir")
    }
  }

  /// The roles that have a daemon.
  public static let daemons = allCases.filter { $0.profile.stage != nil }

  /// The roles that have a daemon, in start order. The daemons of one group start together.
  public static let startOrder = Dictionary(grouping: daemons) { $0.profile.stage! }
    .sorted { $0.key < $1.key }.map(\.value)

  /// The roles that join the cluster with a token, which the key control entity makes.
  public static let joining = allCases.filter { $0 != .keyControl }
}

extension PermissionTable {
  private static let holdersOfKeys = Set(Role.allCases.filter { !$0.profile.keys.isEmpty })

  /// The roles that may call each method of the cluster.
  ///
  /// Owners and users reach neither slaves nor each other. A slave calls the key control entity
  /// only.
  public static let cluster = PermissionTable(
    [
      HealthMethods.check.name: Set(Role.allCases),
      HealthMethods.watch.name: Set(Role.allCases),
      DaemonMethods.daemonStatus.name: [.operator],
      AuditJournalMethods.searchAudit.name: [.auditor],
      AuditJournalMethods.copyAudit.name: [.auditor],

      KeyControlMethods.fetchKeys.name: holdersOfKeys,
      KeyControlMethods.returnKeys.name: holdersOfKeys,
      KeyControlMethods.listKeys.name: [.operator, .officer, .auditor],
      KeyControlMethods.copyKeyStore.name: [.operator],
      KeyControlMethods.rotateKeys.name: [.officer],
      KeyControlMethods.rewrapKeys.name: [.officer],
      KeyControlMethods.retireKeys.name: [.officer],
      KeyControlMethods.addCollection.name: [.officer],
      KeyControlMethods.addGrant.name: [.officer],
      KeyControlMethods.withdrawGrant.name: [.officer],
      KeyControlMethods.listGrants.name: [.uploader, .officer, .auditor],

      TrustMethods.report.name: Set(Role.joining),
      TrustMethods.progress.name: [.officer, .auditor],
      TrustMethods.createToken.name: [.officer],
      TrustMethods.listMembers.name: [.officer, .auditor],
      TrustMethods.revokeMember.name: [.officer],
      TrustMethods.renameMember.name: [.officer],
      TrustMethods.listDecisions.name: [.officer, .auditor],
      TrustMethods.signDecision.name: [.officer],
      TrustMethods.takeEmergencyAccess.name: [.officer],
      TrustMethods.orderErasure.name: [.officer],
      TrustMethods.listErasures.name: [.officer, .auditor],

      ModelRegistryMethods.followModels.name: [.imageOwner, .imageUser],
      ModelRegistryMethods.getModelRecord.name: [.imageOwner, .imageUser, .officer],
      ModelRegistryMethods.getModelFile.name: [.imageOwner, .imageUser, .officer],
      ModelRegistryMethods.publishModel.name: [.officer],
      ModelRegistryMethods.activateModel.name: [.officer],
      ModelRegistryMethods.rollBackModel.name: [.officer],
      ModelRegistryMethods.retireSpace.name: [.officer],
      ModelRegistryMethods.modelStatus.name: [.operator, .officer, .auditor],
      SiteModelsMethods.offerModel.name: [.operator, .officer],
      SiteModelsMethods.copyModel.name: [.operator, .officer],
      SiteModelsMethods.measureModel.name: [.operator, .officer],
      SiteModelsMethods.acceptModel.name: [.operator, .officer],

      FederationMethods.listCampaigns.name: [.imageOwner, .operator, .officer, .auditor],
      FederationMethods.describeCampaign.name: [.imageOwner, .operator, .officer, .auditor],
      FederationMethods.consent.name: [.imageOwner],
      FederationMethods.leave.name: [.imageOwner],
      FederationMethods.follow.name: [.imageOwner],
      FederationMethods.getCommonModel.name: [.imageOwner],
      FederationMethods.judge.name: [.imageOwner],
      FederationMethods.decline.name: [.imageOwner],
      FederationMethods.answer.name: [.imageOwner],
      FederationMethods.upload.name: [.imageOwner],
      FederationMethods.startCampaign.name: [.officer],
      FederationMethods.pauseCampaign.name: [.officer],
      FederationMethods.resumeCampaign.name: [.officer],
      FederationMethods.stopCampaign.name: [.officer],
      FederationMethods.exportCampaign.name: [.officer],

      ImageOwnerMethods.storeImage.name: [.uploader, .gateway],
      ImageOwnerMethods.checkImages.name: [.uploader],
      ImageOwnerMethods.labelImages.name: [.uploader],
      ImageOwnerMethods.checkInstances.name: [.uploader, .gateway],
      ImageOwnerMethods.removeImage.name: [.uploader],
      ImageOwnerMethods.restoreImage.name: [.uploader],
      ImageOwnerMethods.moveImage.name: [.uploader],
      ImageOwnerMethods.withholdPatient.name: [.uploader, .officer],
      ImageOwnerMethods.listOwnImages.name: [.uploader],
      ImageOwnerMethods.completeID.name: [.uploader],
      ImageOwnerMethods.ownerStatus.name: [.uploader, .operator],

      MemberMethods.showCampaigns.name: [.operator, .officer],
      MemberMethods.acceptCampaign.name: [.operator, .officer],
      MemberMethods.leaveCampaign.name: [.operator, .officer],
      MemberMethods.memberStatus.name: [.operator, .officer],
      MemberMethods.checkPictures.name: [.operator, .officer],

      ImageUserMethods.queryImages.name: [.reader],
      ImageUserMethods.openPage.name: [.reader],
      ImageUserMethods.similar.name: [.gateway],
      ImageUserMethods.getImage.name: [.reader],
      ImageUserMethods.listSeries.name: [.reader, .uploader],
      ImageUserMethods.completeID.name: [.reader],
      ImageUserMethods.masterStatus.name: [.operator],
      ImageUserMethods.userStatus.name: [.reader, .operator],

      PacsGatewayMethods.gatewayStatus.name: [.uploader, .operator],
      PacsGatewayMethods.retryRefused.name: [.uploader, .operator],
      PacsGatewayMethods.discardRefused.name: [.uploader],
      PacsGatewayMethods.syncDay.name: [.uploader],
      PacsGatewayMethods.sendInstance.name: [.uploader],

      MasterCloudMethods.putImage.name: [.imageOwner],
      MasterCloudMethods.hasImages.name: [.imageOwner],
      MasterCloudMethods.deleteImage.name: [.imageOwner],
      MasterCloudMethods.restoreImage.name: [.imageOwner],
      MasterCloudMethods.listRecords.name: [.imageOwner],
      MasterCloudMethods.resealImage.name: [.imageOwner],
      MasterCloudMethods.setCodes.name: [.imageOwner],
      MasterCloudMethods.countCodes.name: [.imageOwner],
      MasterCloudMethods.checkExcluded.name: [.imageOwner],
      MasterCloudMethods.setWithheld.name: [.imageOwner],
      MasterCloudMethods.searchImages.name: [.imageUser],
      MasterCloudMethods.fetchImage.name: [.imageOwner, .imageUser],
      MasterCloudMethods.streamChanges.name: [.imageUser],
      MasterCloudMethods.fetchRegions.name: [.imageUser],
      MasterCloudMethods.reportResults.name: [.imageUser],
      MasterCloudMethods.completeID.name: [.imageOwner, .imageUser, .operator],
      MasterCloudMethods.listImages.name: [.imageOwner, .imageUser],
      MasterCloudMethods.clusterStatus.name: [.imageOwner, .imageUser, .operator, .auditor],
      MasterCloudMethods.explainImage.name: [.operator],
      MasterCloudMethods.listEndangered.name: [.operator],
      MasterCloudMethods.setSlaveCondition.name: [.operator],
      MasterCloudMethods.addSlave.name: [.operator],
      MasterCloudMethods.removeSlave.name: [.operator],
      MasterCloudMethods.setQuota.name: [.operator],
      MasterCloudMethods.acceptState.name: [.operator],
      MasterCloudMethods.copyState.name: [.operator],
      MasterCloudMethods.listOwners.name: [.operator],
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
      SlaveCloudMethods.deleteShadows.name: [.master],
      SlaveCloudMethods.listShadows.name: [.master],
      SlaveCloudMethods.listBadShadows.name: [.master, .operator],
      SlaveCloudMethods.startScrub.name: [.master, .operator],
      SlaveCloudMethods.slaveStatus.name: [.master, .operator],
      SlaveCloudMethods.keepMark.name: [.master],
    ],
    open: [KeyControlMethods.join.name, KeyControlMethods.renew.name])
}
