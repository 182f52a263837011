import ArgumentParser
import Base
import ClusterClient
import ImagePipeline
import KeyControl
import Keys
import Logging
import MasterCloud
import Messages
import RPC
import Terminal

struct TestBackupCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "test-backup",
    abstract: "Open a sample of files with a backup and the running slaves.",
    discussion: """
      Needs no master, and changes nothing. It unseals the backup's key store, so run it on the \
      machine of the key control entity. Files are decrypted in memory and compared with the \
      digests of their originals. Files that officers have erased since are left out.

      EXAMPLE
        sfmedir admin test-backup 2026-05-01.backup --key safe.key

      JSON: a line {"type":"image"} with image_id, error for each file that does not open; then \
      one {"type":"summary"} with images, tested, opened, erased, missing_keys.

      Exit codes: 0 all tested files open; 1 some do not, or keys are missing; 65 the backup is \
      damaged; 77 the key or the seal key does not open it.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The backup.") var backup: String
  @Option(help: ArgumentHelp("The secret key of one recipient.", valueName: "file"))
  var key: String
  @Option(help: ArgumentHelp("The configuration that names the seal key.", valueName: "file"))
  var kceConfig = "/etc/sfmedir/kce.toml"
  @Option(help: ArgumentHelp("A share of a split seal key; repeatable.", valueName: "file"))
  var share: [String] = []
  @Option(help: ArgumentHelp("The size of the sample.", valueName: "count")) var images = 100

  var waitsForEvents: Bool { true }

  func validate() throws {
    guard images > 0 else { throw ValidationError("--images must be at least 1") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let reader = try BackupReader(backup, with: BackupKey(secretKeyAt: key))
    let folder = try Runtime.disk.makeTemporaryDirectory(prefix: "sfmedir-backup-")
    defer { try? Runtime.disk.removeTree(folder) }
    _ = try reader.unpack(into: folder)
    let (kce, keys): (KeyControlConfiguration, KeyRing)
    do {
      kce = try KeyControlConfiguration(path: kceConfig)
      keys = try kce.keyRing(ofCopyIn: folder, shares: share)
    } catch {
      throw CommandFailure(
        ExitStatus.of(error), "unsealing the backup: \(error)",
        advice: "--kce-config must name the seal key of the backup's time, or --share its shares")
    }
    let cluster = try await connection.connect(output)
    try cluster.require(.operator)
    let status = try? await cluster.master().unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: .seconds(3)))
    let trial = try await BackupTrial(
      statePath: folder + "/state.sqlite", keys: keys,
      known: (status?.slaves ?? []).map { SlaveEntry(node: $0.node, address: $0.address) },
      cluster: cluster.configuration.cluster, dialer: cluster.dialer,
      logger: Logger(label: "backup") { _ in SwiftLogNoOpLogHandler() })
    let (total, sample) = try await trial.sample(images)
    let ids = try await trial.files(sample, notErasedBy: erasureOrders(cluster, kce, folder))
    let opened = await open(ids, trial, keys, output)
    let (missing, erased) = (try await trial.missingKeys(), sample.count - ids.count)
    output.emit([
      "type": "summary", "images": JSONValue(total), "tested": JSONValue(ids.count),
      "opened": JSONValue(opened), "erased": JSONValue(erased),
      "missing_keys": JSONValue(missing.count),
    ])
    output.print(
      "\(opened) of \(ids.count) tested files open; the backup has \(total)"
        + (erased > 0 ? ", and officers have erased \(erased) of the sample since" : ""))
    if !missing.isEmpty {
      output.print(output.styled(printable(missing.missingKeysText), .red))
    } else if !trial.silentSlaves.isEmpty {
      let slaves = printable(trial.silentSlaves.joined(separator: ", "))
      output.print("no answer from \(slaves); start them, and test again")
    } else if opened < ids.count {
      output.print("files that were removed more than undo_days ago are gone from all backups")
    }
    return opened == ids.count && missing.isEmpty ? .success : .someFailed
  }

  /// The orders in the present key store. None if it is not available, or has another seal key.
  private func erasureOrders(
    _ cluster: ClusterConnection, _ kce: KeyControlConfiguration, _ folder: String
  ) async -> [ErasureOrder] {
    do {
      try Runtime.disk.write(try await cluster.copyKeyStore(), to: folder + "/key-store")
      return try kce.erasureOrders(ofCopyIn: folder, shares: share)
    } catch { return [] }
  }

  /// Returns how many files are identical to their originals.
  private func open(_ ids: [[UInt8]], _ trial: BackupTrial, _ keys: KeyRing, _ output: Output)
    async -> Int
  {
    let line = ProgressLine(output)
    defer { line.end() }
    var opened = 0
    for (number, id) in ids.enumerated() where !Task.isCancelled {
      line.show("file \(number + 1) of \(ids.count)")
      do {
        let (record, source) = try await trial.fetch(id)
        guard let file = record.files.first(where: { $0.fileID == id }) else {
          throw RPCError(.notStored, "the backup has no record of \(id.hex)")
        }
        try await CaseView(record, keys: keys).open(file).content(
          from: source, wholeFileBytes: 16 << 20
        )
        .forEachPiece { _ in }
        opened += 1
      } catch {
        let reason = RPCError(answering: error).message
        line.end()
        output.emit(["type": "image", "image_id": .string(id.hex), "error": .string(reason)])
        output.print(printable(reason.contains(id.hex) ? reason : "\(id.hex): \(reason)"))
      }
    }
    return opened
  }
}
