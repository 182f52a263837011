import Enrollment
import LearningMessages
import Messages
import RPC

extension PermissionTable {
  /// The table of which role may call which method: the cluster's table, extended by the methods of
  /// the coordinator and of participants.
  public static let learning = cluster.adding(
    [
      FederationMethods.listCampaigns.name: [.participant, .admin, .operator, .officer, .auditor],
      FederationMethods.describeCampaign.name: [
        .participant, .admin, .operator, .officer, .auditor,
      ],
      FederationMethods.consent.name: [.participant],
      FederationMethods.leave.name: [.participant],
      FederationMethods.follow.name: [.participant],
      FederationMethods.getCommonModel.name: [.participant],
      FederationMethods.judge.name: [.participant],
      FederationMethods.decline.name: [.participant],
      FederationMethods.answer.name: [.participant],
      FederationMethods.upload.name: [.participant],
      FederationMethods.startCampaign.name: [.officer],
      FederationMethods.pauseCampaign.name: [.officer],
      FederationMethods.resumeCampaign.name: [.officer],
      FederationMethods.stopCampaign.name: [.officer],
      FederationMethods.exportCampaign.name: [.officer],

      ParticipantMethods.showCampaigns.name: [.admin, .officer],
      ParticipantMethods.acceptCampaign.name: [.admin, .officer],
      ParticipantMethods.leaveCampaign.name: [.admin, .officer],
      ParticipantMethods.participantStatus.name: [.admin, .officer],
      ParticipantMethods.checkPictures.name: [.admin, .officer],
      ParticipantMethods.measureModel.name: [.admin, .officer],
    ],
    clusterWide: [
      FederationMethods.startCampaign.name, FederationMethods.pauseCampaign.name,
      FederationMethods.resumeCampaign.name, FederationMethods.stopCampaign.name,
      FederationMethods.exportCampaign.name,
    ])
}
