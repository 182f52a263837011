import Base
import ImageTestSupport
import TestScheduling
import TestSupport
import Testing

/// Files that owner and user do not hold in memory.
@Suite(.calls) struct LargeFileTests {
  @Test func aLargeFileIsStoredFoundReturnedAndRestored() async throws {
    func limit(_ cluster: TestCluster) throws {
      try cluster.add("whole_file_bytes = \(1 << 20)", to: "mo", "mu")
    }
    let options = TestCluster.oneMaster
    try await TestCluster.run(slaves: 4, options: options, preparing: limit) { cluster in
      // Noise in the lower byte keeps the encrypted file above a master's window.
      let side = 512
      let noise = SystemEntropy().bytes(512 * 512)
      let frames = (0..<20).map { frame in
        var samples = [UInt16](repeating: 0, count: noise.count)
        // A loop over a range takes seconds in a debug build.
        var at = 0
        while at < noise.count {
          samples[at] = UInt16(noise[at]) + (at % side / (20 + 9 * frame) % 2 == 0 ? 0 : 1024)
          at += 1
        }
        return samples
      }
      let volume = try cluster.directory.write(
        "volume.dcm", TestFiles.ct(frames: frames, side: side, number: 1))
      let cut = try cluster.directory.write(
        "cut.dcm", Array(TestFiles.ct(frames: frames, side: side, number: 2).dropLast(9 << 20)))
      let upload = try await cluster.run(["upload", volume, cut])
      let damaged = upload.lines.filter { $0["remark"]?.text?.contains("damaged") == true }
      #expect(upload.status == 1 && damaged.map { $0["path"]?.text } == [cut])
      let ids = try [volume, cut].map { path in
        try #require(upload.lines.first { $0["path"]?.text == path }?["file_id"]?.text)
      }
      for (id, path) in zip(ids, [volume, cut]) {
        #expect(try await cluster.get(id, like: path).isIdentical)
      }

      let slice = try cluster.directory.write(
        "slice.dcm", TestFiles.ct(frames: [frames[13]], side: side, number: 3))
      let results = try await cluster.lines(of: [
        "query", slice, "--out", cluster.directory.path("found"),
      ])
      .filter { $0["type"]?.text == "result" }
      #expect(results.map { $0["file_id"]?.text } == [ids[0]])
      #expect(results.first?["slice"]?.number == 14)
      #expect(try !cluster.log("mu-1").contains("does not match"))
      try await cluster.require(["cmp found/*volume.dcm volume.dcm"])
      try await cluster.require("restore", "Restore plain files")
      try await cluster.require(
        ["volume", "cut"].map { "cmp restored/main/*/*/*/*\($0)* \($0).dcm" })

      let junk = try cluster.directory.write("junk.dcm", [UInt8](repeating: 0x41, count: 2 << 20))
      #expect(try await cluster.run(["upload", junk]).status != 0)
      #expect(
        try !SystemDisk().listDirectory(cluster.state("mo-1")).contains { $0.hasPrefix("upload") })
    }
  }
}
