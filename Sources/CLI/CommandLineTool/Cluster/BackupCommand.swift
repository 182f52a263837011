import ArgumentParser
import Base
import Buckets
import ClusterClient
import Glibc
import Keys
import Messages
import RPC
import Terminal

struct BackupCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "backup",
    abstract: "Save the masters' state and the key store, encrypted.",
    discussion: """
      The cluster keeps running. Files stay on the slaves and are not part of the backup. The key \
      store also needs the seal key of the key control entity: keep a copy of it in another place.

      With --folder the backup is named after its time. Older ones there are deleted, except all \
      of the last two days and the first one of each of the last 30 days. If the configuration \
      has a table [bucket], each backup is also copied there, and kept in the same way.

      EXAMPLE
        sfmedir admin backup --make-key safe.key
        sfmedir admin backup --out 2026-05-01.backup --to safe.key.pub
        sfmedir admin backup --folder /var/backups/sfmedir --to safe.key.pub

      JSON: one line {"type":"backup"} with path, images, applied_index, bytes, and with a bucket \
      url; with --make-key one line {"type":"key_pair"} with secret, public.

      Exit codes: 0; 1 the backup is written, but keys of its files are missing; 69 no master \
      leads, or the key control entity or the bucket fails; 74 the file exists.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(help: ArgumentHelp("The backup to write; it must not exist.", valueName: "file"))
  var out: String?
  @Option(
    help: ArgumentHelp("Add the backup to this folder, and delete old ones.", valueName: "folder"))
  var folder: String?

  @Option(
    help: ArgumentHelp("A public key that can open the backup; repeatable.", valueName: "key"))
  var to: [String] = []

  @Option(
    help: ArgumentHelp("Only make a key pair: FILE (secret) and FILE.pub.", valueName: "file"))
  var makeKey: String?

  func validate() throws {
    if makeKey != nil {
      guard out == nil, folder == nil, to.isEmpty else {
        throw ValidationError("--make-key excludes --out, --folder and --to")
      }
      return
    }
    guard (out == nil) != (folder == nil), (1...255).contains(to.count) else {
      throw ValidationError("either --out or --folder, and at least one --to are required")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let makeKey {
      try BackupKey.make(at: makeKey)
      output.emit([
        "type": "key_pair", "secret": .string(makeKey), "public": .string(makeKey + ".pub"),
      ])
      output.print("\(makeKey) opens backups for \(makeKey).pub; keep it outside of the cluster")
      return .success
    }
    let shelf = folder.map(BackupFolder.init)
    let now = Runtime.clock.wallMilliseconds()
    guard let out = try out ?? shelf?.newPath(at: now) else { preconditionFailure("validated") }
    let keys = try to.map { try BackupKey(publicKeyAt: $0) }
    guard !Runtime.disk.exists(out) else { throw CommandFailure.taken(out) }
    let cluster = try await connection.connect(output)
    let writer = try BackupWriter(out, for: keys)
    let header = try await Leader.perform(in: cluster, during: "copying the masters' state") {
      try await copyState(of: $0.remote, to: writer)
    }
    // Copy the key store last, so that it has the keys of all files in the state.
    let store = try await cluster.copyKeyStore()
    try writer.begin("key-store", sizeBytes: UInt64(store.count))
    try writer.write(store)
    try writer.finish()
    // Older backups may have the only copies of missing keys.
    if header.missingKeys.isEmpty { try shelf?.prune(at: now) }
    // The backup counts only when the bucket has it, so that a failing bucket raises an alert.
    let bucket = cluster.configuration.bucket.map { BackupBucket(S3Bucket($0)) }
    let url = try await blocking { try bucket?.add(out, at: now) }
    _ = try await cluster.remote(.keyControl).call(
      KeyControlMethods.recordBackup, BackupRecord(unneededKeys: header.unneededKeys),
      during: "recording the backup")
    var line: JSONObject = [
      "type": "backup", "path": .string(out), "images": JSONValue(header.files),
      "applied_index": JSONValue(header.appliedIndex), "bytes": JSONValue(header.sizeBytes),
    ]
    if let url { line["url"] = .string(url) }
    output.emit(line)
    output.print("\(out): \(header.files) files, \(Units.bytes(header.sizeBytes))")
    if let url { output.print("copied to \(url)") }
    if header.missingKeys.isEmpty { try await blocking { try bucket?.prune(at: now) } }
    guard header.missingKeys.isEmpty else {
      throw CommandFailure(.someFailed, printable(header.missingKeys.missingKeysText))
    }
    return .success
  }

  private func copyState(of leader: Remote, to writer: BackupWriter) async throws -> StateCopyHeader
  {
    try await leader.stream(
      MasterCloudMethods.copyState, Empty(), timeout: leader.timeouts.transfer(sizeBytes: .max)
    ) { call in
      let (header, digest) = (try await call.receiveHeader(), RunningDigest())
      try writer.begin("state.sqlite", sizeBytes: header.sizeBytes)
      try await call.receiveFile(count: header.sizeBytes) {
        digest.update($0)
        try writer.write($0)
      }
      guard try await call.receive() == nil, digest.finish() == header.digest else {
        throw RPCError(.dataLoss, "the copy does not match its announced size and digest")
      }
      return header
    }
  }
}

extension ClusterConnection {
  /// The present key store, sealed.
  func copyKeyStore() async throws -> [UInt8] {
    try await remote(.keyControl).stream(
      KeyControlMethods.copyKeyStore, Empty(), during: "copying the key store"
    ) { try await $0.receiveBulk(count: $0.receiveHeader().sizeBytes, maximum: 64 << 20) }
  }
}

struct RestoreCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "restore",
    abstract: "Decrypt a backup into a folder.",
    discussion: """
      Needs no cluster. Writes 'state.sqlite' for 'sfmedir-mcs --recover --from', and 'key-store' \
      for the state folder of the key control entity.

      EXAMPLE
        sfmedir admin restore 2026-05-01.backup --key safe.key --out restored
        sfmedir admin restore latest --bucket /etc/sfmedir/backup.toml --key safe.key --out restored

      JSON: a line {"type":"restored"} for each file with path, bytes.

      Exit codes: 0; 65 the backup is damaged; 69 the bucket fails; 74 a file exists; 77 the key \
      does not open it.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Argument(help: "The backup. With --bucket its name there, or 'latest'.") var backup: String

  @Option(
    help: ArgumentHelp("Fetch it from the [bucket] of this configuration.", valueName: "file"))
  var bucket: String?

  @Option(help: ArgumentHelp("The secret key of one recipient.", valueName: "file"))
  var key: String

  @Option(help: ArgumentHelp("The folder to write.", valueName: "folder"))
  var out: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let (key, fetched) = (try BackupKey(secretKeyAt: key), "\(out)/fetched.backup")
    defer { if bucket != nil { try? Runtime.disk.removeTree(fetched) } }
    if let bucket {
      guard let settings = try ClientConfiguration.load(option: bucket).bucket else {
        throw CommandFailure(.configuration, "\(bucket) has no table [bucket]")
      }
      try Runtime.disk.createDirectories(out, mode: 0o700)
      let name = try await blocking { [backup] in
        try BackupBucket(S3Bucket(settings)).fetch(backup, to: fetched)
      }
      output.print("fetched \(name)")
    }
    let reader = try BackupReader(bucket == nil ? backup : fetched, with: key)
    for (path, sizeBytes) in try reader.unpack(into: out) {
      output.emit(["type": "restored", "path": .string(path), "bytes": JSONValue(sizeBytes)])
      output.print("\(path): \(Units.bytes(sizeBytes))")
    }
    return .success
  }
}
