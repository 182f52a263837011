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
    abstract: "Open a sample of images with a backup and the running slaves.",
    discussion: """
      Needs no master, and changes nothing. It unseals the backup's key store, so run it on the \
      machine of the key control entity. Images are decrypted in memory and compared with the \
      digests of their originals.

      EXAMPLE
        sfmedir admin test-backup 2026-05-01.backup --key safe.key

      JSON: a line {"type":"image"} with image_id, error for each image that does not open; then \
      one {"type":"summary"} with images, tested, opened, missing_keys.

      Exit codes: 0 all tested images open; 1 some do not, or keys are missing; 65 the backup is \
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
    let folder = try Files.makeTemporaryDirectory(prefix: "sfmedir-backup-")
    defer { try? Files.removeTree(folder) }
    _ = try reader.unpack(into: folder)
    let keys: KeyRing
    do {
      keys = try KeyControlConfiguration(path: kceConfig).keyRing(ofCopyIn: folder, shares: share)
    } catch { throw CommandFailure(ExitStatus.of(error), "unsealing the backup: \(error)") }
    let cluster = try await connection.connect(output)
    try cluster.require(.operator)
    let status = try? await cluster.master().unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: .seconds(3)))
    let trial = try await BackupTrial(
      statePath: folder + "/state.sqlite", keys: keys,
      known: (status?.slaves ?? []).map { SlaveEntry(node: $0.node, address: $0.address) },
      cluster: cluster.configuration.cluster, dialer: cluster.dialer,
      logger: Logger(label: "backup") { _ in SwiftLogNoOpLogHandler() })
    for slave in trial.silentSlaves { output.remark("\(printable(slave)) does not answer") }
    let (total, ids) = try await trial.sample(images)
    let opened = await open(ids, trial, ImageOpener(keys: keys), output)
    let missing = try await trial.missingKeys()
    output.emit([
      "type": "summary", "images": JSONValue(total), "tested": JSONValue(ids.count),
      "opened": JSONValue(opened), "missing_keys": JSONValue(missing.count),
    ])
    output.print("\(opened) of \(ids.count) tested images open; the backup has \(total)")
    if !missing.isEmpty { output.print(output.styled(printable(missing.missingKeysText), .red)) }
    return opened == ids.count && missing.isEmpty ? .success : .someFailed
  }

  /// Returns how many images are identical to their originals.
  private func open(_ ids: [[UInt8]], _ trial: BackupTrial, _ opener: ImageOpener, _ output: Output)
    async -> Int
  {
    let line = ProgressLine(output)
    defer { line.end() }
    var opened = 0
    for (number, id) in ids.enumerated() where !Task.isCancelled {
      line.show("image \(number + 1) of \(ids.count)")
      do {
        let (record, sealed) = try await trial.fetch(id)
        _ = try opener.file(from: sealed, of: opener.open(record))
        opened += 1
      } catch {
        let reason = RPCError(answering: error).message
        line.end()
        output.emit(["type": "image", "image_id": .string(id.hex), "error": .string(reason)])
        output.print(printable("\(id.hex): \(reason)"))
      }
    }
    return opened
  }
}
