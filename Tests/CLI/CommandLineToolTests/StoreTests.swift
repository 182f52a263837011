import Base
import Terminal
import TestScheduling
import Testing

@testable import Installation

/// `make check WHAT=install` tests the commands on booted machines.
@Suite(.computes) struct StoreTests {
  private func store(_ text: String) throws -> Store {
    try Store(text, credentials: nil, region: nil, authority: nil)
  }

  @Test func aTestLeavesNothingAndAnArchiveIsNeverTakenForEmpty() throws {
    let path = try Runtime.disk.makeTemporaryDirectory(prefix: "sfmedir-store")
    defer { try? Runtime.disk.removeTree(path) }
    let folder = try store(path)
    try Store.test([folder])
    #expect(throws: CommandFailure.self) { try Store.test([folder, .folder(path + "/.")]) }
    #expect(try Runtime.disk.names(in: path).isEmpty)
    #expect(try folder.marker() == nil)
    try Runtime.disk.createDirectories(path + "/sfmedir/segments")
    #expect(throws: CommandFailure.self) { try folder.marker() }
    let marker = StoreMarker(cluster: "a", node: "scs-2", installation: "1")
    try folder.put(marker)
    #expect(try folder.marker() == marker)
  }

  @Test func theSurvivalNamesWhatStoresShare() throws {
    func warnings(_ texts: String...) throws -> [String] {
      Survival(try texts.map(store)).lines.filter { $0.contains("NOT") }
    }
    #expect(try warnings("https://a/x", "https://b/x", "/").isEmpty)
    #expect(try warnings("https://a/x", "https://b/x", "https://a/y")[0].contains("provider"))
    #expect(try warnings("https://a/x", "/", "/.").count == 2)
  }
}
