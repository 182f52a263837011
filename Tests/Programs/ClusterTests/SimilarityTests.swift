import Foundation
import TestSupport
import Testing

/// Searches by appearance with real daemons.
extension EndToEndTests {
  private func results(
    _ cluster: TestCluster, _ arguments: [String]
  ) async throws -> [[String: JSONScalar]] {
    let outcome = try await cluster.lines(of: ["query"] + arguments)
    return outcome.filter { $0["type"]?.text == "result" }
  }

  func picturesAreTheirOwnFirstResult(_ cluster: TestCluster) async throws {
    let ids = try await cluster.upload(try await cluster.phantoms(12, seed: 5, side: 128))
    #expect(ids.count == 12)
    // The first four have all classes and both formats.
    for (path, id) in ids.sorted(by: { $0.key < $1.key }).prefix(4) {
      let first = try #require(try await results(cluster, [path, "-k", "3"]).first)
      #expect(first["file_id"]?.text == id && first["likeness"]?.text == "same picture")
    }
    // The paper's search only knows classes: the picture is one of many at distance 0.
    let path = try #require(ids.keys.sorted().first)
    let byCode = try await results(cluster, [path, "-k", "12", "--by-code"])
    #expect(byCode.count == 12 && byCode.first?["distance"]?.number == 0)
    #expect(byCode.contains { $0["file_id"]?.text == ids[path] })
    #expect(try await results(cluster, [path, "--region", "30,30,60,60", "-k", "2"]).count == 2)
  }

  func resultsAreFromDifferentPatients(_ cluster: TestCluster) async throws {
    var studies: [String: Int] = [:]
    for study in 0..<4 {
      let folder = try await cluster.phantoms(6, seed: UInt64(40 + study))
      // DICOM files contain their patient, so remove them.
      for path in try cluster.files(in: folder) where path.hasSuffix(".dcm") {
        try FileManager.default.removeItem(atPath: path)
      }
      let stored = try await cluster.lines(of: [
        "upload", folder, "--label", "study=\(study)",
      ])
      for id in stored.compactMap({ $0["file_id"]?.text }) { studies[id] = study }
    }
    #expect(studies.count == 12)
    let query = try #require(try cluster.files(in: cluster.directory.path("images-41")).first)
    let found = try await results(cluster, [query, "-k", "30"])
    #expect(
      found.compactMap { $0["file_id"]?.text.flatMap { studies[$0] } }.sorted() == [0, 1, 2, 3])
    #expect(found.first?["file_id"]?.text.flatMap { studies[$0] } == 1)
  }
}
