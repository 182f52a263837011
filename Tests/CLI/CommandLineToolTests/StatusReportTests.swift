import Base
import ImagePipeline
import Messages
import RPC
import TestScheduling
import Testing

@testable import CommandLineTool

@Suite(.computes) struct StatusReportTests {
  private var report = ClusterReport(cluster: "c", operatorExpiresAt: Timestamp(milliseconds: 1))
  private var answers: ClusterAnswers { ClusterAnswers(report: report) }

  init() {
    report.daemons = [DaemonReport(role: .imageOwner, address: "h:1", node: "mo-1")]
    report.state = ClusterStatusReply(
      slaves: (1...6).map { SlaveHealth(node: "scs-\($0)", reachable: true, freeBytes: 1) },
      journal: JournalStatus(safeUntilMilliseconds: 1, completeCopies: 6), toleratedSlaves: 2)
  }

  private mutating func register(_ reply: ProgressReply) throws {
    report.register = reply
    let person = try #require(Identity(cluster: "c", role: .operator, node: "otto"))
    report.addRegistered(report.unlistedDaemons(for: person))
  }

  @Test mutating func theMarginIsThatOfTheWeakestPart() {
    #expect(answers.health.margin == 2)
    report.state?.slaves[0].reachable = false
    #expect(answers.health.margin == 1)
    report.state?.repair = RepairStatus(pendingFiles: 1)
    #expect(answers.health.margin == 0)
    report.state?.repair = nil
    report.state?.journal?.completeCopies = 1
    #expect(answers.health.margin == 0)
  }

  @Test mutating func filesThatOnlyAGatewayHasAreNotYetSafe() {
    report.state?.slaves = []
    var gateway = DaemonReport(role: .gateway, address: "h:2", node: "gateway-1")
    gateway.add(DaemonStatusReply(unsafeFiles: UnsafeFiles(waiting: 2)))
    report.daemons.append(gateway)
    #expect(answers.lines[2].hasSuffix("not yet safe: 2 acknowledged files only at gateway-1"))
    #expect(report.isHealthy)
    report.daemons[1].unsafeFiles?.refused = 1
    #expect(answers.lines[2].contains("3 acknowledged files") && !report.isHealthy)
  }

  @Test mutating func onlyARefusedMessageMakesTheClusterUnhealthy() {
    report.state?.slaves = []
    var gateway = DaemonReport(role: .gateway, address: "h:2", node: "gateway-1")
    gateway.add(DaemonStatusReply(unsafeFiles: UnsafeFiles(waitingMessages: 2)))
    report.daemons.append(gateway)
    #expect(report.isHealthy)
    report.daemons[1].unsafeFiles?.refusedMessages = 1
    #expect(!report.isHealthy)
  }

  @Test mutating func aSheetOnAnyKeyServerIsNotHealthy() {
    report.daemons += ["kce-2", "kce-1"].map {
      DaemonReport(role: .keyControl, address: "h:2", node: $0)
    }
    #expect(report.isHealthy)
    report.daemons[2].hasSheet = true
    #expect(report.works && !report.isHealthy)
    let lines = SafetyReport(report: report).sheetLines
    #expect(lines.map { $0.contains("kce-1") && $0.contains("confirm-sheet") } == [true])
  }

  @Test mutating func aSiteStoresWhileOneOwnerAndTheJournalWork() {
    report.daemons[0].problem = "full"
    #expect(answers.health.storeProblem == "mo-1: full" && answers.health.findProblem == nil)
    report.daemons.append(DaemonReport(role: .imageOwner, address: "h:2", node: "north/mo"))
    #expect(answers.health.storeProblem != nil)
    report.daemons.append(DaemonReport(role: .imageOwner, address: "h:3", node: "mo-2"))
    #expect(answers.health.storeProblem == nil && !report.isHealthy)
    report.daemons[0].problem = ""
    report.state?.journal?.problem = "too few slaves"
    #expect(answers.lines[0].hasSuffix("NO, too few slaves") && !report.isHealthy)
  }

  @Test mutating func aDaemonThatServesWithAFullDiskGetsAWarning() {
    report.daemons.append(DaemonReport(role: .imageUser, address: "h:2", node: "mu-1"))
    let full = DaemonStatusReply(problem: "full", stillServes: true)
    for index in report.daemons.indices { report.daemons[index].add(full) }
    #expect(answers.lines[0].hasSuffix("yes, but mo-1: full"))
    #expect(answers.lines[1].hasSuffix("yes, but mu-1: full") && !report.isHealthy)
    report.daemons[0].problem = "no master answers"
    report.daemons[0].add(full)
    #expect(answers.lines[0].hasSuffix("NO, mo-1: full; no master answers"))
  }

  @Test mutating func aSiteAtItsQuotaCannotStoreAlthoughTheClusterWorks() {
    report.state?.ownSite = SiteUsage(files: 5, bytes: 100, maximumBytes: 1 << 40)
    #expect(answers.lines[0].hasSuffix("yes"))
    let works = report.works
    report.state?.ownSite?.maximumBytes = 101
    #expect(answers.lines[0].hasSuffix("yes, but the site's quota has less than 1 MiB left"))
    report.state?.ownSite?.maximumBytes = 99
    #expect(answers.lines[0].contains("NO, the site has reached its quota of bytes"))
    report.state?.ownSite = SiteUsage(files: 4, maximumFiles: 5, pendingFiles: 1)
    #expect(answers.lines[0].contains("NO, the site has reached its quota of files"))
    #expect(report.works == works)
  }

  @Test mutating func aWarningAboutTheQuotaHidesNoFailedGateway() {
    report.state?.ownSite = SiteUsage(files: 4, maximumFiles: 5)
    report.daemons.append(DaemonReport(role: .gateway, address: "h:2", node: "gw-1"))
    report.daemons[1].problem = "full"
    #expect(answers.lines[0].hasSuffix("1 file left; perhaps not through gw-1"))
  }

  @Test mutating func aJournalWithTooFewVerifiedCopiesIsNotHealthy() {
    report.state?.journal?.neededCopies = 2
    #expect(report.isHealthy)
    report.state?.journal?.completeCopies = 1
    #expect(!report.isHealthy && answers.lines[2].contains("verified on 1 slave"))
  }

  @Test mutating func lostFilesAwaitARecountOnceAllSlavesAreBack() {
    #expect(!report.awaitsRecount)
    report.state?.repair = RepairStatus(lostFiles: 3)
    #expect(report.awaitsRecount && !report.isHealthy)
    report.state?.slaves[0].reachable = false
    #expect(!report.awaitsRecount)
  }

  @Test mutating func anUnreachableKeyControlEntityMayBeSealed() {
    report.daemons[0].isReachable = false
    report.daemons.append(DaemonReport(role: .keyControl, address: "h:2", node: "kce-1"))
    #expect(report.sealAdvice == nil)
    report.daemons[1].isReachable = false
    #expect(report.sealAdvice?.contains("may be sealed") == true)
  }

  @Test mutating func eachDaemonThatIsDownHasARunbook() {
    #expect(report.runbookLines.isEmpty)
    report.state?.slaves[0].reachable = false
    report.state?.slaves[2].reachable = false
    report.daemons += [
      DaemonReport(role: .master, address: "h:2", node: "mcs-1"),
      DaemonReport(role: .witness, address: "h:3", node: "witness-1"),
      DaemonReport(role: .master, address: "h:4", node: "mcs-9", isUsed: false),
    ]
    for index in report.daemons.indices { report.daemons[index].isReachable = false }
    let expected = [
      "mo-1: see the runbook daemon-down", "scs-1, scs-3: see the runbook images-endangered",
      "mcs-1: see the runbook master-away", "witness-1: see the runbook witness-lost",
    ]
    #expect(report.runbookLines == expected)
    report.state = nil
    let withoutLeader = [expected[0], "no leading master answers: see the runbook link-down"]
    #expect(report.runbookLines == withoutLeader)
  }

  @Test mutating func eachRegisteredDaemonHasARow() throws {
    try register(
      ProgressReply(nodes: [
        NodeProgress(node: "mo-1", role: "mo"), NodeProgress(node: "mo-2", role: "mo"),
        NodeProgress(node: "scs-9", role: "scs"),
        NodeProgress(node: "north/mu", role: "mu", reports: true, verdict: .init(problem: "full")),
      ]))
    #expect(report.daemons.map(\.state) == ["ok", "unreachable", "unused", "problem"])
  }

  @Test mutating func anAlarmAtAnotherSiteNamesTheErasuresThatItDelays() throws {
    let node = NodeProgress(node: "north/mu", role: "mu", reports: true)
    try register(ProgressReply(nodes: [node], holding: ["north/mu"], delayedErasures: [7, 8]))
    #expect(report.works && !report.isHealthy)
    #expect(SafetyReport(report: report).alarmLines.last == "this delays erasure 7, 8")
  }
}
