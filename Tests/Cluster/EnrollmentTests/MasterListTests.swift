import DaemonSupport
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct MasterListTests {
  private let directory: TemporaryDirectory
  private let known: MasterList

  init() throws {
    directory = try TemporaryDirectory("masters")
    known = MasterList(
      configured: [.init(Address(host: "a", port: 1), node: "mcs-1")],
      stateDirectory: directory.path)
  }

  private func learn(_ masters: [(String, String)]) throws -> [String] {
    try known.store(ListMastersReply(masters: masters.map { MasterEntry(node: $0, address: $1) }))
    return known.learned().map { "\($0.address)" }
  }

  @Test func theLatestListIsAddedAndTheConfiguredAddressCounts() throws {
    #expect(try learn([("mcs-1", "other:1"), ("mcs-2", "b:2")]) == ["b:2"])
    #expect(try learn([("mcs-3", "c:3")]) == ["c:3"])
    #expect(try learn([]) == ["c:3"])
  }

  @Test func hostileListsAndDamagedFilesAreBounded() throws {
    let long = String(repeating: "x", count: 300) + ":1"
    #expect(try learn([("No Name", "b:2"), ("mcs-2", ""), ("mcs-3", long)]) == [])
    #expect(try learn((1...1000).map { ("new-\($0)", "b:\($0)") }).count == 16)
    try directory.write("masters", text: "\n\u{7f}damaged")
    #expect(known.learned().isEmpty)
  }
}
