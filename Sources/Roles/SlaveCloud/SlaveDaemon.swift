import Base
import Buckets
import DaemonSupport
import Logging
import Messages
import RPC
import SegmentStore

extension NodeDaemon {
  /// Reads and checks the configuration file of a slave, and returns the daemon that it describes.
  package static func slave(_ path: String) throws -> NodeDaemon {
    let settings = try SlaveSettings(path: path)
    return NodeDaemon(.slave, settings.common, summary: try settings.check()) { node, router in
      let store = settings.store
      let open: @Sendable () throws -> SlaveService = {
        try store.opening {
          try SlaveService(
            node: settings.common.node, directory: settings.dataDirectory,
            configuration: settings.segments, journalBucket: settings.journalBucket,
            maintenance: settings.maintenance,
            audit: node.audit, workers: node.workers)
        }
      }
      if let refusal = try await blocking({ try store.refusal() }) {
        let waiting = WaitingSlave(refusal, store: store, workers: node.workers, open: open)
        node.selfCheck.need("its store") { _ = try waiting.service() }
        waiting.register(on: &router)
        return waiting
      }
      // Opening may read every segment, which must not block an event loop.
      let service = try await blocking { try open() }
      service.register(on: &router)
      return service
    }
  }
}

extension SlaveService: NodeService {

  public var facts: Logger.Metadata { ["data": "\(directory)"] }

  public func start() async { startMaintenance() }
  public func obstacle() -> String? {
    readyAt.withLock { $0 } <= .now ? nil : "no master has called it yet"
  }
  /// Reopens the slave's stores if they have become read-only. The daemon calls this at a SIGHUP,
  /// which the operator sends after repairing the disk.
  public func reload() async { await reopen() }
}

/// The configuration file of a slave.
private struct SlaveSettings: Sendable {
  var common: CommonConfiguration
  var dataDirectory: String

  /// The path of a file which shows that this node has had segments. Without it, a mistyped or
  /// unmounted data folder would be rebuilt from the bucket, and that would fence the real folder.
  var bucketMark: String { KnownStore.path(in: common.stateDirectory) }

  var store: KnownStore {
    KnownStore(
      node: common.node, stateDirectory: common.stateDirectory, directory: dataDirectory,
      hasBucket: segments.bucket != nil)
  }

  var segments = SegmentStoreConfiguration()
  var journalBucket: BucketOptions?
  var maintenance = MaintenanceConfiguration()

  init(path: String) throws(ConfigurationError) {
    let file = try ConfigurationFile(path: path)
    common = try CommonConfiguration(file)
    dataDirectory =
      try file.optionalAbsolutePath("data_directory") ?? common.stateDirectory + "/segments"
    segments.verifiesAtOpen = try file.boolean("verify_at_start", default: false)
    maintenance.scrubBytesPerSecond =
      try file.integer("scrub_mib_per_second", default: 4, in: 0...10_000) << 20
    // Providers charge for reads.
    let scrubHours = 24 * (file.has("bucket") ? 90 : 7)
    maintenance.scrubInterval = .seconds(
      3600 * (try file.integer("scrub_every_hours", default: scrubHours, in: 1...87_600)))
    maintenance.reserveBytes =
      UInt64(try file.integer("reserve_free_mib", default: 512, in: 0...1 << 20)) << 20
    maintenance.undoDays = try file.integer("undo_days", default: maintenance.undoDays, in: 0...365)
    if file.has("bucket") {
      let table = try file.table("bucket")
      segments.bucket = try bucket(table, below: "")
      journalBucket = try bucket(table, below: "/" + StoreCopy.journalFolder)
    }
    try file.finish()
  }

  private func bucket(_ table: ConfigurationTable, below folder: String) throws(ConfigurationError)
    -> BucketOptions
  {
    var settings = try table.bucket(defaultPrefix: common.node)
    settings.prefix += folder
    var options = BucketOptions(
      // Reads wait for this, and the jobs have retries of their own.
      S3Bucket(settings, patience: .seconds(10)),
      owner: "\(common.cluster)/\(common.node)")
    options.uploadAfter = .seconds(
      try table.integer("upload_after_seconds", default: 600, in: 1...86_400))
    options.keepLocal = .seconds(
      try table.integer("keep_local_seconds", default: 3600, in: 0...366 * 86_400))
    options.leastFreeBytes =
      2 * maintenance.reserveBytes + 4 * UInt64(segments.maximumSegmentSizeBytes)
    if Runtime.disk.exists(bucketMark) {
      options.objectionToRebuild =
        "\(dataDirectory) is empty; mount it, or delete \(bucketMark) to rebuild it from the bucket"
    }
    return options
  }

  func check() throws -> String {
    guard let options = segments.bucket else { return "" }
    try options.check(directory: dataDirectory)
    return "bucket \(options.bucket.name) answers"
  }
}
