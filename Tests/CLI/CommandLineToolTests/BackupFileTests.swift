import Base
import ClusterClient
import Terminal
import TestScheduling
import TestSupport
import Testing

@Suite(.computes) struct BackupFileTests {
  private struct Keys {
    let directory: TemporaryDirectory
    var backup: String { directory.path("backup") }

    init() throws {
      directory = try TemporaryDirectory("backup")
      for name in ["one", "two", "other"] { try BackupKey.make(at: directory.path(name)) }
    }

    func write(_ parts: [(String, [UInt8])]) throws {
      let writer = try BackupWriter(
        backup,
        for: ["one", "two"].map { try BackupKey(publicKeyAt: directory.path($0 + ".pub")) })
      for (name, bytes) in parts {
        try writer.begin(name, sizeBytes: UInt64(bytes.count))
        try writer.write(bytes)
      }
      try writer.finish()
    }

    func read(with name: String) throws -> [(String, [UInt8])] {
      let reader = try BackupReader(backup, with: BackupKey(secretKeyAt: directory.path(name)))
      var parts: [(String, [UInt8])] = []
      while let (name, size) = try reader.nextPart() {
        parts.append((name, try reader.read(Int(size))))
      }
      return parts
    }
  }

  /// The sizes are around the limits of a block.
  @Test(arguments: [0, 1, (1 << 20) - 12, (1 << 20) - 11, 3 << 20])
  func eachRecipientCanOpenABackup(byteCount: Int) throws {
    let keys = try Keys()
    let bytes = SeededEntropy(seed: 1).bytes(byteCount)
    try keys.write([("a", bytes), ("b", [7])])
    for name in ["one", "two"] {
      let parts = try keys.read(with: name)
      #expect(parts.map(\.0) == ["a", "b"])
      #expect(parts.map(\.1) == [bytes, [7]])
    }
    #expect(throws: CommandFailure.self) { try keys.read(with: "other") }
  }

  @Test func changedAndTruncatedBackupsAreRefused() throws {
    let keys = try Keys()
    try keys.write([("a", [UInt8](repeating: 1, count: 2 << 20))])
    let bytes = try Runtime.disk.readSecret(keys.backup, maximumBytes: 1 << 24)
    for changed in [
      Array(bytes.dropLast()), Array(bytes.dropLast(30)), bytes + [0],
      Array(bytes.prefix(bytes.count / 2)), Array(bytes.prefix(6 + 2 * (1120 + 48))),
      bytes.prefix(5000) + [bytes[5000] ^ 1] + bytes.dropFirst(5001),
    ] {
      try Runtime.disk.write(changed, to: keys.backup)
      #expect(throws: CommandFailure.self) { try keys.read(with: "one") }
    }
  }

  @Test func keysAreNeverReplaced() throws {
    let keys = try Keys()
    #expect(throws: DiskError.self) {
      try BackupKey.make(at: keys.directory.path("one"))
    }
  }
}
