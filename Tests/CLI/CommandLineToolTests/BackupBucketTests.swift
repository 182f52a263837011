import Base
import ClusterClient
import TestScheduling
import TestSupport
import Testing

@Suite(.computes) struct BackupBucketTests {
  private let bucket = SimulatedBucket()
  private let day: UInt64 = 86_400_000

  @Test(arguments: [99, 100, 250]) func aBackupComesBackFromItsParts(size: Int) throws {
    let (folder, shelf) = (try TemporaryDirectory("backups"), BackupBucket(bucket, partBytes: 100))
    let bytes = SystemEntropy().bytes(size)
    try Runtime.disk.write(bytes, to: folder.path("in"))
    #expect(try shelf.add(folder.path("in"), at: day) == "simulated/1970-01-02T000000Z.backup")
    // An interrupted backup is not the latest one.
    bucket.state.withLock { $0.failsFrom = $0.calls }
    if size >= 100 { _ = try? shelf.add(folder.path("in"), at: 2 * day) }
    bucket.state.withLock { $0.failsFrom = .max }
    #expect(try shelf.fetch("latest", to: folder.path("out")) == "1970-01-02T000000Z.backup")
    #expect(try Runtime.disk.readSecret(folder.path("out"), maximumBytes: 1000) == bytes)
  }

  @Test func oldBackupsGoWithAllTheirParts() throws {
    let (folder, shelf) = (try TemporaryDirectory("backups"), BackupBucket(bucket, partBytes: 2))
    try Runtime.disk.write([1, 2, 3], to: folder.path("in"))
    for number in 0..<50 as Range<UInt64> { _ = try shelf.add(folder.path("in"), at: number * day) }
    try bucket.put("1970-01-01T120000Z.backup.1", [0])
    try bucket.put("notes", [0])
    try shelf.prune(at: 50 * day)
    #expect(bucket.keys.count == 2 * 48 + 1 && bucket.keys.min() == "1970-01-03T000000Z.backup")
  }
}
