import Dicom
import Foundation
import ImageTestSupport
import Imaging
import TestScheduling
import TestSupport
import Testing

/// Files of real archives and hostile files, with real daemons and the default model.
@Suite(.calls, .serialized) struct RealFileTests {
  private typealias Line = [String: JSONScalar]

  private func picture(_ index: Int) -> GrayImage {
    Phantom.slice(seed: 3, index: index, side: 128).image.reducedTo8Bits
  }

  /// From air to bone.
  private func ct(_ index: Int, number: Int, _ texts: [DicomTag: String] = [:]) -> [UInt8] {
    TestFiles.ct(picture(index).samples.map { 8 * $0 }, width: 128, number: number, texts)
  }

  /// Uploads a new folder, and returns the line of each file.
  private func upload(
    _ files: [String: [UInt8]], _ options: [String] = [], status: Int32 = 0, to cluster: TestCluster
  )
    async throws -> [String: Line]
  {
    let folder = UUID().uuidString
    for (name, bytes) in files { try cluster.directory.write("\(folder)/\(name)", bytes) }
    let outcome = try await cluster.run(["upload", cluster.directory.path(folder)] + options)
    #expect(outcome.status == status, "\(outcome.errors) \(outcome.lines)")
    return outcome.lines.reduce(into: [:]) { found, line in
      if let name = line["path"]?.text?.split(separator: "/").last { found[String(name)] = line }
    }
  }

  private func results(_ file: [UInt8], _ cluster: TestCluster) async throws -> [Line] {
    try await cluster.lines(of: ["query", try cluster.directory.write("query", file), "-k", "50"])
      .filter { $0["type"]?.text == "result" }
  }

  private func expectIdentical(_ line: Line?, _ cluster: TestCluster) async throws {
    let id = try #require(line?["file_id"]?.text)
    let path = try #require(line?["path"]?.text)
    #expect(try await cluster.get(id, like: path).isIdentical)
  }

  /// Each step has its own pictures and patients.
  @Test func realAndHostileFilesAreStored() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      try await derivedObjectsAreNoCasesAndStayAtTheSiteLikeNiftiAndTiff(cluster)
      try await neitherTheWindowNorTheShapeOfPixelsChangesASearch(cluster)
      try await hostileFilesAreStoredWithoutAPictureAndEndNoDaemon(cluster)
      try await theCheckOfADaemonNamesAMissingReader(cluster)
    }
  }

  private func neitherTheWindowNorTheShapeOfPixelsChangesASearch(
    _ cluster: TestCluster
  ) async throws {
    func window(_ center: Int, _ width: Int) -> [DicomTag: String] {
      [DicomTag(0x0028, 0x1050, .ds): "\(center)", DicomTag(0x0028, 0x1051, .ds): "\(width)"]
    }
    let files = (0..<20).map { ("\($0).dcm", ct($0, number: $0, window(40, 400))) }
    let stored = try await upload(Dictionary(uniqueKeysWithValues: files), to: cluster)
    for texts in [window(-600, 1500), window(400, 1800), [:]] {
      let first = try #require(try await results(ct(0, number: 99, texts), cluster).first)
      #expect(first["file_id"]?.text == stored["0.dcm"]?["file_id"]?.text)
      #expect(first["likeness"]?.text == "same picture")
    }
    for tag in [DicomTag(0x0028, 0x0030, .ds), DicomTag(0x0028, 0x0034, .is)] {
      for index in 0..<3 {
        let rows = picture(index).samples.enumerated().filter { $0.offset / 128 % 2 == 0 }
        let file = TestFiles.ct(rows.map { 8 * $1 }, width: 128, number: 99, [tag: "2\\1"])
        let first = try await results(file, cluster).first
        #expect(first?["file_id"]?.text == stored["\(index).dcm"]?["file_id"]?.text)
      }
    }
  }

  private func derivedObjectsAreNoCasesAndStayAtTheSiteLikeNiftiAndTiff(
    _ cluster: TestCluster
  ) async throws {
    try await cluster.lines(of: ["collection", "add", "research"])
    let derived = [
      "mask.dcm": ct(
        20, number: 20, [.classUID: "1.2.840.10008.5.1.4.1.1.66.4", .modality: "SEG"]),
      "dose.dcm": ct(
        21, number: 21, [.classUID: "1.2.840.10008.5.1.4.1.1.481.2", .modality: "RTDOSE"]),
    ]
    let cases = [
      "a.nii": TestFiles.nifti((22..<25).map(picture)), "a.tif": TestFiles.tiff(picture(25)),
    ]
    let lines = try await upload(
      derived.merging(cases) { $1 }, ["--collection", "research"], to: cluster)
    #expect(lines.count == 4)
    for (name, line) in lines {
      let remark = try #require(line["remark"]?.text)
      #expect(remark.contains("stays in the collection 'default'"))
      #expect(remark.contains("do not find it") == (derived[name] != nil))
      try await expectIdentical(line, cluster)
    }
    for (name, file) in cases {
      let first = try await results(file, cluster).first
      #expect(first?["file_id"]?.text == lines[name]?["file_id"]?.text)
      #expect(first?["likeness"]?.text == "same picture")
    }
    let found = try await results(ct(20, number: 99), cluster).compactMap { $0["file_id"]?.text }
    #expect(Set(found) == Set(cases.keys.compactMap { lines[$0]?["file_id"]?.text }))
  }

  private func hostileFilesAreStoredWithoutAPictureAndEndNoDaemon(
    _ cluster: TestCluster
  ) async throws {
    let hostile = [
      "bomb.dcm": TestFiles.bomb(number: 31), "crash.dcm": TestFiles.crashing(number: 32),
    ]
    // The bomb's reader has a low priority. Beside other tests its 10 s can take minutes.
    async let uploaded = upload(hostile, ["--timeout", "900"], status: 1, to: cluster)
    let query = try await cluster.run([
      "query", try cluster.directory.write("crash.dcm", TestFiles.crashing(number: 33)),
    ])
    #expect(query.status == 65 && query.errors.contains("crash.dcm"), "\(query.errors)")
    let honest = try await upload(["honest.dcm": ct(34, number: 34)], to: cluster)
    let lines = try await uploaded.values
    let found = try await results(ct(34, number: 99), cluster).map { $0["file_id"]?.text }
    #expect(found.prefix(1) == [honest["honest.dcm"]?["file_id"]?.text])
    for line in lines {
      #expect(!found.contains(line["file_id"]?.text))
      #expect(line["remark"]?.text?.hasPrefix("stored, but ") == true)
      try await expectIdentical(line, cluster)
    }

    try cluster.directory.write("letters/a.txt", text: "no picture")
    let letters = try await cluster.run(["upload", cluster.directory.path("letters")])
    #expect(letters.status == 65 && letters.errors.contains("nothing was stored"))
  }

  private func theCheckOfADaemonNamesAMissingReader(_ cluster: TestCluster) async throws {
    for role in ["mo", "mu"] {
      let copy = cluster.directory.path("sfmedir-\(role)")
      _ = try await runProgram("/bin/cp", [try TestCluster.program("sfmedir-\(role)"), copy])
      let outcome = TestCluster.Outcome(
        try await runProgram(
          copy, ["--check", "--config", cluster.directory.path("dev/config/\(role)-1.toml")]))
      #expect(outcome.status == 78)
      #expect(outcome.errors.contains(cluster.directory.path("sfmedir-reader")))
    }
  }
}
