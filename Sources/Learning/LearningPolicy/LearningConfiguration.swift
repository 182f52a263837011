import DaemonSupport
import LearningMessages
import RPC

extension CommonConfiguration {
  /// Reads the common settings of a coordinator or a participant, and adds the permissions and the
  /// audit rules for their methods.
  public static func learning(_ file: ConfigurationFile) throws -> CommonConfiguration {
    var settings = try CommonConfiguration(file)
    settings.permissions = .learning
    settings.audit.exemptMethods.formUnion([
      FederationMethods.listCampaigns.name,
      FederationMethods.describeCampaign.name,
      FederationMethods.follow.name,
      FederationMethods.getCommonModel.name,
      FederationMethods.judge.name,
      FederationMethods.decline.name,
      FederationMethods.answer.name,
      FederationMethods.upload.name,
      ParticipantMethods.participantStatus.name,
    ])
    settings.audit.actionNames = [
      ParticipantMethods.showCampaigns.name: "read terms",
      ParticipantMethods.acceptCampaign.name: "accepted terms",
      ParticipantMethods.leaveCampaign.name: "left campaign",
      ParticipantMethods.checkPictures.name: "checked pictures",
      FederationMethods.consent.name: "joined campaign",
      FederationMethods.leave.name: "left campaign",
      FederationMethods.judge.name: "objected to model",
      FederationMethods.startCampaign.name: "started campaign",
      FederationMethods.pauseCampaign.name: "paused campaign",
      FederationMethods.resumeCampaign.name: "resumed campaign",
      FederationMethods.stopCampaign.name: "stopped campaign",
      FederationMethods.exportCampaign.name: "exported model",
      ParticipantMethods.measureModel.name: "measured model",
    ]
    return settings
  }
}
