import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct GrantTests {
  private let rules: Rules
  private let officer: Identity

  init() throws {
    rules = try Rules([
      "north/mo": .imageOwner, "north/mu": .imageUser, "south/mo": .imageOwner,
      "south/mu": .imageUser, "south/lab": .imageUser, "mcs": .master, "scs": .slave,
    ])
    officer = try Fixture.identity(.officer, "north/ida")
    _ = try rules.contents.addCollection("trial", by: officer, at: rules.now)
  }

  private func keys(_ name: String) throws -> Set<String> {
    Set(try rules.contents.keys(for: rules.identity(name)).keys.map(\.description))
  }

  private func grant(_ collection: String, to receiver: String) -> RPCError? {
    let request = GrantRequest(collection: collection, receiver: receiver)
    return rules.refusal { try $0.addGrant(request, by: officer, at: $1) }
  }

  private func answer(_ accepts: Bool, as name: String) -> RPCError? {
    let request = AnswerGrantRequest(collection: "north:trial", accepts: accepts)
    return rules.refusal {
      try $0.answerGrant(request, by: Fixture.identity(.officer, name), at: $1)
    }
  }

  private func withdraw(_ collection: String, from receiver: String) -> RPCError? {
    let request = GrantRequest(collection: collection, receiver: receiver)
    return rules.refusal { try $0.withdrawGrant(request, by: officer, at: $1) }
  }

  @Test func noNodeGetsTheKeysOfAnotherSite() throws {
    let north: Set = ["index/1", "image/1 of north:default", "image/1 of north:trial"]
    #expect(try keys("north/mu") == north)
    try rules.admit(.imageOwner, "north/mo-2")
    #expect(try keys("north/mo") == north.union(["identity/1 of north"]))
    #expect(try keys("south/mu") == ["index/1", "image/1 of south:default"])
    #expect(try keys("mcs") == ["threshold/1"])
    #expect(try keys("scs") == [])
  }

  @Test func aSitesKeysOutliveEachOfItsOwners() throws {
    let held = try rules.contents.keys(for: rules.identity("north/mo"))
    try rules.admit(.imageOwner, "north/mo-2")
    for name in ["north/mo", "north/mo-2"] {
      #expect(try rules.contents.keys(for: rules.identity(name)) == held)
      try rules.change { try $0.revoke(name, by: "north/ida", at: $1) }
    }
    try rules.admit(.imageOwner, "north/mo-3")
    #expect(try rules.contents.keys(for: rules.identity("north/mo-3")) == held)
  }

  @Test func aSiteWithoutAnOwnerHasAKeyForItsListsButNoCollections() throws {
    try rules.admit(.imageUser, "west/mu")
    #expect(try keys("west/mu") == ["index/1", "image/1 of west:default"])
    let wes = try Fixture.identity(.officer, "west/wes")
    #expect(rules.refusal { try $0.addCollection("a", by: wes, at: $1) }?.reason == .noSuchMember)
  }

  @Test(arguments: ["south", "south/mu"])
  func anAcceptedGrantOpensOneCollectionAndItsWithdrawalRotatesTheKey(receiver: String) throws {
    let before = try keys("south/mu")
    let trial = "image/1 of north:trial"
    #expect(grant("trial", to: receiver) == nil)
    #expect(answer(true, as: "north/ida")?.reason == .noSuchCollection)
    for accepts in [false, true, false, true] {
      #expect(try keys("south/mu") == before || !accepts)
      #expect(answer(accepts, as: "south/sam") == nil)
      #expect(try keys("south/mu").contains(trial) == accepts)
    }
    #expect(try keys("south/mu") == before.union([trial]))
    #expect(try keys("south/lab").contains(trial) == (receiver == "south"))
    #expect(try !keys("south/mo").contains(trial))
    #expect(withdraw("trial", from: receiver) == nil)
    #expect(try keys("south/mu") == before)
    #expect(try keys("north/mo").contains("image/2 of north:trial"))
  }

  @Test func officersGrantOnlyNamedCollectionsOfTheirSite() {
    #expect(grant("south:default", to: "north")?.reason == .otherSite)
    #expect(withdraw("south:default", from: "north")?.reason == .otherSite)
    #expect(grant("default", to: "south")?.reason == .defaultCollection)
    #expect(grant("absent", to: "south")?.reason == .noSuchCollection)
    #expect(grant("trial", to: "south/mo")?.reason == .noSuchMember)
  }

  @Test func rotationsCannotBlockAWithdrawal() {
    #expect(grant("trial", to: "south") == nil)
    let name = KeyName.image(CollectionName(site: "north", name: "trial"))
    for _ in 0..<20 { _ = try? rules.contents.addKey(name, at: .earliest) }
    #expect(withdraw("trial", from: "south") == nil)
  }
}
