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
    case model
    case diskReserve
    /// How masters split and repair images, and the list of slaves.
    case sharing
    /// The masters and the witness, if there are several masters.
    case voters
    case masters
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
        settings: [.sealKey, .codeSpaces])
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
        title: "image user", program: "sfmedir-mu", stage: 4, keys: [.image, .index, .identity],
        settings: [.model, .masters])
    case .operatorTool:
      RoleProfile(title: "person at the command line", program: "sfmedir")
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
      ReflectionMethods.listMethods.name: [.operatorTool],
      ReflectionMethods.describeTypes.name: [.operatorTool],
      ReflectionMethods.methodMetrics.name: [.operatorTool],
      ReflectionMethods.version.name: [.operatorTool],
      AuditJournalMethods.searchAudit.name: [.operatorTool],
      AuditJournalMethods.copyAudit.name: [.operatorTool],
      KeyControlMethods.renew.name: Set(Role.joining),
      KeyControlMethods.fetchKeys.name: holdersOfKeys,
      KeyControlMethods.returnKeys.name: holdersOfKeys,
      KeyControlMethods.listKeys.name: [.operatorTool],
      KeyControlMethods.copyKeyStore.name: [.operatorTool],
      KeyControlMethods.rotateKey.name: [.operatorTool],
      KeyControlMethods.createToken.name: [.operatorTool],
      ImageOwnerMethods.storeImage.name: [.operatorTool],
      ImageOwnerMethods.checkImages.name: [.operatorTool],
      ImageOwnerMethods.removeImage.name: [.operatorTool],
      ImageOwnerMethods.listOwnImages.name: [.operatorTool],
      ImageOwnerMethods.ownerStatus.name: [.operatorTool],
      ImageUserMethods.queryImages.name: [.operatorTool],
      ImageUserMethods.getImage.name: [.operatorTool],
      ImageUserMethods.listImages.name: [.operatorTool],
      ImageUserMethods.masterStatus.name: [.operatorTool],
      ImageUserMethods.userStatus.name: [.operatorTool],
      MasterCloudMethods.putImage.name: [.imageOwner],
      MasterCloudMethods.hasImages.name: [.imageOwner],
      MasterCloudMethods.deleteImage.name: [.imageOwner],
      MasterCloudMethods.searchImages.name: [.imageUser],
      MasterCloudMethods.fetchImage.name: [.imageUser],
      MasterCloudMethods.streamChanges.name: [.imageUser],
      MasterCloudMethods.fetchRegions.name: [.imageUser],
      MasterCloudMethods.listImages.name: [.imageOwner, .imageUser],
      MasterCloudMethods.clusterStatus.name: [.imageOwner, .imageUser, .operatorTool],
      MasterCloudMethods.explainImage.name: [.operatorTool],
      MasterCloudMethods.listEndangered.name: [.operatorTool],
      MasterCloudMethods.setSlaveCondition.name: [.operatorTool],
      MasterCloudMethods.addSlave.name: [.operatorTool],
      MasterCloudMethods.removeSlave.name: [.operatorTool],
      MasterCloudMethods.setQuota.name: [.operatorTool],
      MasterCloudMethods.acceptState.name: [.operatorTool],
      MasterCloudMethods.copyState.name: [.operatorTool],
      MasterCloudMethods.listOwners.name: [.operatorTool],
      MasterCloudMethods.listMasters.name: [.imageOwner, .imageUser, .operatorTool],
      MasterCloudMethods.upgradeCluster.name: [.operatorTool],
      ConsensusMethods.checkJoin.name: [.master],
      ConsensusMethods.exchange.name: [.master, .witness],
      ConsensusMethods.installSnapshot.name: [.master],
      ConsensusMethods.listStateMarks.name: [.master, .operatorTool],
      ConsensusMethods.consensusStatus.name: [.master, .witness, .operatorTool],
      ConsensusMethods.transferLeadership.name: [.operatorTool],
      ConsensusMethods.changeVoters.name: [.operatorTool],
      SlaveCloudMethods.putShadow.name: [.master],
      SlaveCloudMethods.getShadow.name: [.master],
      SlaveCloudMethods.deleteShadows.name: [.master],
      SlaveCloudMethods.listShadows.name: [.master],
      SlaveCloudMethods.listBadShadows.name: [.master, .operatorTool],
      SlaveCloudMethods.startScrub.name: [.master, .operatorTool],
      SlaveCloudMethods.slaveStatus.name: [.master, .operatorTool],
      SlaveCloudMethods.keepMark.name: [.master],
    ],
    open: [KeyControlMethods.join.name])
}
