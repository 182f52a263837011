import Base
import Dicom
import ImageTestSupport
import TestScheduling
import TestSupport
import Testing

/// What `restore --before` keeps of the time that it takes back.
@Suite(.calls) struct LaterProtectionTests {
  @Test func laterProtectionsStayAndNoTokenReturns() async throws {
    let options = TestCluster.oneMaster + [TestCluster.withWeb, "--no-synthetic"]
    try await TestCluster.run(slaves: 3, options: options) { cluster in
      func store(_ number: Int, _ changes: [DicomTag: String] = [:]) async throws -> String {
        let original: [DicomTag: String] = [DicomTag(0x0008, 0x0008, .cs): "ORIGINAL\\PRIMARY"]
        let file = TestFiles.series(1, number: number, original.merging(changes) { $1 })[0]
        let path = try cluster.directory.write("in/\(number).dcm", file)
        return try #require(await cluster.upload(path).values.first)
      }
      func leaving() async throws -> Set<String> {
        let path = cluster.directory.path(Runtime.entropy.bytes(8).hex)
        let words = ["export", path, "--site", "main", "--pseudonymised"]
        let lines = try await cluster.run(words).lines
        return Set(lines.filter { $0["type"]?.text == "file" }.compactMap { $0["file_id"]?.text })
      }
      var ids: [String] = []
      for number in 1...7 { ids.append(try await store(number)) }
      #expect(try await leaving() == Set(ids))
      try await cluster.require([
        "sfmedir admin web account nightly --role reader --days 1",
        "sfmedir patient merge \(ids[5]) \(ids[6]) --yes",
      ])
      let moment = Runtime.clock.wallMilliseconds() + 1

      _ = try await store(2, [.patientID: "ID-9", .studyUID: "1.2.99"])
      let copy = try await store(3, [.seriesUID: "1.3.99"])
      try await cluster.require([
        "sfmedir admin review \(ids[0]) --block", "sfmedir admin review \(copy) --block",
        "sfmedir admin study withhold --patient ID-9", "sfmedir rm \(ids[3])",
        "sfmedir admin review \(ids[4]) --add-box 0,0,8,8",
        // The objector loses the second Patient ID with its study, and gets both back.
        "sfmedir patient move \(ids[6]) --to \(ids[4]) --yes",
        "sfmedir admin study withhold \(ids[5])", "sfmedir admin web revoke service-nightly",
      ])
      try await cluster.down()
      try Runtime.disk.removeTree(cluster.state("mcs-1") + "/state.sqlite")
      let master = cluster.directory.path("dev/config/mcs-1.toml")
      let restored = try await cluster.require([
        "sfmedir restore dev/state/scs-* --key '\(cluster.sheet)' --master '\(master)' --force"
          + " --before \(moment)"
      ])
      #expect(restored.contains("web tokens have ended: 1"))
      try await cluster.up()
      // The picture with the box leaves again when the owner has applied the decisions.
      try await cluster.eventually {
        let left = try await leaving()
        try #require(left.isDisjoint(with: ids[..<3] + ids[5...]))
        return left == Set(ids[3...4])
      }
    }
  }
}
