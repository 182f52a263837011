import Enrollment
import Messages
import RPC
import SiteMessages
import SitePolicy
import TestScheduling
import Testing

@Suite(.calls) struct ClusterRolesTests {
  private func mayCall(_ method: String) throws -> Set<Role> {
    Set(
      try Role.allCases.filter { role in
        let caller = try #require(Identity(cluster: "test", role: role, node: "n"))
        return PermissionTable.site.refusal(of: method, to: caller) == nil
      })
  }

  @Test func rolesStartAfterTheRolesThatTheyCall() throws {
    #expect(Role.startOrder.first == [.keyControl])
    let order: [Role] = [.keyControl, .slave, .witness, .master, .imageOwner]
    let places = try order.map { role in
      try #require(Role.startOrder.firstIndex { $0.contains(role) })
    }
    #expect(places == places.sorted() && Set(places).count == order.count)
    #expect(Role.startOrder.joined().count == Role.allCases.count - Role.people.count)
    #expect(!Role.daemons.contains(.operator))
  }

  /// The roles, and the methods that exactly these roles may call.
  private static let expected = """
    kce mo mcs witness scs mu gateway web reader uploader admin operator officer auditor: \
    Check Join
    kce mo mcs witness scs mu gateway web reader uploader admin operator officer auditor: Renew
    kce mo mcs witness scs mu gateway web reader uploader admin operator officer auditor: Report
    mo: PutObject Lookup ListRecords
    kce mo mcs mu: FetchKeys
    kce mcs: FetchRoot
    mo: SetCodes CountCodes ListRewrites
    mo mu: MasterCloud/ListFiles FetchFiles HasFiles Commit ReadRows
    mo mu operator: ListMasters MasterCloud/CompleteID
    mo mu admin operator auditor: ClusterStatus
    mcs: CheckJoin InstallSnapshot PutShadow DeleteShadows RestoreShadows ListShadows KeepMark
    mcs: GetShadow PutBlocks GetBlock ListBlocks
    mcs witness: Exchange
    mcs witness operator auditor: ConsensusStatus
    mcs operator: ListStateMarks StartScrub SlaveStatus
    mu: SearchCodes StreamChanges FetchRegions ReportResults SampleObjects
    web reader researcher: QueryImages GetFile KeepQuery GetFrame GetHeaders GetPixels
    web reader uploader: SiteHealth
    web reader uploader admin operator: GetGrowth
    web: SyncSettings
    web reader: ListFindings ChangeFinding
    web reader researcher officer: ListDatasets ReadDataset DeleteDataset
    web reader researcher: FreezeDataset ReviewQuality GetLists ChangeList
    web reader uploader: ListPriors
    web reader researcher uploader: ImageUser/CompleteID ListSeries GetPixelStatus
    reader researcher uploader: MakeLink
    officer: Admit EndLogins
    officer auditor: WebStatus
    web uploader: CheckFiles SetLabels Remove History Undo PlanUndo Restore PreviewLabels
    web uploader: BeginLabelImport RenewLabelImport FinishLabelImport AbandonLabelImport
    web uploader: MergePatients SplitPatient MoveStudies ConfirmPatients
    web uploader: ConfirmStudies AcceptStatements RejectStatements ReadWaitingStatements
    web uploader: PreviewAnnouncements AcceptAnnouncements RejectAnnouncements
    web uploader: ListTroubledReports DropWaitingReports
    gateway web uploader: AnnouncePatients
    web uploader: ListReviewGroups ListReviewPictures ListReviewEvents DecideReview
    web uploader officer: GetPatients
    uploader officer auditor: ListRules ListHolds ExportHolds ImportHold ImportRule
    officer: SetRule RemoveRule ListDue ConfirmDate FindHolds PlaceHolds ReleaseHold
    web reader researcher uploader: CheckPixels
    gateway web uploader: ReadDocument Store
    reader admin operator: UserStatus
    gateway: Similar CheckSpool DoubtRefiled SendResults
    gateway uploader: CheckInstances CheckBarred CompareStudies GetBucketLag
    web uploader: DiscardRefused
    uploader: ComparePacs SendInstance
    uploader: Move ListObjections ListEntries ReadReport ListWaitingReports
    uploader: ExportKeptOut ImportKeptOut ExportLists ImportList
    uploader: ExportAttachments ExportRemovedFile ImportAttachments FinishImport
    uploader admin operator: OwnerStatus
    web uploader admin operator: GatewayStatus
    web uploader admin: RetryRefused
    uploader: ImageOwner/CompleteID
    uploader officer: Withhold FindErasureSubjects
    mo: CheckExcluded
    participant: CheckUploads CheckExclusions RecordTraining ContributeToHead
    uploader officer auditor: ListGrants
    admin operator: DaemonStatus AcknowledgeAlarms
    operator: ReleaseNode
    officer: AnswerGrant
    operator: ExplainObject ListEndangered ChangeSlave SetQuota
    operator: ListSites UpgradeCluster TransferLeadership ChangeVoters
    operator officer auditor: ListKeys
    officer: RotateKeys RewrapKeys RetireKeys AddCollection AddGrant WithdrawGrant CreateToken
    officer: RevokeMember SignDecision TakeEmergencyAccess OrderErasure
    mcs mu admin operator officer auditor: Progress
    officer auditor: ListMembers ListDecisions
    mcs officer auditor: ListErasures
    auditor: SearchAudit CopyAudit ReadAudit
    kce mo mcs witness scs mu gateway web coordinator participant: RelayAudit
    """

  @Test func everyRoleMayCallExactlyItsMethods() throws {
    let table = PermissionTable.site
    let rows = Self.expected.split(separator: "\n").map { line in
      line.split(separator: ":").map { $0.split(separator: " ").map(String.init) }
    }
    let person = Identity(cluster: "test", roles: [.reader, .auditor], node: "n")
    for method in table.methods {
      let row = rows.first { row in
        row[1].contains { method.hasSuffix("/\($0)") || method.hasSuffix(".\($0)") }
      }
      var roles = Set(try #require(row, "\(method)")[0].compactMap { Role(rawValue: $0) })
      // Coordinator and participant may call what all members may.
      if roles.isSuperset(of: [.slave, .witness, .reader]) {
        roles.formUnion([.coordinator, .participant, .researcher])
      }
      #expect(try mayCall(method) == roles, "\(method)")
      let isRefused = table.refusal(of: method, to: person) != nil
      #expect(isRefused == roles.isDisjoint(with: [.reader, .auditor]), "\(method)")
    }
    let open = table.methods.filter { table.refusal(of: $0, to: nil) == nil }
    #expect(open == [KeyControlMethods.join.name, KeyControlMethods.renew.name])
    print("permissions: \(table.methods.count * Role.allCases.count) pairs of role and method")
  }

  @Test func movingASiteNeedsAnAdminAndTheReviewAReader() {
    let names = Dictionary(grouping: PermissionTable.site.furtherRoles, by: \.value)
      .mapValues { $0.compactMap { $0.key.split(separator: "/").last }.sorted() }
    #expect(
      names == [
        [.admin]: [
          "ExportAttachments", "ExportHolds", "ExportKeptOut", "ExportLists", "ImportAttachments",
          "ImportHold", "ImportKeptOut", "ImportList", "ImportRule",
        ],
        [.admin, .reader]: ["ExportRemovedFile"],
        [.reader]: ["DecideReview", "ListReviewEvents", "ListReviewGroups", "ListReviewPictures"],
      ])
  }

  @Test func aStolenCoordinatorGetsNoKeyAndNoImage() throws {
    let allowed = try PermissionTable.site.methods.filter {
      try mayCall($0).contains(.coordinator)
    }
    let names = allowed.compactMap { $0.split(separator: "/").last }.sorted()
    #expect(names == ["Check", "Join", "RelayAudit", "Renew", "Report"])
    #expect(Role.coordinator.profile.keys.isEmpty && Role.participant.profile.keys.isEmpty)
  }

  @Test func theTableOfPermissionsHasExactlyTheMethodsOfTheSchemas() {
    let names = Set(registeredMethods.map(\.name))
    #expect(PermissionTable.cluster.methods == names)
    #expect(PermissionTable.site.methods == names.union(registeredSiteMethods.map(\.name)))
  }
}
