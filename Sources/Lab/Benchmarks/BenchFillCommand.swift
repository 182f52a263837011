import ArgumentParser
import Base
import ClusterClient
import DevCluster
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import SQLite
import Terminal

struct BenchFillCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "fill",
    abstract: "Stop a development cluster, and fill its master with synthetic series.",
    discussion: """
      The cluster must run with one master, and have one object and nothing else. Each new \
      series has as many files and key slices as that object. Users can open their records, but \
      slaves do not have their shadows. 'make bench' runs this command for WHAT=restart and for \
      WHAT=series STEPS=hospital.

      EXAMPLE
        sfmedir-lab bench fill --dir sfmedir-dev --series 400000

      JSON: one line {"type":"state"} with series, files.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Option(help: ArgumentHelp("The cluster's folder.", valueName: "folder")) var dir: String
  @Option(help: "Number of series afterwards.") var series = 400_000

  func validate() throws { try (1...10_000_000).check(series, of: "--series") }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try DevCluster.load(
      DevFolder(dir), logger: WarningLog.logger(output: output, verbose: false))
    let state = try StateMachine(path: cluster.folder.state("mcs-1") + "/state.sqlite")
    let keys = try await ownersKeys(in: cluster)
    try cluster.stop(cluster.plan.nodes)
    let entries = try state.objectTable.entries(after: nil, limit: 2)
    guard cluster.plan.nodes(.master).count == 1, entries.count == 1,
      let model = try state.objectTable.object(entries[0].id)
    else { throw ValidationError("The cluster must have one master and one object.") }
    var record = model.record
    record.files = try state.fileTable.files(of: entries[0])
    record.pictures = try state.pictureTable.pictures(of: entries[0])
    var archive = try SyntheticArchive(keys: keys)
    try SyntheticState(database: state.database, model: model).fill(toSeries: series) {
      try archive.object(series: $0, like: record)
    }
    let files = series * Int(model.record.fileCount)
    output.emit(["type": "state", "series": JSONValue(series), "files": JSONValue(files)])
    output.print("the master has \(series) series with \(Units.count(files, "file"))")
    return .success
  }

  /// Fetches the keys of the owner `mo-1` from the KCE, with that owner's certificate.
  private func ownersKeys(in cluster: DevCluster) async throws -> KeyRing {
    let address = try cluster.node("kce-1").address
    let group = EventLoopGroup(count: 1)
    guard let owner = Identity(cluster: "dev", role: .imageOwner, node: "mo-1")
    else { preconditionFailure("the names are valid") }
    let enrollment = Enrollment(
      stateDirectory: cluster.folder.state(owner.node), keyControl: address, cluster: owner.cluster,
      node: owner, group: group, logger: cluster.logger)
    let channel = Channel(
      address: address, tls: try TLSContext.client(enrollment.load().credentials),
      expecting: PeerExpectation(cluster: owner.cluster, role: .keyControl), group: group,
      logger: cluster.logger)
    defer { channel.close() }
    return try await KeyDelivery.fetch(channel: channel, identity: owner, timeout: .seconds(30))
  }
}

/// Writes synthetic objects directly into a master's database, with the placements of its only real
/// object, `model`. Storing a hospital's series through the log would take hours.
private struct SyntheticState: StateTable {
  let database: Database
  let model: StoredObject

  func fill(toSeries count: Int, with object: (_ series: Int) throws -> ObjectRecord) throws {
    try database.execute("PRAGMA journal_mode = OFF; PRAGMA cache_size = -1000000; BEGIN")
    try fileIndex.suspend()
    for series in 1..<count {
      try Task.checkCancellation()
      try insert(object(series))
      // Record the changes as a checkpoint would. The master sends this journal to the slaves at
      // its next start.
      if series % 1000 == 0 || series == count - 1 {
        let command = LogCommand(
          proposedAtMilliseconds: model.record.storedAtMilliseconds, copies: 2)
        try blockTable.recordChanges(of: command, as: .part)
      }
    }

    // Set the count of changes to the number that masters keep, so that a reader without a position
    // in the changes gets a listing of all objects.
    try database.execute(
      """
      UPDATE meta SET value = value * \(count) WHERE key = 'shadows';
      UPDATE meta SET value = \(StateMachine.defaultKeptChanges) WHERE key = 'changes';
      COMMIT
      """)
    try fileIndex.rebuild()
  }

  private func insert(_ object: ObjectRecord) throws {
    var record = object
    let rows = exchange(&record.rows, with: [])
    let series = rows.first { $0.kind == .series }.flatMap { SeriesID($0.id) }
    try objectTable.insert(
      record, in: series, epoch: model.epoch, threshold: model.encryptedThreshold)
    let table = rowTable(of: record.site)
    for row in rows where try table.present(row.name) == nil {
      try table.write(row, at: Timestamp(milliseconds: record.storedAtMilliseconds))
    }
    let ids: [DatabaseValue] = [.blob(record.objectID), .blob(model.record.objectID)]
    try database.query(
      "INSERT INTO epochs SELECT ?, epoch, changed, request, reply FROM epochs WHERE object_id = ?",
      ids)
    try database.query(
      """
      INSERT INTO placements SELECT ?, epoch, shadow, slave, randomblob(length(name))
      FROM placements WHERE object_id = ?
      """, ids)
    try objectTable.refresh([RecordRules.objectID(record.objectID)])
  }
}
