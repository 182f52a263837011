import Enrollment
import LearningMessages
import LearningPolicy
import Messages
import RPC
import TestScheduling
import Testing

@Suite(.computes) struct PermissionTests {
  @Test func everyRoleMayCallExactlyItsMethods() {
    var methods: [Set<Role>: String] = [:]
    for name in registeredLearningMethods.map(\.name) {
      #expect(!PermissionTable.cluster.methods.contains(name))
      methods[PermissionTable.learning.roles(of: name), default: ""] += name.drop { $0 != "/" }
    }
    let expected: [Set<Role>: String] = [
      [.participant, .admin, .operator, .officer, .auditor]: "/ListCampaigns/DescribeCampaign",
      [.participant]: "/Consent/Leave/Follow/GetCommonModel/Judge/Decline/Answer/Upload",
      [.officer]: "/StartCampaign/PauseCampaign/ResumeCampaign/StopCampaign/ExportCampaign",
      [.admin, .officer]:
        "/ShowCampaigns/AcceptCampaign/LeaveCampaign/ParticipantStatus/MeasureModel/CheckPictures",
    ]
    #expect(methods == expected)
  }
}
