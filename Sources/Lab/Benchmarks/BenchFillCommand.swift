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
      The cluster must run with one master, and have one pack and nothing else. Each new series \
      has as many files and key slices as that pack. Users can open their records, but slaves do \
      not have their shadows. 'make bench WHAT=series STEPS=hospital' runs this command.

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
    let ids = try state.imageTable.fileIDs(after: [], limit: 2)
    guard cluster.plan.nodes(.master).count == 1, ids.count == 1,
      let model = try state.imageTable.image(ids[0]), model.record.isPack,
      var archive = SyntheticArchive(keys: keys)
    else { throw ValidationError("The cluster must have one master and one pack.") }
    try SyntheticState(database: state.database, model: model).fill(toSeries: series) {
      archive.pack(series: $0, like: model.record)
    }
    let files = series * Int(model.record.fileCount)
    output.emit(["type": "state", "series": JSONValue(series), "files": JSONValue(files)])
    output.print("the master has \(series) series with \(Units.count(files, "file"))")
    return .success
  }

  private func ownersKeys(in cluster: DevCluster) async throws -> KeyRing {
    let (address, group) = (try cluster.node("kce-1").address, EventLoopGroup(count: 1))
    guard let owner = Identity(cluster: "dev", role: .imageOwner, node: SyntheticArchive.owner)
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

/// Writes rows like those of the only pack. Through the log, a hospital would take hours.
private struct SyntheticState {
  let database: Database
  let model: StoredObject

  func fill(toSeries count: Int, with pack: (_ series: Int) -> ObjectRecord) throws {
    // Sorting at the end is much faster than inserting at random places.
    let indexes = try database.all(
      "SELECT name, sql FROM sqlite_schema WHERE tbl_name = 'files' AND type = 'index'", []
    ) { (name: $0.text(0), definition: $0.text(1)) }
    try database.execute("PRAGMA journal_mode = OFF; PRAGMA cache_size = -1000000; BEGIN")
    for index in indexes { try database.execute("DROP INDEX \(index.name)") }
    for series in 1..<count {
      try Task.checkCancellation()
      try insert(pack(series), as: .integer(Int64(series + 1)))
    }
    for index in indexes { try database.execute(index.definition) }
    // With a full list of changes, a reader without a position gets a listing.
    try database.execute(
      """
      UPDATE owners SET images = images * \(count), bytes = bytes * \(count);
      UPDATE collections SET images = images * \(count);
      UPDATE codings SET images = images * \(count);
      UPDATE key_usage SET records = records * \(count);
      UPDATE meta SET value = value * \(count) WHERE key = 'shadows';
      UPDATE meta SET value = \(StateMachine.defaultKeptChanges) WHERE key = 'changes';
      COMMIT
      """)
  }

  private func insert(_ pack: ObjectRecord, as number: DatabaseValue) throws {
    let ids: [DatabaseValue] = [.blob(pack.fileID), .blob(model.record.fileID)]
    try database.query("INSERT INTO packs VALUES (?, ?)", [number, ids[0]])
    try database.query(
      """
      INSERT INTO files SELECT ?, number, randomblob(16), randomblob(16), randomblob(16), 0, 0
      FROM files WHERE pack = 1
      """, [number])
    var pictures = ObjectRecord(
      owner: pack.owner, pictures: pack.pictures, collection: pack.collection, files: pack.files)
    for (at, file) in pack.files.enumerated() {
      pictures.files[at].fileID =
        try database.first(
          "SELECT image_id FROM files WHERE pack = ? AND number = ?",
          [number, .integer(Int64(file.number))]
        ) { $0.blob(0) } ?? []
    }
    var rest = pack
    (rest.pictures, rest.files) = ([], [])
    try database.query(
      """
      INSERT INTO images SELECT ?1, owner, epoch, ?3, encrypted_threshold, sealed_bytes
      FROM images WHERE image_id = ?2
      """, ids + [.blob(rest.encoded())])
    try database.query(
      "INSERT INTO pictures VALUES (?, 0, ?)", [ids[0], .blob(pictures.encoded())])
    try database.query(
      "INSERT INTO epochs SELECT ?1, epoch, changed FROM epochs WHERE image_id = ?2", ids)
    try database.query(
      """
      INSERT INTO placements SELECT ?1, epoch, shadow, slave, randomblob(length(name))
      FROM placements WHERE image_id = ?2
      """, ids)
    let tokens = pack.tokens ?? StudyTokens()
    for token in [
      pack.patientToken, tokens.study, tokens.series, tokens.accession,
      pack.coding.token(of: pack.owner),
    ] {
      try database.query(
        "INSERT INTO tokens VALUES (?, ?, ?)",
        [.blob(token), .integer(TokenPurpose.describes.rawValue), ids[0]])
    }
  }
}
