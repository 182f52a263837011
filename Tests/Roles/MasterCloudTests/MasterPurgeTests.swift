import Base
import Messages
import RPC
import SQLite
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct MasterPurgeTests {
  @Test func aSingleMasterPurgesADeletedRecordDuringUploads() async throws {
    let harness = try await MasterHarness(slaves: 3, background: false)
    let gone = try await harness.store(SampleObject(seed: 1, bytes: 100))
    try await harness.master.state.commit()
    try await harness.owner.remove(gone)
    #expect(try harness.directory.files(containing: gone.record.sealedSummary) != [])
    let objects = (2..<10).map { SampleObject(seed: $0, bytes: 100) }
    let uploads = Task { for object in objects { _ = try await harness.store(object) } }
    for _ in 0..<3 { #expect(try await harness.master.purge(through: 0) == []) }
    try await uploads.value
    for secret in [
      gone.record.sealedSummary, gone.commit.rows[0].sealed, gone.commit.rows[2].sealed,
      gone.record.pictures[0].sealedDescriptor,
    ] {
      #expect(try harness.directory.files(containing: secret) == [])
    }
    let again = try await harness.restart(background: false)
    for object in objects { #expect(try await again.returns(object)) }
  }

  @Test func oldFoldersAreNamed() async throws {
    let harness = try await MasterHarness(slaves: 3, background: false)
    try harness.directory.write("recovery.old/state.sqlite", [1])
    #expect(
      try await harness.master.purge(through: 0).map { $0.contains("recovery.old") } == [
        true
      ])
  }

  /// With `secure_delete` alone, some of the deleted rows stay in the file.
  @Test func rebalancedPagesKeepNoCopiesOfDeletedRows() throws {
    let directory = try TemporaryDirectory("pages")
    let database = try Database(path: directory.path("rows.sqlite"))
    let secret = Array("SECRET".utf8)
    try database.execute(
      """
      CREATE TABLE t (k INTEGER PRIMARY KEY, n INTEGER, v TEXT) WITHOUT ROWID;
      WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 10000)
      INSERT INTO t SELECT n * n * 7919 % 1000003, n,
        replace(hex(zeroblob(iif(n % 51, 20 + n % 61, 2000))), '00', iif(n % 2, 'SECRET', 'public'))
        FROM c;
      PRAGMA wal_checkpoint(TRUNCATE)
      """)
    #expect(try directory.files(containing: secret) == ["rows.sqlite"])
    try database.execute(
      """
      DELETE FROM t WHERE n % 4 = 1;
      UPDATE t SET v = 'public' WHERE n % 4 = 3;
      PRAGMA wal_checkpoint(TRUNCATE);
      PRAGMA shrink_memory;
      UPDATE t SET n = n + 1
      """)
    #expect(try directory.files(containing: secret) == [])
    #expect(try database.first("PRAGMA quick_check(1)", []) { $0.text(0) } == "ok")
    var intact: Int64 = 0
    try database.query("SELECT count(*) FROM t WHERE hex(replace(v, 'public', '')) = ''") {
      (row) throws(DatabaseError) in intact = row.integer(0)
    }
    #expect(intact == 7500)
  }
}
