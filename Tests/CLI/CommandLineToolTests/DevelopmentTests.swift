import Base
import DaemonSupport
import Foundation
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import DevCluster
@testable import Terminal

@Suite(.computes) struct DevelopmentTests {
  private let scratch: TemporaryDirectory
  private let folder: DevFolder

  init() throws {
    scratch = try TemporaryDirectory()
    folder = DevFolder(scratch.path)
  }

  private func plan(slaves: Int = 5, owners: Int = 1, users: Int = 1) -> DevPlan {
    let names = DevPlan.names(slaves: slaves, owners: owners, users: users)
    let nodes = names.enumerated().map { index, entry in
      DevNode(name: entry.name, role: entry.role, port: UInt16(20_000 + index))
    }
    return DevPlan(nodes: nodes, modelPath: "/m/model.safetensors")
  }

  @Test func daemonsStopInReverseStartOrder() {
    let plan = plan(slaves: 3, owners: 2)
    #expect(
      plan.nodes.map(\.name) == [
        "kce-1", "scs-1", "scs-2", "scs-3", "witness-1", "mcs-1", "mcs-2", "mo-1", "mo-2", "mu-1",
      ])
    #expect(
      plan.stopOrder.filter { !$0.isEmpty }.map { $0.map(\.name) } == [
        ["mo-1", "mo-2", "mu-1"], ["mcs-1", "mcs-2"], ["witness-1"],
        ["scs-1", "scs-2", "scs-3"], ["kce-1"],
      ])
    #expect(plan.stopOrder.joined().count == plan.nodes.count)
    #expect(plan.node("scs-2")?.executableName == "sfmedir-scs")
    #expect(plan.node("witness-1")?.executableName == "sfmedir-mcs")
    #expect(plan.node("witness-1")?.arguments == ["--witness"])
    #expect(plan.node("scs-9") == nil)
    let alone = DevPlan.names(slaves: 3, owners: 1, users: 1, masters: 1).map(\.name)
    #expect(alone == ["kce-1", "scs-1", "scs-2", "scs-3", "mcs-1", "mo-1", "mu-1"])
  }

  @Test func addedSettingsPrecedeTheListsOfNodes() throws {
    try folder.create()
    try scratch.write("config/mcs.add.toml", text: "lease_reads = false\n")
    try folder.writeConfigurations(plan())
    let file = try ConfigurationFile(path: folder.configuration("mcs-2"))
    #expect(try file.boolean("lease_reads", default: true) == false)
  }

  @Test func plansSurviveARoundTrip() throws {
    #expect(try folder.loadPlan() == nil)
    var plan = plan()
    plan.sharing.threshold = 2
    plan.sharing.shadows = 4
    plan.isInitialised = true
    try folder.save(plan)
    #expect(try folder.loadPlan() == plan)
    for damaged in ["", "{}", "[]", plan.json.line.replacingOccurrences(of: "scs", with: "xxx/")] {
      try scratch.write("cluster.json", text: damaged)
      #expect(throws: CommandFailure.self, "\(damaged)") { try folder.loadPlan() }
    }
  }

  /// Checks the values in each file. The daemons' own tests check that they accept such files.
  @Test func configurationFilesHaveAllSettings() throws {
    try folder.create()
    let plan = plan(slaves: 3, owners: 2)
    try folder.writeConfigurations(plan)
    let master = try ConfigurationFile(path: folder.configuration("mcs-1"))
    let common = try CommonConfiguration(master)
    #expect(common.cluster == "dev")
    #expect(common.node == "mcs-1")
    #expect("\(common.listen)" == "127.0.0.1:20005")
    #expect(common.stateDirectory == folder.state("mcs-1"))
    #expect(common.keyControl.map { "\($0)" } == "127.0.0.1:20000")
    #expect(common.joinFile == folder.joinFile("mcs-1"))
    let slaves = try master.tables("slaves")
    #expect(try slaves.map { try $0.name("node") } == ["scs-1", "scs-2", "scs-3"])
    #expect(
      try slaves.map { "\(try $0.address("address"))" } == [
        "127.0.0.1:20001", "127.0.0.1:20002", "127.0.0.1:20003",
      ])
    #expect(try master.integer("spare_slaves", default: 1, in: 0...9) == 0)
    #expect(try master.masters().map(\.node) == ["mcs-1", "mcs-2"])
    let witness = try #require(try master.tables("witness").first)
    #expect(try witness.name("node") == "witness-1")
    #expect("\(try witness.address("address"))" == "127.0.0.1:20004")
    #expect(try master.absolutePath("seal_key_file") == folder.state("mcs-1") + "/seal.key")
    try master.finish()

    let keyControl = try ConfigurationFile(path: folder.configuration("kce-1"))
    _ = try CommonConfiguration(keyControl, needsKeyControl: false)
    #expect(try keyControl.absolutePath("seal_key_file") == folder.sealKeyFile)
    #expect(try keyControl.integer("officers_needed", default: 2, in: 1...9) == 1)
    try keyControl.finish()

    let user = try ConfigurationFile(path: folder.configuration("mu-1"))
    _ = try CommonConfiguration(user)
    #expect(try user.masters().map { "\($0.address)" } == ["127.0.0.1:20005", "127.0.0.1:20006"])
    #expect(try user.absolutePath("model") == "/m/model.safetensors")
    #expect(try user.absolutePath("seal_key_file") == folder.state("mu-1") + "/seal.key")
    try user.finish()

    let second = try ClientConfiguration.load(option: folder.client(2))
    #expect(second.imageOwners.first.map { "\($0.address)" } == "127.0.0.1:20008")
    #expect(second.imageUsers.first.map { "\($0.address)" } == "127.0.0.1:20009")
    #expect(second.joinFile == folder.joinFile("operator-1"))
  }

  /// 'dev up' restarts the daemons whose files are outdated.
  @Test func settingsOutdateOnlyTheDaemonsThatReadThem() throws {
    try folder.create()
    var plan = plan()
    func outdated() -> [String] {
      plan.nodes.filter { folder.isOutdated($0, plan) }.map(\.name)
    }
    #expect(outdated().count == plan.nodes.count)
    try folder.writeConfigurations(plan)
    #expect(outdated().isEmpty)
    plan.sharing.threshold = 3
    plan.sharing.shadows = 5
    #expect(outdated() == ["mcs-1", "mcs-2"])
    try folder.writeConfigurations(plan)
    plan.modelPath = "/m/another.safetensors"
    #expect(outdated() == ["mo-1", "mu-1"])
  }

  @Test func aRestartTakesNewSettingsUnlessTheFileWasEdited() throws {
    try folder.create()
    let plan = plan()
    try folder.writeConfigurations(plan)
    let masters = plan.nodes(.master)
    try scratch.write("config/mcs-2.toml", text: "# edited")
    #expect(try folder.refreshConfiguration(of: masters[1], plan))
    try scratch.write("config/mcs.add.toml", text: "lease_reads = false\n")
    #expect(try folder.refreshConfiguration(of: masters[0], plan))
    #expect(try scratch.text("config/mcs-1.toml").contains("lease_reads = false"))
    #expect(try folder.refreshConfiguration(of: masters[1], plan) == false)
    #expect(try scratch.text("config/mcs-2.toml") == "# edited")
  }

  /// A peer that may read stores only if `[[senders]]` has its own title.
  @Test func thePracticePACSIsASenderByItsTitle() throws {
    try folder.create()
    var plan = plan()
    plan.nodes.append(DevNode(name: "gateway-1", role: .gateway, port: 21_000))
    try folder.writeConfigurations(plan)
    #expect(try scratch.text("config/gateway-1.toml").contains("[[senders]]\ntitle = \"PACS\""))
  }

  @Test func aRemovedNodeIsNoMemberUntilItIsAddedAgain() throws {
    try folder.create()
    let plan = plan()
    try folder.save(plan)
    for node in ["scs-3", "scs-9", ""] { try folder.record(node, isMember: false) }
    #expect(folder.members(of: plan) == plan.nodes.filter { $0.name != "scs-3" })
    for node in ["scs-3", "scs-2"] { try folder.record(node, isMember: true) }
    #expect(folder.members(of: plan) == plan.nodes)
  }

  @Test func repairSettingsThatAreNotGivenAreKept() {
    var repair = DevRepair()
    var settings = DevRepair()
    repair.repairAfterSeconds = 60
    repair.isOff = true
    settings.tolerance = 2
    repair.merge(settings)
    #expect(repair.repairAfterSeconds == 60 && repair.isOff == true && repair.tolerance == 2)
    settings.isOff = false
    repair.merge(settings)
    #expect(repair.isOff == false)
  }

  @Test func pathsMayContainQuotesAndSpaces() throws {
    let folder = DevFolder("\(scratch.path)/a \"b\" \\ c\u{1}")
    try folder.create()
    try folder.writeConfigurations(plan())
    let configuration = try ClientConfiguration.load(option: folder.client(1))
    #expect(configuration.stateDirectory == folder.state("operator-1"))
  }

  @Test func wipeKeepsForeignFiles() throws {
    try folder.create()
    try folder.save(plan())
    try folder.writeConfigurations(plan(owners: 3))
    try scratch.write("notes.txt", text: "mine")
    try scratch.write("cli-x.toml", text: "mine")
    try folder.wipe()
    #expect(try Runtime.disk.names(in: scratch.path) == ["cli-x.toml", "notes.txt"])
    let own = DevFolder("\(scratch.path)/own")
    try own.create()
    try own.save(plan())
    try own.wipe()
    #expect(!Runtime.disk.exists(own.path))
  }

  @Test func aSecondCommandIsRefused() throws {
    let lock = try folder.lock()
    #expect(
      performing: { try folder.lock() }, throws: { ($0 as? CommandFailure)?.status == .temporary })
    lock.release()
    _ = try folder.lock()
  }

  @Test func lastLogLinesArePrintable() throws {
    #expect(folder.lastLogLines("a", count: 3).isEmpty)
    let lines = (1...5000).map { "line \($0)\n" }.joined() + "no\u{1B}end"
    try scratch.write("logs/a.log", text: lines)
    #expect(folder.lastLogLines("a", count: 3) == ["line 4999", "line 5000", "no?end"])
  }
}

@Suite(.computes) struct ProcessTests {
  private let scratch: TemporaryDirectory
  private var log: String { scratch.path("log") }

  init() throws { scratch = try TemporaryDirectory() }

  @Test func statLinesMayContainBracketsInTheName() {
    let line =
      "4242 (a) b (c)) S 1 4242 4242 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 987654 1 2 3"
    let parsed = ProcessTable.parse(stat: line)
    #expect(parsed?.state == "S")
    #expect(parsed?.startTicks == 987_654)
    #expect(ProcessTable.parse(stat: "4242 (a) S 1") == nil)
    #expect(ProcessTable.parse(stat: "") == nil)
  }

  @Test func reusedProcessNumbersAreDetected() throws {
    let own = try #require(ProcessTable.identity(of: getpid()))
    #expect(ProcessTable.isRunning(own))
    #expect(ProcessIdentity(own.json) == own)
    for other in [
      ProcessIdentity(pid: own.pid, startTicks: own.startTicks + 1, bootID: own.bootID),
      ProcessIdentity(pid: own.pid, startTicks: own.startTicks, bootID: "another"),
    ] {
      #expect(!ProcessTable.isRunning(other))
      // If the process were mistaken for ours, this would kill the test.
      try ProcessTable.signal(other, SIGKILL)
    }
    for pid in [Int64(1), 0, -1, Int64.max] {
      var object = own.json
      object["pid"] = .integer(pid)
      #expect(ProcessIdentity(object) == nil, "pid \(pid)")
    }
  }

  @Test(arguments: [(3, DevHealth.ok), (30, .problem("no master leads"))])
  func aStartReportsOnlyAProblemThatLasts(seconds: Int, expected: DevHealth) async throws {
    let folder = DevFolder(scratch.path)
    let clock = ManualClock()
    let node = DevNode(name: "mcs-1", role: .master, port: 20_000)
    try folder.create()
    let own = try #require(ProcessTable.identity(of: getpid()))
    try Runtime.disk.write(Array(own.json.line.utf8), to: folder.processFile(node.name))
    let processes = DevProcesses(folder: folder, executableDirectory: scratch.path)
    var elapsed = 0
    let deadline = clock.now + .seconds(3600)
    let health = try await DevReadiness.waitUntilReady(node, processes, deadline, clock: clock) {
      clock.advance(seconds: 1)
      elapsed += 1
      return elapsed > seconds ? .ok : .problem("no master leads")
    }
    #expect(health == expected)
  }

  @Test func aStopWaitsOnlyForADaemonThatIsJoining() throws {
    let folder = DevFolder(scratch.path)
    try folder.create()
    let keyControl = DevNode(name: "kce-1", role: .keyControl, port: 20_000)
    let witness = DevNode(name: "witness-1", role: .witness, port: 20_001)
    let processes = DevProcesses(folder: folder, executableDirectory: scratch.path)
    func waits() -> Bool {
      let clock = ManualClock()
      let start = clock.now
      processes.waitForJoins(
        of: [keyControl, witness], keyControls: [keyControl], timeout: .seconds(1), clock: clock)
      return clock.now > start
    }
    let own = try #require(ProcessTable.identity(of: getpid()))
    try scratch.write("join/witness-1.join", text: "token")
    try scratch.write("run/kce-1.json", text: own.json.line)
    #expect(!waits(), "the witness does not run")
    try scratch.write("run/witness-1.json", text: own.json.line)
    #expect(waits())
    try Runtime.disk.remove(folder.processFile("kce-1"))
    #expect(!waits(), "the key control entity does not run")
    try scratch.write("run/kce-1.json", text: own.json.line)
    try scratch.write("state/witness-1/identity/certificate.pem", text: "certificate")
    #expect(!waits(), "the witness has joined")
  }

  @Test func programsAreStartedStoppedAndReaped() async throws {
    #expect(try Spawn.run("/bin/sh", ["-c", "echo out; echo err >&2; exit 7"], log: log) == 7)
    #expect(try scratch.text("log") == "out\nerr\n")
    #expect(try Spawn.run("/bin/sh", ["-c", "kill -9 $$"], log: log) == 128 + 9)
    #expect(throws: DiskError.self) { try Spawn.run("/nowhere/x", [], log: log) }
    let process = try Spawn.daemon("/bin/sleep", ["1000"], log: log)
    #expect(ProcessTable.isRunning(process))
    #expect(getsid(process.pid) == process.pid)
    try ProcessTable.signal(process, SIGTERM)
    await eventually { !ProcessTable.isRunning(process) }
    // The process has already been reaped.
    #expect(waitpid(process.pid, nil, WNOHANG) == -1)
  }

  @Test func openFilesAreNotInherited() throws {
    // Like a file of the shell, this copy lacks the flag close-on-exec.
    let descriptor = fcntl(STDERR_FILENO, F_DUPFD, 100)
    try #require(descriptor >= 100)
    defer { close(descriptor) }
    let script = "test -L /proc/self/fd/2 && ! test -L /proc/self/fd/\(descriptor)"
    #expect(try Spawn.run("/bin/sh", ["-c", script], log: log) == 0)
  }

  @Test func blockedSignalsAreNotInherited() throws {
    var blocked = sigset_t()
    sigemptyset(&blocked)
    sigaddset(&blocked, SIGTERM)
    var before = sigset_t()
    pthread_sigmask(SIG_BLOCK, &blocked, &before)
    defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
    let status = try Spawn.run(
      "/bin/sh", ["-c", "kill -TERM $$; exit 3"], log: log)
    #expect(status == 128 + SIGTERM)
  }

  @Test func chosenPortsAreFreeAndDifferent() throws {
    let ports = try DevPorts.choose(12)
    #expect(Set(ports).count == 12)
    #expect(ports.allSatisfy { $0 >= 20_000 })
  }

  @Test func modelsAreFoundAboveTheProgram() throws {
    let bin = "\(scratch.path)/.build/x/debug"
    try Runtime.disk.createDirectories(bin, mode: 0o755)
    try scratch.write("Models/a.safetensors", text: "m")
    try scratch.write("Models/a.md", text: "card")
    let found = try DefaultModel.find(option: nil, executableDirectory: bin)
    #expect(found == "\(scratch.path)/Models/a.safetensors".absolutePath)
    try scratch.write("Models/b.safetensors", text: "m")
    #expect(throws: CommandFailure.self) {
      try DefaultModel.find(option: nil, executableDirectory: bin)
    }
    try scratch.write("Models/default.safetensors", text: "m")
    #expect(
      try DefaultModel.find(option: nil, executableDirectory: bin)
        == "\(scratch.path)/Models/default.safetensors".absolutePath)
    #expect(throws: CommandFailure.self) {
      try DefaultModel.find(option: "\(scratch.path)/none", executableDirectory: bin)
    }
  }

  @Test func installedProgramsFindTheModelOfTheirPackage() throws {
    try scratch.write("usr/share/sfmedir/models/default.safetensors", text: "m")
    let found = try DefaultModel.find(option: nil, executableDirectory: "\(scratch.path)/usr/bin")
    #expect(found == "\(scratch.path)/usr/share/sfmedir/models/default.safetensors".absolutePath)
  }
}
