import ArchiveReader
import ArgumentParser
import Base
import Cases
import ClusterClient
import Glibc
import Installation
import KeyControl
import Keys
import MasterCloud
import MasterState
import Messages
import Terminal

struct RestoreCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "restore",
    abstract: "Restore a cluster or plain files from the slaves.",
    discussion: """
      --install makes this machine the server, as 'sfmedir init' does. Name the stores that are \
      left, and an empty one for each lost store. It takes the stores over, and revokes the \
      former daemons. To practise, use --files.

      --kce and --master need only each slave's folder 'journal'. Stop all voters before you \
      copy these folders for --master. The runbook restore has all steps.

      Later erasures and objections stay in force, if the slaves, the replaced key store or state, \
      or a receipt know of them. A remark lists each such erasure.

      \(ArchiveOptions.help)

      EXAMPLE
        sudo sfmedir restore --install /mnt/a /mnt/b /mnt/new --key -
        sfmedir restore slaves/* --key recovery-sheet.txt --files restored
        sfmedir restore slaves/* --key - --kce kce.toml --master mcs.toml
        sfmedir restore slaves/* --key - --master mcs.toml --force --before 2d

      \(ArchiveOptions.resultHelp)
      The JSON line of a remark about an erasure also has number and state (kept, undone).
      """)

  @OptionGroup var options: ArchiveOptions
  @OptionGroup var buckets: StoreOptions
  @Option(
    help: ArgumentHelp(
      "Write each site's files and labels, as 'export --all' does.", valueName: "folder"))
  var files: String?
  @Option(
    help: ArgumentHelp("Write the key store of this key control entity.", valueName: "config"))
  var kce: String?
  @Option(help: ArgumentHelp("Write the state and the log of this master.", valueName: "config"))
  var master: String?
  @Option(
    help: ArgumentHelp(
      "Return to before this time in UTC, within the slaves' undo_days.",
      valueName: "time"))
  var before: String?
  @Option(
    help: ArgumentHelp(
      "After the theft of the KCE: make a new authority, new keys and this new sheet.",
      valueName: "file"))
  var rekey: String?
  @OptionGroup var erasures: LaterErasureOptions
  @Flag(help: "Start the whole restored cluster on this machine.") var install = false
  @OptionGroup var machine: MachineOptions
  @Flag(help: "Replace an existing key store, state or export. With --install, accept losses.")
  var force = false
  @OptionGroup var outputOptions: OutputOptions

  var waitsForEvents: Bool { true }

  private static let workName = ".restore"

  private var time: Timestamp? {
    get throws {
      try validated { try before.map { try TimeRange.start(of: $0, for: "--before") } }
    }
  }

  func validate() throws {
    guard install != (files != nil || kce != nil || master != nil) else {
      throw ValidationError("give --files, --kce or --master; or else --install")
    }
    guard install || (machine.address ?? machine.metrics) == nil else {
      throw ValidationError("--address and --metrics require --install")
    }
    guard !install || InitCommand.storeCounts.contains(options.slaves.count) else {
      throw ValidationError("--install needs 3 to 16 stores: add an empty one for each lost store")
    }
    guard rekey == nil || kce != nil || install else {
      throw ValidationError("--rekey requires --kce or --install")
    }
    _ = try time
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let findings = Findings(output)
    defer { findings.progress.end() }
    return try await ArchiveOptions.reporting {
      try await install ? installServer(findings) : restore(findings)
    }
  }

  private func installServer(_ findings: Findings) async throws -> ExitStatus {
    let output = findings.output
    let stores = try buckets.stores(options.slaves)
    var server = try await FirstServer(on: machine.open(output), stores: stores, cluster: nil)
    var status = ExitStatus.success
    if !server.isRestored {
      let (node, directory) = FirstServer.master
      let archive = try Archive(
        server.archive.map(SlaveSource.init(store:)), key: options.recoveryKey(output),
        before: try time,
        workFolder: "\(directory)/\(Self.workName)", findings: findings)
      var results = try await readFiles(archive, keeping: erasures.sources)
      var keyStore = archive.keyStore
      guard !archive.hasUnreadSources() && findings.problems == 0 || force else {
        return try archive.finish(
          saying: results + ["nothing was installed; name more stores, or accept this with --force"]
        )
      }
      let keyControl = try await server.begin(from: keyStore)
      try await MasterRecovery(
        directory: directory, cluster: keyStore.cluster, node: node, voters: []
      )
      .install(stateAt: archive.statePath)
      try keyStore.revokeDaemons()
      if let rekey {
        try keyStore.rekey(sheet: rekey)
        results.append("print the new sheet \(rekey); all other members must join again")
      }
      try keyStore.install(as: keyControl)
      try server.noteRestored()
      status = try archive.finish(saying: results)
    }
    try await Commissioning(server, stores: stores, output: output).run()
    try await server.finish()
    return status
  }

  private func restore(_ findings: Findings) async throws -> ExitStatus {
    let sources = try options.sources(buckets)
    let key = try options.recoveryKey(findings.output)
    let keyControl = try kce.map { try KeyControlConfiguration(path: $0) }
    let voter = try master.map { try MasterRecovery(MasterSettings(path: $0, isWitness: false)) }
    defer { if let voter { Self.giveToOwner(of: voter.directory) } }

    let home = voter?.directory ?? files ?? keyControl?.common.stateDirectory ?? "."
    let workFolder = "\(home)/\(Self.workName)"
    try checkOutputs(keyControl, voter, continues: Runtime.disk.exists(workFolder))
    let archive = try Archive(
      sources, key: key, before: try time, workFolder: workFolder, findings: findings)
    var keyStore = archive.keyStore
    if let keyControl { try keyStore.check(keyControl) }
    if let keyControl, rekey != nil, keyStore.rekeyLosesSecondOfficer(under: keyControl) {
      throw CommandFailure(
        .configuration,
        "decisions of this cluster take two officers, but \(kce ?? "") asks for one",
        advice: "set officers_needed = 2 there, and run the command again")
    }
    if let voter, voter.cluster != keyStore.cluster {
      throw CommandFailure(
        .configuration,
        "the archive belongs to cluster '\(keyStore.cluster)', the master to '\(voter.cluster)'")
    }

    var others = erasures.sources
    others.keyControl = keyControl
    others.state = voter.map { $0.directory + "/state.sqlite" }
    var results: [String] = []
    if files != nil || voter != nil {
      results += try await readFiles(archive, keeping: others)
    } else {
      try archive.keepErasures(of: others)
    }
    keyStore = archive.keyStore
    reportRevivedKeys(keyStore, findings)
    // What seems lost may only be out of reach, and a restored cluster would go on without it.
    if keyControl != nil || voter != nil, archive.hasUnreadSources() {
      return try archive.finish(
        saying: results + ["nothing was installed; remove the cause, or leave that source out"])
    }
    if let keyControl {
      if let rekey { try keyStore.rekey(sheet: rekey) }
      try keyStore.install(as: keyControl)
      results.append(
        "\(keyControl.common.node): key store restored, and sealed with \(keyControl.sealKey)")
      if let rekey {
        results.append("print the new sheet \(rekey); all nodes and people must join again")
      }
    }
    if let voter {
      try await voter.install(stateAt: archive.statePath)
      let others = voter.otherVoters.joined(separator: " and ")
      results.append(
        "\(voter.node): state restored; start it"
          + (others.isEmpty ? "" : ", and let \(others) join with --initialize --join"))
      if archive.endedTokens > 0 {
        results.append("web tokens have ended: \(archive.endedTokens); make new ones")
      }
    }
    return try archive.finish(saying: results)
  }

  private func checkOutputs(
    _ keyControl: KeyControlConfiguration?, _ voter: MasterRecovery?, continues: Bool
  ) throws {
    var present = [keyControl?.storePath, voter.map { $0.directory + "/state.sqlite" }].compactMap {
      $0
    }
    if let files { try ExportTables.requireRoom(forSitesIn: files) }
    if let files, !continues {
      // With fewer slaves, this run would replace complete tables by shorter ones.
      let sites = (try? Runtime.disk.names(in: files)) ?? []
      present += sites.map { "\(files)/\($0)/\(ExportManifest.fileName)" }
    }
    if !force, let path = present.first(where: Runtime.disk.exists) {
      throw CommandFailure(
        .inputOutput, "\(path) exists already", advice: "replace it with --force",
        code: "FILE_EXISTS")
    }
    if let rekey, Runtime.disk.exists(rekey) { throw CommandFailure.taken(rekey) }
  }

  private func reportRevivedKeys(_ keyStore: RestoredKeyStore, _ findings: Findings) {
    if master != nil, kce == nil, !keyStore.revived.isEmpty {
      findings.remark(
        "retired since then: \(keyStore.revived.names); restore the key store to the same time")
    }
  }

  /// Builds the state, writes the plain files, and returns lines about both.
  private func readFiles(_ archive: Archive, keeping others: ErasureSources) async throws
    -> [String]
  {
    let state = try archive.buildState(keeping: others)
    defer { state.database.close() }
    let counts = try state.counts()
    let line =
      "the archive has "
      + SubjectCounts(
        patients: counts.patients, studies: counts.studies, series: counts.series,
        files: counts.files
      ).text
    guard let files else {
      archive.findings.files = Int(counts.files)
      return [line]
    }
    try await ArchiveExport.write(archive, state, to: files)
    let folders = try state.sitesWithRows().map { "\(files)/\($0)" }.joined(separator: ", ")
    return [
      line,
      "\(folders.isEmpty ? files : folders): \(Units.count(archive.findings.files, "file"))"
        + " with labels, objections and lists, not encrypted",
    ]
  }

  /// Gives the restored files to the owner of the master's folder. The root user runs the restore,
  /// but the daemon must own its files.
  private static func giveToOwner(of folder: String) {
    var owner = stat()
    guard geteuid() == 0, stat(folder.systemPath, &owner) == 0 else { return }
    func give(_ path: String) {
      if (try? Runtime.disk.status(of: path, followingLinks: false))?.kind == .directory {
        for name in (try? Runtime.disk.names(in: path)) ?? [] { give("\(path)/\(name)") }
      }
      lchown(path, owner.st_uid, owner.st_gid)
    }
    for name in ["master.lock", "state.sqlite", "raft", "recovery.old"] {
      give("\(folder)/\(name)")
    }
  }
}
