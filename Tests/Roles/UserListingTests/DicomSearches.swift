import Base
import Dicom
import DicomWeb
import ImageTestSupport
import Messages
import RPC
import SiteClient
import Testing
import UserTestSupport

extension UserFixture {
  /// Returns some attributes of each match of a search, as QIDO-RS and C-FIND run it.
  func find(
    _ level: QueryLevel, _ keys: KeyValuePairs<DicomTag, String> = [:], returning tags: [DicomTag]
  ) async throws -> [[String]] {
    let channel = try network.channel(to: server.address, of: .imageUser, as: .reader, "anna")
    defer { channel.close() }
    let person = try #require(Identity(uri: "sfmedir://test/main/reader/anna"))
    let library = Library(
      site: Site(of: person, timeouts: CallTimeouts(chosenSeconds: 300)) { _ in channel },
      memory: AdmissionGate(name: "headers", places: 1, bytes: 64 << 20, queueLimit: 1))
    let matching = try keys.map { try MatchingKey([$0.key], [$0.value]) }
    var query = try SearchQuery(level, keys: matching, joinsTimes: true)
    query.fields = tags
    var found: [[String]] = []
    try await Search(query, in: library) { matches in
      found += matches.map { match in tags.map { match.attributes.string($0) ?? "" } }
    }
    return found
  }

  /// Grants the collection `research` to another site, and returns that site's daemon.
  func otherSite() async throws -> UserFixture {
    let grants = [Grant(collection: "main:research", site: "north")]
    try await network.publish(TestImages.keys(grants: grants))
    return try UserFixture(
      keys: TestImages.keys(site: "north"), network: network, node: "north/mu-1")
  }
}
