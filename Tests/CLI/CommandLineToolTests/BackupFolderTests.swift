import Base
import ClusterClient
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct BackupFolderTests {
  @Test func twoDaysOfHoursAndThirtyDaysAreKeptAndAFloodDisplacesNone() throws {
    let (directory, hour) = (try TemporaryDirectory("backups"), UInt64(3_600_000))
    let (folder, end) = (BackupFolder(directory.path), 20_000 * 24 * hour)
    try directory.write("notes.backup", text: "")
    func add(at time: UInt64) throws {
      try directory.write(folder.newPath(at: time).lastPathPart, text: "")
    }
    for age in 0..<UInt64(40 * 24) { try add(at: end - age * hour) }
    try folder.prune(at: end)
    let kept = try Runtime.disk.names(in: directory.path).sorted()
    #expect(kept.count == 49 + 27 + 1 && kept.last == "notes.backup")
    #expect(kept.first == "2024-09-05T000000Z.backup")
    for second in 1...UInt64(100) { try add(at: end + second * 1000) }
    try folder.prune(at: end)
    #expect(try Set(Runtime.disk.names(in: directory.path)).isSuperset(of: kept))
  }
}
