import Base
import Enrollment
import Foundation
import KeyControl
import Keys
import Messages
import SegmentStore
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import ArchiveReader

/// `restore` and `check` with wrong keys, damaged slaves and kills. The cases share one archive,
/// because its cluster takes most of the time.
@Suite(.calls) struct DamagedArchiveTests {
  @Test func allThatCanBeRestoredIsRestoredAndTheRestIsNamed() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let archive = try await StoppedArchive(cluster)
      try await archive.wrongKeysAreRefused()
      try await archive.oneSlaveRestoresNoFileAndNamesEachPatient()
      try await archive.anEmptySlaveFailsOnlyTheCheck()
      try await archive.anOldSlaveLosesAgainstTheOthers()
      try await archive.oneSlaveCannotBackdateABlock()
      try await archive.rottenShadowsAreNamedByPatientAndSeries()
      try await archive.aGapIsReportedAndCostsOnlyItsOwnFiles()
      try await archive.thePartsOfACheckCoverEachFileAndEachDamage()
      try await archive.aCompactionOfTheJournalMakesNoGap()
      try await archive.eachOfAHundredChangedBytesIsFound()
      try await archive.killedRestoresContinue()
      try await archive.aBlockThatTheRestoreHasMissedRaisesAnAlarm()
    }
  }
}

/// Three patients with two files each, on three slaves of which any two restore a file.
private struct StoppedArchive {
  private struct Place: Hashable {
    let path: String
    let offset: UInt64
  }

  let cluster: TestCluster
  private let slaves: [String]
  private let export: [String: String]
  private let thresholdKey: SecretBytes
  private let secondSeries: String?
  /// The keys of the shadows and blocks that came with the second patient.
  private let secondKeys: Set<[UInt8]>

  init(_ cluster: TestCluster) async throws {
    self.cluster = cluster
    let slaves = try cluster.nodes("scs").map { cluster.state($0) + "/segments" }
    self.slaves = slaves
    func keys() throws -> Set<[UInt8]> {
      Set(try (slaves + slaves.map { $0 + "/journal" }).flatMap(Self.records).map(\.key))
    }
    let master = try Thief(of: cluster.state("mcs-1"), in: cluster)
    thresholdKey = try #require(await master.keys().key(.threshold, version: 1))
    try await cluster.uploadSeries(1)
    try cluster.copy("scs-1", to: "old")
    let first = try keys()
    try await cluster.uploadSeries(2)
    secondSeries = try await cluster.admin.lines("ls", "--patient", "ID-2").first?["series_id"]?
      .text
    // The key of a root begins with four zeros.
    secondKeys = try keys().subtracting(first).filter { !$0.starts(with: [0, 0, 0, 0]) }
    try await cluster.uploadSeries(3)
    try await cluster.require(["sfmedir label 1 diagnosis=glioma", "sfmedir export export --all"])
    export = try cluster.digests(ofExport: "export")
    try await cluster.down()
  }

  /// The last byte of each payload in a store.
  private static func records(in folder: String) throws -> [(key: [UInt8], end: Place)] {
    let store = try #require(try StoreCopy(.folder(folder), counting: Locked(0)))
    return try store.files.flatMap { file in
      try store.records(of: file).compactMap { record in
        record.payload?.last.map { (record.key, Place(path: "\(folder)/\(file.name)", offset: $0)) }
      }
    }
  }

  private func ofSecondPatient(in folders: some Sequence<String>) throws -> [Place] {
    try folders.flatMap(Self.records).filter { secondKeys.contains($0.key) }.map(\.end)
  }

  /// Changes these bytes while the body runs.
  private func damaging(_ places: [Place], _ body: () async throws -> Void) async throws {
    func flip() throws {
      for place in places {
        var bytes = try contents(of: place.path)
        bytes[Int(place.offset)] ^= 0x10
        try Data(bytes).write(to: URL(filePath: place.path))
      }
    }
    try flip()
    try await body()
    try flip()
  }

  private func restore(from sources: [String]? = nil, key: String? = nil) async throws
    -> TestCluster.Outcome
  {
    let folder = cluster.directory.path("out")
    try Runtime.disk.removeTree(folder)
    return try await cluster.readArchive("restore", ["--files", folder], from: sources, key: key)
  }

  private func isComplete() throws -> Bool { try cluster.digests(ofExport: "out/main") == export }

  /// The number of restored originals. Each must be identical.
  private func restoredFiles() throws -> Int {
    let files = try cluster.digests(ofExport: "out/main").filter { !$0.key.hasSuffix(".csv") }
    #expect(files.allSatisfy { export[$0] == $1 })
    return files.count
  }

  func wrongKeysAreRefused() async throws {
    try await cluster.require([
      "sed '/^ *4:/y/012356789ABCDEF/12356789ABCDEF0/' '\(cluster.sheet)' >mistyped.txt",
      "sed 's|/kce-1|/other|' /etc/sfmedir/kce.toml >other.toml",
      "sfmedir-kce init --config other.toml --sheet other.txt",
      "grep '^ *[1-6]:' '\(cluster.sheet)' | tr A-F a-f | sfmedir check dev/state/scs-* --key -",
    ])
    let mistyped = try await restore(key: cluster.directory.path("mistyped.txt"))
    #expect(mistyped.status == 65 && mistyped.errors.contains("line 4"), mistyped.comment)
    #expect(try await restore(key: cluster.directory.path("other.txt")).status == 77)
    #expect(try await restore(from: [cluster.directory.path("1")]).status == 66)
  }

  func oneSlaveRestoresNoFileAndNamesEachPatient() async throws {
    let outcome = try await restore(from: [slaves[0], slaves[0]])
    #expect(outcome.status == 1 && outcome.summary["lost_files"]?.number == 6, outcome.comment)
    #expect(
      outcome.problems.compactMap { $0["patient"]?.text }.sorted() == ["ID-1", "ID-2", "ID-3"])
    #expect(outcome.problems.first?["problem"]?.text?.contains("1 of 3 slaves") == true)
    #expect(try restoredFiles() == 0)
  }

  func anEmptySlaveFailsOnlyTheCheck() async throws {
    let sources = [cluster.directory.path("1"), slaves[1], slaves[2]]
    #expect(try await restore(from: sources).status == 0 && isComplete())
    #expect(try await cluster.readArchive("check", from: sources).status == 1)
    let worse = try await cluster.readArchive(
      "restore", ["--files", cluster.directory.path("out")], from: [slaves[0]])
    #expect(try isComplete() && worse.status == 74, worse.comment)
  }

  func aBlockThatTheRestoreHasMissedRaisesAnAlarm() async throws {
    try await cluster.down()
    try await damaging(ofSecondPatient(in: slaves.map { $0 + "/journal" })) {
      let master = cluster.directory.path("dev/config/mcs-1.toml")
      let outcome = try await cluster.readArchive("restore", ["--force", "--master", master])
      #expect(outcome.status == 1, outcome.comment)
    }
    try await cluster.up()
    try await cluster.eventually { try await cluster.alarms().contains("mcs-1: false journal") }
  }

  func anOldSlaveLosesAgainstTheOthers() async throws {
    let sources = [cluster.directory.path("old"), slaves[1], slaves[2]]
    #expect(try await restore(from: sources).status == 0 && isComplete())
    let check = try await cluster.readArchive("check", from: sources)
    #expect(check.status == 1 && check.summary["lost_files"]?.number == 0, check.comment)
    #expect(check.problems.compactMap { $0["patient"]?.text }.sorted() == ["ID-2", "ID-3"])
  }

  func oneSlaveCannotBackdateABlock() async throws {
    let text = JournalBlock(kind: .manifest).encoded()
    let name = BlockName(generation: 0, sequence: 900, digest: BlockName.digest(of: text))
    let block = BlockCipher.seal(text, as: name, key: thresholdKey, version: 1)
    let liar = cluster.directory.path("old")
    let store = try await blocking {
      try SegmentStore.open(directory: liar + "/journal", disk: Runtime.disk).0
    }
    _ = try await store.append([(block.key, [0, 0, 0, 0, 0, 0, 0, 1] + block.bytes)])
    await store.close()
    let outcome = try await cluster.readArchive(
      "restore", ["--files", cluster.directory.path("past"), "--before", "0s"],
      from: [liar, slaves[1], slaves[2]])
    #expect(outcome.summary["files"]?.number == 6, outcome.comment)
  }

  func rottenShadowsAreNamedByPatientAndSeries() async throws {
    for (rotten, lost) in [(1, 0), (2, 1)] {
      try await damaging(ofSecondPatient(in: slaves.prefix(rotten))) {
        let check = try await cluster.readArchive("check")
        let named = check.problems.filter { $0["series_id"] != nil }
        try #require(check.status == 1 && named.count == 1, check.comment)
        #expect(named[0]["patient"]?.text == "ID-2" && named[0]["series_id"]?.text == secondSeries)
        #expect(named[0]["lost_files"]?.number == Double(lost))
        let outcome = try await restore()
        #expect(
          try restoredFiles() == 6 - lost && (lost == 0 || outcome.status == 1), outcome.comment)
      }
    }
  }

  func thePartsOfACheckCoverEachFileAndEachDamage() async throws {
    try await damaging(ofSecondPatient(in: slaves.prefix(1))) {
      let whole = try await cluster.readArchive("check")
      var files = 0.0
      var problems: [String] = []
      for part in 1...3 {
        let check = try await cluster.readArchive("check", ["--part", "\(part)/3"])
        files += check.summary["files"]?.number ?? 0
        problems += check.problems.compactMap { $0["problem"]?.text }
      }
      #expect(files == 6 && !problems.isEmpty)
      #expect(problems.sorted() == whole.problems.compactMap { $0["problem"]?.text }.sorted())
    }
  }

  func aGapIsReportedAndCostsOnlyItsOwnFiles() async throws {
    let journals = slaves.map { $0 + "/journal" }
    try await damaging(ofSecondPatient(in: journals.prefix(2))) {
      let outcome = try await restore()
      #expect(try isComplete(), outcome.comment)
    }
    try await damaging(ofSecondPatient(in: journals)) {
      let outcome = try await restore()
      #expect(outcome.problems.contains { $0["problem"]?.text?.contains("gap") == true })
      #expect(try restoredFiles() == 4 && outcome.status == 1, outcome.comment)
    }
  }

  /// Running slaves may move all blocks after a restore has listed them.
  func aCompactionOfTheJournalMakesNoGap() async throws {
    let sheet = try (cluster.sheet, contents(of: cluster.sheet))
    for before in [nil, Runtime.clock.wallTime()] {
      let journals = try slaves.indices.map { number in
        let copy = cluster.directory.path("journal-\(number)")
        try Runtime.disk.removeTree(copy)
        try FileManager.default.copyItem(atPath: slaves[number] + "/journal", toPath: copy)
        return copy
      }
      let archive = try Archive(
        journals.map(SlaveSource.init(folder:)), key: RecoveryKey(sheets: [sheet]), before: before,
        workFolder: cluster.directory.path("work"), findings: Findings(Output(json: false)))
      for journal in journals { try await Self.moveAllRecords(in: journal) }
      let state = try archive.buildState()
      try #expect(archive.findings.problems == 0 && state.sitesWithRows() == ["main"])
      let end = try #require(archive.endsAt)
      #expect(end.distance(to: Runtime.clock.wallTime()) < .seconds(3600))
      // The blocks may also move after the end is found.
      for journal in journals { try await Self.moveAllRecords(in: journal) }
      let last = try #require(try archive.index.name(before: nil))
      #expect(try archive.index.open(last, { BlockCipher.open($0, keys: archive.keys) }) != nil)
      try archive.close()
    }
  }

  /// Writes the first record of a store again, and removes its old bytes.
  private static func moveAllRecords(in folder: String) async throws {
    let key = try #require(records(in: folder).first).key
    let store = try await blocking {
      try SegmentStore.open(directory: folder, disk: Runtime.disk).0
    }
    _ = try await store.append([(key, #require(await store.read(key: key)))])
    _ = try await store.purge(maximumBytesPerSecond: 0)
    await store.close()
  }

  /// The full check changes one byte at a time.
  func eachOfAHundredChangedBytesIsFound() async throws {
    let random = SeededEntropy(seed: 1)
    let rounds = SafetyCheck.isFull ? 100 : 4
    var found = 0
    for round in 0..<rounds {
      let store = slaves[round % 3] + (round % 2 == 0 ? "" : "/journal")
      let path = try #require(Self.records(in: store).first).end.path
      let size = UInt64(try contents(of: path).count)
      // Chance would hardly meet the header of the file, or its last record.
      var offsets: Set<UInt64> = round < 2 ? [round == 0 ? 20 : size - 1] : []
      while offsets.count < 100 / rounds { offsets.insert(random.uniform(below: size)) }
      try await damaging(offsets.map { Place(path: path, offset: $0) }) {
        let check = try await cluster.readArchive("check")
        #expect(check.summary["files"]?.number == 6, check.comment)
        // One byte may be in a record that nothing uses, which is only a remark.
        #expect(check.status == 1 || offsets.count == 1, check.comment)
        var missed = offsets
        for problem in check.lines {
          guard let start = problem["offset"]?.number, let count = problem["size_bytes"]?.number
          else { continue }
          let range = UInt64(start)..<UInt64(start + count)
          #expect(problem["source"]?.text == store && offsets.contains { range.contains($0) })
          missed = missed.filter { !range.contains($0) }
        }
        found += offsets.count - missed.count
      }
    }
    print("figure: check has found \(found) of 100 changed bytes in \(rounds) runs")
    #expect(found == 100)
  }

  /// Each run is killed as soon as the next of its files appears.
  func killedRestoresContinue() async throws {
    try await cluster.lose(["kce-1", "mcs-1"])
    let command =
      "sfmedir restore dev/state/scs-* --key '\(cluster.sheet)' --force --files out"
      + " --kce /etc/sfmedir/kce.toml --master /etc/sfmedir/mcs.toml"
    let files =
      ["records.sqlite", "state/facts.sqlite", "state/state.sqlite"].map {
        "dev/state/mcs-1/.restore/\($0)"
      }
      + ["out/main", "out/main/*/*/*/*.dcm", "dev/secrets/kce-1.seal", "dev/state/mcs-1/recovery*"]
    let runs = files.map {
      "\(command) & until set -- \($0); [ -e \"$1\" ] || grep -qs zombie /proc/$!/status"
        + " || [ ! -e /proc/$! ]; do :; done; kill -9 $! || :; wait"
    }
    let text = try await cluster.require(["rm -r out"] + runs + [command])
    #expect(text.contains("continuing an interrupted run"), "\(text)")
    #expect(try isComplete())
    try await cluster.up()
    try await cluster.require(["sfmedir export again --all"])
    #expect(try cluster.digests(ofExport: "again") == export)
  }
}
