import Base
import DaemonSupport
import Keys
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct SealShareTests {
  private let folder: TemporaryDirectory
  private let configuration: KeyControlConfiguration

  init() throws {
    folder = try TemporaryDirectory()
    configuration = Fixture.configuration(folder)
    try configuration.initialize(split: split("old"))
  }

  private func split(_ name: String) -> SealSplit {
    SealSplit(shares: 5, needed: 3, folder: folder.path(name), isUnattended: false)
  }

  private func shares(_ numbers: [Int], in name: String = "old") -> [String] {
    numbers.map { folder.path("\(name)/share-\($0)") }
  }

  private func opens(_ shares: [String]) -> Bool {
    (try? configuration.openStore(shares: shares)) != nil
  }

  @Test func everyThreeOfFiveSharesOpenTheStoreAndNoTwoDo() throws {
    let identifier = try configuration.header().identifier
    for choice in 0..<32 {
      let paths = shares((1...5).filter { choice & (1 << ($0 - 1)) != 0 })
      #expect(opens(paths) == (paths.count >= 3), "\(paths)")
      // An attacker ignores the number in the header.
      let given = try paths.map { try SealShare(path: $0, of: identifier) }
      #expect(SealKey(shares: given, needed: 2) == nil)
    }
    #expect(!opens(shares([1, 2, 2])))
    #expect(!Runtime.disk.exists("\(configuration.sealKey)"))
  }

  @Test func aForgedShareNeitherOpensTheStoreNorBlocksTheOthers() throws {
    let identifier = try configuration.header().identifier
    let share = SealShare(identifier: identifier, index: 3, value: SealKey().secret)
    let bytes = share.withBytes { $0 }
    let forged = [try folder.write("forged", bytes)]
    #expect(!opens(forged + shares([1, 2])))
    #expect(opens(forged + shares([1, 2, 3])))
    for place in bytes.indices {
      var damaged = bytes
      damaged[place] ^= 1
      #expect(SealShare(damaged) == nil)
    }
  }

  @Test func afterResealingTheOldSharesOpenNothing() async throws {
    let store = try configuration.openStore(shares: shares([1, 2, 3]))
    try await store.rotate(.index)
    try configuration.reseal(shares: shares([1, 2, 3]), split: split("new"))
    #expect(!opens(shares([1, 2, 3, 4, 5])))
    #expect(!Runtime.disk.exists(store.path + ".previous"))
    try configuration.reseal(shares: shares([2, 4, 5], in: "new"), split: nil)
    let secrets = try configuration.openStore().contents.secrets
    #expect(
      store.contents.secrets.filter { secrets[$0.key] != $0.value }.map(\.key.name) == [.root])
  }

  @Test func threeOfficersUnsealACopyOnANewMachine() async throws {
    let machine = try TemporaryDirectory()
    let log = CapturedLog()
    try machine.write("state/key-store", folder.read("state/key-store"))
    let restored = Fixture.configuration(machine)
    async let daemon = KeyControlDaemon.start(
      restored, DaemonContext(logger: log.logger, group: EventLoopGroup(count: 1)))
    await eventually { log.contains("sealed; officers must run") }
    var counts: [Int?] = []
    for path in shares([5, 5, 2, 3]) {
      counts.append(try await restored.unseal(share: path)?.given)
    }
    #expect(counts == [1, 1, 2, nil])
    try await daemon.shutdown(grace: .zero)
    #expect(try machine.files(containing: Array(folder.read("old/share-5")[14..<46])) == [])
  }
}
